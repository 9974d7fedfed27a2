//! TLS to upstreams, with verification of their certificates, and TLS from clients.

use envoy_types::pb::envoy::config::core::v3::TransportSocket;
use envoy_types::pb::envoy::config::core::v3::transport_socket::ConfigType;
use envoy_types::pb::envoy::extensions::transport_sockets::tls::v3::common_tls_context::ValidationContextType;
use envoy_types::pb::envoy::extensions::transport_sockets::tls::v3::subject_alt_name_matcher::SanType;
use envoy_types::pb::envoy::extensions::transport_sockets::tls::v3::tls_parameters::TlsProtocol;
use envoy_types::pb::envoy::extensions::transport_sockets::tls::v3::{
    CertificateValidationContext, CommonTlsContext, DownstreamTlsContext, SubjectAltNameMatcher,
    TlsCertificate, TlsParameters, UpstreamTlsContext,
};
use envoy_types::util::pack_any;
use ombre_language::policy::{DownstreamTls, SIGNATURE_ALGORITHMS, SubjectName, UpstreamTls};
use prost::Name;

use super::proto::{exactly, file};
use crate::proto;

pub(super) fn upstream(tls: &UpstreamTls, http2: bool) -> TransportSocket {
    let validation = proto!(CertificateValidationContext {
        trusted_ca: Some(file(&tls.ca)),
        match_typed_subject_alt_names: tls.san.iter().map(subject).collect(),
    });
    let identity = tls.identity.iter();
    socket(proto!(UpstreamTlsContext {
        common_tls_context: Some(proto!(CommonTlsContext {
            tls_certificates: identity.map(|(cert, key)| certificate(cert, key)).collect(),
            alpn_protocols: http2.then(|| "h2".to_owned()).into_iter().collect(),
            tls_params: Some(client_parameters()),
            validation_context_type: Some(ValidationContextType::ValidationContext(validation)),
        })),
        sni: tls.sni.clone().unwrap_or_default(),
    }))
}

/// By default, Envoy as a client offers neither TLS 1.3, P-384 nor Ed25519.
fn client_parameters() -> TlsParameters {
    proto!(TlsParameters {
        tls_maximum_protocol_version: TlsProtocol::TlSv13.into(),
        ecdh_curves: ["X25519", "P-256", "P-384"].map(str::to_owned).into(),
        signature_algorithms: SIGNATURE_ALGORITHMS.map(str::to_owned).into(),
    })
}

pub(super) fn downstream(tls: &DownstreamTls) -> TransportSocket {
    socket(proto!(DownstreamTlsContext {
        common_tls_context: Some(proto!(CommonTlsContext {
            tls_certificates: vec![certificate(&tls.cert, &tls.key)],
            alpn_protocols: ["h2", "http/1.1"].map(str::to_owned).into(),
        })),
    }))
}

fn socket(context: impl Name) -> TransportSocket {
    proto!(TransportSocket {
        name: "envoy.transport_sockets.tls".to_owned(),
        config_type: Some(ConfigType::TypedConfig(pack_any(context))),
    })
}

fn certificate(cert: &str, key: &str) -> TlsCertificate {
    proto!(TlsCertificate {
        certificate_chain: Some(file(cert)),
        private_key: Some(file(key)),
    })
}

fn subject(name: &SubjectName) -> SubjectAltNameMatcher {
    let (san_type, text) = match name {
        SubjectName::Dns(name) => (SanType::Dns, name.clone()),
        SubjectName::Uri(uri) => (SanType::Uri, uri.clone()),
        SubjectName::Ip(ip) => (SanType::IpAddress, ip.to_string()),
    };
    proto!(SubjectAltNameMatcher {
        san_type: san_type.into(),
        matcher: Some(exactly(&text)),
    })
}
