//! The options of an Envoy that hide requests from its statistics, or the statistics from the controller.

use serde_json::Value;

use super::{Findings, Known, Summary};
use crate::document::Part;
use crate::filters::Filter;
use crate::model::{Manager, Model};
use crate::statistics::sinks;

/// Where the filter names the cluster that gets a copy.
const SHADOW_HEADER: &str = "x-ombre-shadow";
/// What a sink filter has only if it lets everything through that the controller reads.
const WHOLE_FILTER: &str = "live";

/// Checks an Envoy whose statistics a release needs.
pub(super) fn check(model: &Model<'_>, known: &Known, summary: &Summary, found: &mut Findings) {
    let (sinks, node) = (sinks(model), model.bootstrap.text("node.id"));
    let is_read = node.is_some_and(|node| known.read.iter().any(|read| read == node));
    if sinks.is_empty() && !is_read {
        found.fault(
            "its statistics are not pushed, so releases cannot be analyzed: run `ombre init --statistics`, or `ombre serve --envoy-admin`",
        );
    }
    for fix in sinks.iter().flat_map(sink_fixes) {
        found.fault(format!(
            "the controller cannot use what its sink pushes: {fix}"
        ));
    }
    if let Some(text) = summary.uncounted_grpc(&known.serving) {
        found.fault(text);
    }
    let drops_counters = sinks.iter().any(drops_counters);
    for manager in model
        .managers
        .iter()
        .filter(|manager| manager.ombre().is_some())
    {
        if configs(manager, "router").any(|router| router.flag("dynamic_stats") == Some(false)) {
            found.fault(
                "its router has `dynamic_stats: false`, and counts no responses: remove that option",
            );
        }
        for option in options(manager).into_iter().filter(|_| drops_counters) {
            found.fault(format!(
                "its sink drops the counters that `{option}` needs, which hides failures: remove the sink, and run `ombre init --statistics`"
            ));
        }
    }
}

/// Checks an Envoy while a release is in the shadow.
pub(super) fn check_mirror(model: &Model<'_>, found: &mut Findings) {
    let parts = model
        .tables
        .iter()
        .flat_map(|table| table.part.descendants());
    let mut policies = parts.flat_map(|part| part.items("request_mirror_policies"));
    if !policies.any(|policy| policy.text("cluster_header") == Some(SHADOW_HEADER)) {
        found.fault(format!(
            "no route has `request_mirror_policies` with `cluster_header: {SHADOW_HEADER}`, so a shadow step gets no mirrored requests: add it (see \"The shadow\" in the manual)"
        ));
    }
}

/// Whether it counts the statuses of gRPC calls.
pub(super) fn counts_grpc(manager: &Manager<'_>) -> bool {
    filters(manager).any(|filter| filter.kind == "grpc_stats")
}

fn filters<'m, 'v>(manager: &'m Manager<'v>) -> impl Iterator<Item = &'m Filter<'v>> {
    manager.chains.iter().flat_map(|chain| &chain.filters)
}

fn configs<'m, 'v>(manager: &'m Manager<'v>, kind: &'m str) -> impl Iterator<Item = &'m Part<'v>> {
    let filters = filters(manager).filter(move |filter| filter.kind == kind);
    filters.filter_map(|filter| filter.config.as_ref())
}

/// The options of a listener that give its statistics other names.
fn options(manager: &Manager<'_>) -> Vec<&'static str> {
    let [all, some, interim] = [
        "stats_for_all_methods",
        "individual_method_stats_allowlist",
        "proxy_100_continue",
    ];
    let mut found = Vec::from_iter((manager.part.flag(interim) == Some(true)).then_some(interim));
    for config in configs(manager, "grpc_stats") {
        found.extend((config.flag(all) == Some(true)).then_some(all));
        found.extend(config.has(some).then_some(some));
    }
    found
}

fn sink_fixes(sink: &Part<'_>) -> Vec<String> {
    let is_set = |option: &&str| match sink.get(option).map(|part| part.value) {
        Some(Value::Bool(is_on)) => *is_on,
        Some(Value::String(text)) => !text.is_empty(),
        _ => sink.number(option) > Some(0),
    };
    let unusable = [
        "prefix",
        "max_data_points_per_request",
        "report_counters_as_deltas",
        "report_histograms_as_deltas",
    ];
    let set = unusable.into_iter().filter(is_set);
    let mut fixes = Vec::from_iter(set.map(|option| format!("remove `{option}`")));
    // Envoy's default is `true`.
    if sink.flag("use_tag_extracted_name") != Some(false) {
        fixes.push("set `use_tag_extracted_name: false`".to_owned());
    }
    fixes
}

fn drops_counters(sink: &Part<'_>) -> bool {
    let mut regexes = sink
        .descendants()
        .into_iter()
        .filter_map(|part| part.text("regex"));
    regexes.any(|regex| regex.contains("upstream_rq_completed") && !regex.contains(WHOLE_FILTER))
}
