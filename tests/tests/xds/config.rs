//! A real Envoy accepts the output of `ombre bootstrap` with every combination of arguments, and the
//! resources of a policy with clusters and listeners.

use std::fs;
use std::path::Path;
use std::process::Command;

use ombre_xds::proto;
use anyhow::{Context, Result, ensure};
use envoy_types::pb::envoy::config::bootstrap::v3::bootstrap::StaticResources;
use envoy_types::pb::envoy::config::bootstrap::v3::{Admin, Bootstrap};
use envoy_types::pb::envoy::config::cluster::v3::Cluster;
use envoy_types::pb::envoy::config::cluster::v3::cluster::{ClusterDiscoveryType, DiscoveryType};
use envoy_types::pb::envoy::config::core::v3::{self as core, TypedExtensionConfig};
use envoy_types::pb::envoy::config::endpoint::v3::ClusterLoadAssignment;
use envoy_types::pb::envoy::config::listener::v3::Listener;
use envoy_types::pb::envoy::config::listener::v3::filter::ConfigType as FilterConfig;
use envoy_types::pb::envoy::config::route::v3::RouteConfiguration;
use envoy_types::pb::envoy::extensions::filters::network::http_connection_manager::v3::HttpConnectionManager;
use envoy_types::pb::envoy::extensions::filters::network::http_connection_manager::v3::http_connection_manager::RouteSpecifier;
use envoy_types::pb::envoy::extensions::filters::network::http_connection_manager::v3::http_filter::ConfigType;
use envoy_types::util::pack_any;
use ombre_language::load::load_text;
use ombre_language::policy::Policy;
use ombre_tests::binaries;
use ombre_xds::node::Node;
use ombre_xds::resources::{self, Extension, NodeGroup};
use ombre_xds::snapshot::{Resources, Revisions, Snapshot, Type};
use prost::Message;

/// Every option of clusters and listeners. The TLS files are those on Envoy's machine.
const POLICY: &str = r#"
apiVersion: ombre/v1
services:
  - name: checkout
    routes: [{ name: checkout, path: "/checkout/{*rest}", critical: true }]
    rollout: { candidate: v2, weight: 1 }
    versions: [{ name: v1, cluster: "checkout/v1:blue" }, { name: v2, cluster: full }]
    default: v1
    unit: [mint]
    experiments:
      - { experiment: look, groups: [{ name: dark.1, weight: 40 }, { name: plain, weight: 60 }] }
      - { experiment: size, groups: [{ name: big, weight: 100 }] }
clusters:
  - { name: "checkout/v1:blue", endpoints: [127.0.0.1:8080] }
  - name: full
    endpoints: [{ address: "127.0.0.2:1", weight: 1000, health: draining }, { address: "[::1]:2", health: unhealthy }]
    connect_timeout: 24h
    http2: true
    tls: { sni: a.b, ca: cert.pem, cert: cert.pem, key: key.pem, san: [a.b, "spiffe://x/y", 10.0.0.2] }
    circuit_breakers: { connections: 1, pending: 1, requests: 4294967295 }
    outlier_detection: { consecutive_5xx: 1, consecutive_local_origin_failure: 1, interval: 1ms, base_ejection: 24h, max_ejection_percent: 0 }
    health_check: { path: "/ready?a=1", host: "a.b:1", interval: 1ms, timeout: 24h, unhealthy: 4294967295, healthy: 1 }
  - { name: dns, dns: "localhost:9", tls: { ca: cert.pem }, outlier_detection: off, health_check: off }
listeners:
  - { name: open, address: 127.0.0.1:8080, default_cluster: full, timeout: 24h }
  - { name: secure, address: "[::1]:8443", default_cluster: dns, timeout: 0s, tls: { cert: cert.pem, key: key.pem } }
"#;

/// Fails with Envoy's message if it rejects the configuration.
fn validate(dir: &Path, config: &str) -> Result<()> {
    let envoy = Command::new(binaries::envoy()?)
        .args(["--mode", "validate", "--log-level", "error", "-c", config])
        .current_dir(dir)
        .output()?;
    let errors = String::from_utf8_lossy(&envoy.stderr);
    ensure!(envoy.status.success(), "`{config}` is refused: {errors}");
    Ok(())
}

fn dir_with_certificate() -> Result<tempfile::TempDir> {
    let dir = tempfile::tempdir()?;
    let own = rcgen::generate_simple_self_signed(vec!["a.b".to_owned()])?;
    fs::write(dir.path().join("cert.pem"), own.cert.pem())?;
    fs::write(dir.path().join("key.pem"), own.signing_key.serialize_pem())?;
    Ok(dir)
}

#[test]
fn envoy_accepts_every_bootstrap() -> Result<()> {
    let dir = dir_with_certificate()?;
    let controllers: [&[&str]; 3] = [
        &[],
        &["--controller", "localhost:18000"],
        &["--controller", "[::1]:18000"],
    ];
    let ca = ["--ca", "cert.pem"];
    let identity = ["--ca", "cert.pem", "--cert", "cert.pem", "--key", "key.pem"];
    let named = ["--ca", "cert.pem", "--san", "spiffe://x/ombre"];
    let securities: [&[&str]; 4] = [&[], &ca, &identity, &named];
    let strange = "a \"b\\': {c} #d é";
    let pair = format!("{strange}={strange}");
    let others: [&[&str]; 3] = [
        &["--node", "edge-1"],
        &["--node", "edge-1", "--delta", "--admin", "[::1]:1"],
        &[
            "--node",
            strange,
            "--metadata",
            &pair,
            "--metadata",
            "zone=a",
        ],
    ];
    for controller in controllers {
        for security in securities {
            // By default Envoy uses the socket of this machine, which has no TLS.
            if controller.is_empty() && !security.is_empty() {
                continue;
            }
            for other in others {
                let args = [controller, security, other].concat();
                let printed = Command::new(binaries::ombre()?)
                    .args(["bootstrap", "--cluster", "edge"])
                    .args(&args)
                    .output()?;
                let errors = String::from_utf8_lossy(&printed.stderr);
                ensure!(printed.status.success(), "{args:?}: {errors}");
                fs::write(dir.path().join("bootstrap.yaml"), printed.stdout)?;
                validate(dir.path(), "bootstrap.yaml").with_context(|| format!("{args:?}"))?;
            }
        }
    }
    Ok(())
}

#[test]
fn envoy_accepts_resources_of_a_policy() -> Result<()> {
    let dir = dir_with_certificate()?;
    let bootstrap = in_place(&snapshot(POLICY)?)?;
    fs::write(dir.path().join("all.pb"), bootstrap.encode_to_vec())?;
    validate(dir.path(), "all.pb")
}

#[test]
fn envoy_rejects_invalid_resources() -> Result<()> {
    let dir = dir_with_certificate()?;
    let policy = POLICY.replace("cert: cert.pem", "cert: nowhere.pem");
    let bootstrap = in_place(&snapshot(&policy)?)?;
    fs::write(dir.path().join("all.pb"), bootstrap.encode_to_vec())?;
    let refusal = validate(dir.path(), "all.pb").err();
    let refusal = refusal.context("Envoy took it")?.to_string();
    ensure!(refusal.contains("nowhere.pem"), "{refusal}");
    Ok(())
}

fn snapshot(text: &str) -> Result<Snapshot> {
    let policy: Policy = load_text(text)?.policy;
    let extension = Extension {
        wasm: binaries::wasm()?.display().to_string(),
        // The filter needs a valid one, and these tests have no documents.
        configuration: br#"{"cluster": "dns", "secret": "0123456789abcdef"}"#.to_vec(),
        revisions: Revisions::default(),
    };
    let node = proto!(core::Node {
        id: "envoy-1".to_owned(),
    });
    let group = NodeGroup::of(&policy, &Node::read(Some(&node))?);
    Ok(resources::of(&policy, &extension, &group))
}

/// One configuration that contains all resources. Envoy does not validate resources that it would request
/// from a controller.
fn in_place(snapshot: &Snapshot) -> Result<Bootstrap> {
    let extensions: Vec<TypedExtensionConfig> = decoded(snapshot.of(Type::Extension))?;
    let filter = extensions.first().context("no filter")?;
    let mut clusters: Vec<Cluster> = decoded(snapshot.of(Type::Cluster))?;
    let mut listeners: Vec<Listener> = decoded(snapshot.of(Type::Listener))?;
    for cluster in &mut clusters {
        if let Some(endpoints) = snapshot.of(Type::Endpoint).get(&cluster.name) {
            let endpoints = ClusterLoadAssignment::decode(endpoints.body())?;
            cluster.load_assignment = Some(endpoints);
            cluster.eds_cluster_config = None;
            let kind = ClusterDiscoveryType::Type(DiscoveryType::Static.into());
            cluster.cluster_discovery_type = Some(kind);
        }
    }
    for listener in &mut listeners {
        let routes = snapshot.of(Type::Route).get(&listener.name);
        let routes = RouteConfiguration::decode(routes.context("no routes")?.body())?;
        let chains = listener.filter_chains.iter_mut();
        for network in chains.flat_map(|chain| &mut chain.filters) {
            let Some(FilterConfig::TypedConfig(any)) = &mut network.config_type else {
                continue;
            };
            let mut manager = HttpConnectionManager::decode(any.value.as_slice())?;
            manager.route_specifier = Some(RouteSpecifier::RouteConfig(routes.clone()));
            for http in manager
                .http_filters
                .iter_mut()
                .filter(|http| http.name == "ombre")
            {
                http.config_type = filter.typed_config.clone().map(ConfigType::TypedConfig);
            }
            *any = pack_any(manager);
        }
    }
    Ok(proto!(Bootstrap {
        static_resources: Some(proto!(StaticResources {
            listeners,
            clusters,
        })),
        admin: Some(Admin::default()),
    }))
}

fn decoded<M: Message + Default>(resources: &Resources) -> Result<Vec<M>> {
    let all = resources.values().map(|one| M::decode(one.body()));
    Ok(all.collect::<Result<_, _>>()?)
}
