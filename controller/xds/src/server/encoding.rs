//! The two variants of the protocol, and their translation to common messages.

use envoy_types::pb::envoy::config::core::v3 as core;
use envoy_types::pb::envoy::service::discovery::v3 as pb;
use envoy_types::pb::google::rpc;

use crate::message::{Flavor, Request, Response, SubscriptionUpdate};
use crate::proto;
use crate::snapshot::{Resource, Type, Version};

/// The longest error text of a NACK that is kept, in bytes.
const LONGEST_TEXT: usize = 4096;

/// A variant of the protocol.
pub(super) trait Encoding: Send + 'static {
    /// Which variant.
    const FLAVOR: Flavor;
    /// A request as protobuf.
    type Incoming: Send + 'static;
    /// A response as protobuf.
    type Outgoing: Send + 'static;

    /// The node. Only the first request of a stream has to have it.
    fn node(request: &Self::Incoming) -> Option<&core::Node>;
    /// The type of the resources.
    fn type_url(request: &Self::Incoming) -> &str;
    /// The version of everything that the client has of this type from an earlier stream, for requests that
    /// cannot list it.
    fn resumed(_: &Self::Incoming) -> Option<Version> {
        None
    }
    /// Whether the first request for a type says that the client has resources from an earlier stream.
    fn has_resources(request: &Self::Incoming) -> bool;
    /// Translates a request.
    fn decode(kind: Type, request: Self::Incoming) -> Request;
    /// The version of the filter that a request names.
    fn filter_version(request: &mut Self::Incoming) -> Option<&mut String>;
    /// Translates a response, and appends `suffix` to the version that the client remembers.
    fn encode(response: Response, suffix: &str) -> Self::Outgoing;
}

/// State of the world.
pub(super) enum Sotw {}

/// Delta.
pub(super) enum Delta {}

impl Encoding for Sotw {
    const FLAVOR: Flavor = Flavor::Sotw;
    type Incoming = pb::DiscoveryRequest;
    type Outgoing = pb::DiscoveryResponse;

    fn node(request: &Self::Incoming) -> Option<&core::Node> {
        request.node.as_ref()
    }

    fn type_url(request: &Self::Incoming) -> &str {
        &request.type_url
    }

    fn resumed(request: &Self::Incoming) -> Option<Version> {
        request.version_info.parse().ok()
    }

    fn has_resources(request: &Self::Incoming) -> bool {
        !request.version_info.is_empty()
    }

    fn filter_version(request: &mut Self::Incoming) -> Option<&mut String> {
        Some(&mut request.version_info)
    }

    fn decode(kind: Type, request: Self::Incoming) -> Request {
        Request {
            kind,
            nonce: request.response_nonce,
            error: request.error_detail.map(text),
            subscription: SubscriptionUpdate::Names(request.resource_names),
        }
    }

    fn encode(response: Response, suffix: &str) -> Self::Outgoing {
        let kind = response.kind;
        let resources = response.resources.iter();
        proto!(pb::DiscoveryResponse {
            version_info: response.version.to_string() + suffix,
            resources: resources.map(|resource| resource.to_any(kind)).collect(),
            type_url: kind.url().to_owned(),
            nonce: response.nonce,
        })
    }
}

impl Encoding for Delta {
    const FLAVOR: Flavor = Flavor::Delta;
    type Incoming = pb::DeltaDiscoveryRequest;
    type Outgoing = pb::DeltaDiscoveryResponse;

    fn node(request: &Self::Incoming) -> Option<&core::Node> {
        request.node.as_ref()
    }

    fn type_url(request: &Self::Incoming) -> &str {
        &request.type_url
    }

    fn has_resources(request: &Self::Incoming) -> bool {
        !request.initial_resource_versions.is_empty()
    }

    fn filter_version(request: &mut Self::Incoming) -> Option<&mut String> {
        request.initial_resource_versions.values_mut().next()
    }

    fn decode(kind: Type, request: Self::Incoming) -> Request {
        Request {
            kind,
            nonce: request.response_nonce,
            error: request.error_detail.map(text),
            subscription: SubscriptionUpdate::Changes {
                subscribe: request.resource_names_subscribe,
                unsubscribe: request.resource_names_unsubscribe,
                known: request.initial_resource_versions.into_iter().collect(),
            },
        }
    }

    fn encode(response: Response, suffix: &str) -> Self::Outgoing {
        let kind = response.kind;
        let resource = |resource: &std::sync::Arc<Resource>| {
            proto!(pb::Resource {
                name: resource.name().to_owned(),
                version: resource.version().to_string() + suffix,
                resource: Some(resource.to_any(kind)),
            })
        };
        proto!(pb::DeltaDiscoveryResponse {
            system_version_info: response.version.to_string(),
            resources: response.resources.iter().map(resource).collect(),
            type_url: kind.url().to_owned(),
            removed_resources: response.removed,
            nonce: response.nonce,
        })
    }
}

/// The error text of a NACK. Never empty, so that a reader sees at least the code.
fn text(status: rpc::Status) -> String {
    let mut text = status.message;
    text.truncate(text.floor_char_boundary(LONGEST_TEXT));
    if text.is_empty() {
        return format!("refused without a reason (code {})", status.code);
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    fn nack(message: &str) -> Request {
        let request = proto!(pb::DiscoveryRequest {
            error_detail: Some(proto!(rpc::Status {
                code: 3,
                message: message.to_owned(),
                details: Vec::new(),
            })),
        });
        Sotw::decode(Type::Cluster, request)
    }

    #[test]
    fn nack_text_is_bounded_and_never_empty() {
        let error = nack(&"ä".repeat(3000)).error.unwrap();
        assert_eq!(error.len(), LONGEST_TEXT);
        let error = nack(&format!("a{}", "ä".repeat(3000))).error.unwrap();
        assert_eq!(error.len(), LONGEST_TEXT - 1);
        assert_eq!(nack("").error.unwrap(), "refused without a reason (code 3)");
    }
}
