//! `ombre bootstrap`: prints the bootstrap of an Envoy that gets the rest of its configuration from the
//! controller.

mod args;

use anyhow::{Context, ensure};
pub(crate) use ombre_envoy::bootstrap::ControllerAddress;
use ombre_envoy::bootstrap::{self, Bootstrap, Tls};
use ombre_evidence::pushed_filter;
use ombre_plan::filter_kind::FilterKind;
use ombre_runtime::files::read_token;
use ombre_xds::node::FILTER_KEY;

use super::output::OutputFormat;
pub(crate) use args::BootstrapArgs;

/// Prints the bootstrap. Envoy reads it as YAML and as JSON.
pub(crate) fn run(args: &BootstrapArgs, output: OutputFormat) -> anyhow::Result<()> {
    let is_local = matches!(args.controller, ControllerAddress::Socket(_));
    ensure!(
        !is_local || (args.ca.is_none() && args.token_file.is_none()),
        "a local socket has no TLS and needs no token: omit --ca and --token-file, or pass --controller HOST:PORT"
    );
    let token = args.token_file.as_deref().map(read_token);
    let token = token.transpose().context("--token-file")?;
    let bootstrap = bootstrap(args, token.as_deref());
    let json: serde_json::Value = serde_saphyr::from_str(&bootstrap)?;
    output.print(&json, bootstrap.trim_end())
}

pub(super) fn bootstrap(args: &BootstrapArgs, token: Option<&str>) -> String {
    let mut metadata = args.metadata.clone();
    if args.filter != FilterKind::default() {
        metadata.push((FILTER_KEY.to_owned(), args.filter.name().to_owned()));
    }
    bootstrap::write(&Bootstrap {
        id: &args.id,
        cluster: &args.cluster,
        metadata: &metadata,
        controller: &args.controller,
        token,
        tls: args.ca.as_deref().map(|ca| Tls {
            ca,
            san: args.san.as_deref(),
            cert: args.cert.as_deref(),
            key: args.key.as_deref(),
        }),
        filter: args.filter,
        delta: args.delta,
        admin: args.admin,
        max_connections: args.max_connections,
        statistics: &pushed_filter(),
    })
}

#[cfg(test)]
mod tests {
    use clap::Parser;
    use proptest::prelude::*;
    use serde_json::Value;

    use super::*;
    use crate::cli::{Cli, Subcommand};

    fn parsed(args: &[&str]) -> Value {
        let base = [
            "ombre",
            "bootstrap",
            "--node",
            "edge-1",
            "--cluster",
            "edge",
        ];
        let args = Cli::try_parse_from([&base, args].concat()).unwrap();
        let Subcommand::Bootstrap(args) = args.subcommand else {
            panic!("another command");
        };
        serde_saphyr::from_str(&bootstrap(
            &args,
            args.token_file.is_some().then_some("t0p"),
        ))
        .unwrap()
    }

    fn at<'v>(value: &'v Value, path: &str) -> &'v Value {
        value.pointer(path).unwrap_or(&Value::Null)
    }

    const CLUSTER: &str = "/static_resources/clusters/0";
    const ADDRESS: &str =
        "/load_assignment/endpoints/0/lb_endpoints/0/endpoint/address/socket_address";
    const PIPE: &str = "/load_assignment/endpoints/0/lb_endpoints/0/endpoint/address/pipe/path";
    const TOKEN: &str = "/dynamic_resources/ads_config/grpc_services/0/initial_metadata/0/value";
    const CONNECTIONS: &str =
        "/overload_manager/resource_monitors/0/typed_config/max_active_downstream_connections";
    const TLS: &str = "/transport_socket/typed_config";
    const SINK: &str = "/stats_sinks/0/typed_config";
    const NODE: &str = "/resource_detectors/0/typed_config/attributes/node";
    const FILTER: &str = "/custom_metric_conversions/matcher_list/matchers/0/predicate/not_matcher/single_predicate/value_match/safe_regex/regex";

    #[test]
    fn arguments_appear_in_the_bootstrap() {
        let local = parsed(&[]);
        let plain = parsed(&["--controller", "127.0.0.1:18000"]);
        let full = parsed(&[
            "--controller",
            "ombre.internal:1",
            "--token-file",
            "token",
            "--delta",
            "--admin",
            "[::1]:2",
            "--metadata",
            "zone=a",
            "--max-connections",
            "7",
            "--ca",
            "ca.pem",
            "--cert",
            "c.pem",
            "--key",
            "k.pem",
        ]);
        let spiffe = ["--ca", "ca.pem", "--san", "spiffe://x/ombre"];
        let spiffe = parsed(&[&["--controller", "127.0.0.1:1"], &spiffe[..]].concat());
        let cluster = |rest: &str| format!("{CLUSTER}{rest}");
        let san = cluster(&format!(
            "{TLS}/common_tls_context/validation_context/match_typed_subject_alt_names/0"
        ));
        for (value, path, expected) in [
            (&plain, "/node/id".to_owned(), Value::from("edge-1")),
            (&plain, "/node/cluster".to_owned(), "edge".into()),
            (&plain, format!("{SINK}{NODE}"), "edge-1".into()),
            (
                &full,
                format!("{SINK}/grpc_service/initial_metadata/0/value"),
                "Bearer t0p".into(),
            ),
            (&plain, "/node/metadata".to_owned(), Value::Null),
            (
                &plain,
                "/dynamic_resources/ads_config/api_type".to_owned(),
                "GRPC".into(),
            ),
            (&local, cluster("/type"), "STATIC".into()),
            (&local, cluster(PIPE), "ombre-run/xds.sock".into()),
            (&local, cluster("/upstream_connection_options"), Value::Null),
            (&local, TOKEN.to_owned(), Value::Null),
            (&full, TOKEN.to_owned(), "Bearer t0p".into()),
            (&plain, cluster("/type"), "STATIC".into()),
            (
                &plain,
                cluster(&format!("{ADDRESS}/address")),
                "127.0.0.1".into(),
            ),
            (
                &plain,
                cluster(&format!("{ADDRESS}/port_value")),
                18000.into(),
            ),
            (&plain, cluster("/transport_socket"), Value::Null),
            (
                &plain,
                "/admin/address/socket_address/port_value".to_owned(),
                9901.into(),
            ),
            (&full, "/node/metadata/zone".to_owned(), "a".into()),
            (&plain, CONNECTIONS.to_owned(), 50_000.into()),
            (&full, CONNECTIONS.to_owned(), 7.into()),
            (
                &full,
                "/dynamic_resources/ads_config/api_type".to_owned(),
                "DELTA_GRPC".into(),
            ),
            (&full, cluster("/type"), "STRICT_DNS".into()),
            (
                &full,
                cluster(&format!("{ADDRESS}/address")),
                "ombre.internal".into(),
            ),
            (
                &full,
                "/admin/address/socket_address/address".to_owned(),
                "::1".into(),
            ),
            (
                &full,
                cluster(&format!("{TLS}/sni")),
                "ombre.internal".into(),
            ),
            (&full, format!("{san}/san_type"), "DNS".into()),
            (
                &full,
                format!("{san}/matcher/exact"),
                "ombre.internal".into(),
            ),
            (
                &full,
                cluster(&format!(
                    "{TLS}/common_tls_context/tls_certificates/0/private_key/filename"
                )),
                "k.pem".into(),
            ),
            (&spiffe, cluster(&format!("{TLS}/sni")), Value::Null),
            (&spiffe, format!("{san}/san_type"), "URI".into()),
            (
                &spiffe,
                format!("{san}/matcher/exact"),
                "spiffe://x/ombre".into(),
            ),
        ] {
            assert_eq!(*at(value, &path), expected, "{path}");
        }
    }

    #[test]
    fn every_example_sends_what_is_read() {
        let example = serde_saphyr::from_str(include_str!("../../../envoy/lifecycle.yaml"));
        for example in [example.unwrap(), parsed(&[])] {
            let filter = at(&example, &format!("{SINK}{FILTER}"));
            assert_eq!(*filter, Value::from(pushed_filter()));
            let node = at(&example, "/node/id");
            assert_eq!(at(&example, &format!("{SINK}{NODE}")), node);
        }
    }

    #[test]
    fn envoy_is_not_ready_without_controller() {
        let value = parsed(&[]);
        for kind in ["cds_config", "lds_config"] {
            let path = format!("/dynamic_resources/{kind}/initial_fetch_timeout");
            assert_eq!(*at(&value, &path), "0s", "{kind}");
        }
    }

    #[test]
    fn dns_queries_have_short_time_limit() {
        let value = parsed(&[]);
        let resolver = at(&value, "/typed_dns_resolver_config/typed_config");
        for (key, most) in [("query_timeout_seconds", 1), ("query_tries", 2)] {
            assert_eq!(resolver[key], most, "{key}");
        }
    }

    #[test]
    fn incomplete_arguments_are_rejected() {
        let base = ["ombre", "bootstrap", "--node", "a", "--cluster", "b"];
        for args in [
            &["--cert", "c.pem", "--key", "k.pem"][..],
            &["--ca", "ca.pem", "--cert", "c.pem"],
            &["--ca", "ca.pem", "--key", "k.pem"],
            &["--san", "ombre.internal"],
            &["--metadata", "zone"],
            &["--max-connections", "0"],
            &["--controller", "ombre"],
        ] {
            let args = [&base[..], args].concat();
            assert!(Cli::try_parse_from(&args).is_err(), "{args:?}");
        }
    }

    proptest! {
        #[test]
        fn any_text_is_quoted_correctly(id in "[^\\pC]{1,40}", text in "[ -~]{1,40}") {
            let value = parsed(&[&format!("--metadata=key={text}"), &format!("--ca={text}"), "--controller=a:1"]);
            let ca = "/common_tls_context/validation_context/trusted_ca/filename";
            prop_assert_eq!(at(&value, &format!("{CLUSTER}{TLS}{ca}")), &Value::from(text.as_str()));
            prop_assert_eq!(at(&value, "/node/metadata/key"), &Value::from(text.as_str()));
            let node = parsed(&[&format!("--metadata=id={id}")]);
            prop_assert_eq!(at(&node, "/node/metadata/id"), &Value::from(id));
        }
    }
}
