//! The options of an Envoy that hide requests from its statistics, or the statistics from the controller.

use serde_json::Value;

use crate::cli::table::items;
use crate::envoys::config_dump::{any, is_of_type};

/// Where the filter names the cluster that gets a copy.
const SHADOW_HEADER: &str = "x-ombre-shadow";
/// What a sink filter has only if it lets everything through that this release reads.
const CURRENT_FILTER: &str = "live";

/// The sinks that push to the cluster with this name.
pub(super) fn sinks<'d>(bootstrap: &'d Value, cluster: &str) -> Vec<&'d Value> {
    let configs = items(bootstrap, "stats_sinks").map(|it| &it["typed_config"]);
    let own = configs.filter(|it| any(Some(it), &|value| value["cluster_name"] == cluster));
    own.collect()
}

/// What to mend in the sinks, and in the listeners that have the filter.
pub(super) fn check(sinks: &[&Value], managers: &[&Value]) -> Vec<String> {
    let in_listener = |is_meant: &dyn Fn(&Value) -> bool| {
        let mut managers = managers.iter();
        managers.any(|manager| any(Some(manager), is_meant))
    };
    let mut found: Vec<String> = sinks.iter().flat_map(|sink| check_sink(sink)).collect();
    if in_listener(&|it| is_of_type(it, ".Router") && it["dynamic_stats"] == false) {
        found.push(
            "its router has `dynamic_stats: false`, and counts no answers: remove that option"
                .to_owned(),
        );
    }
    let options = ["stats_for_all_methods", "proxy_100_continue"].into_iter();
    let mut options: Vec<&str> = options
        .filter(|option| in_listener(&|it| it[option] == true))
        .collect();
    let allowlist = "individual_method_stats_allowlist";
    options.extend(in_listener(&|it| it.get(allowlist).is_some()).then_some(allowlist));
    if sinks.iter().any(|sink| has_earlier_filter(sink)) {
        found.extend(options.iter().map(|option| {
            format!(
                "its sink drops the counters that `{option}` needs, which hides failures: copy the sink's `regex` (place [8] in `ombre example eight-places`)"
            )
        }));
    }
    found
}

/// What to mend while a release is in the shadow.
pub(super) fn check_mirror(dump: &Value) -> Option<String> {
    let copies = any(Some(dump), &|value| {
        let policies = value.get("request_mirror_policies");
        any(policies, &|it| it["cluster_header"] == SHADOW_HEADER)
    });
    (!copies).then(|| {
        format!(
            "no route has `request_mirror_policies` with `cluster_header: {SHADOW_HEADER}`, so a candidate in the shadow gets no copies: add it (see \"The shadow\" in the manual)"
        )
    })
}

fn check_sink(sink: &Value) -> Vec<String> {
    let is_set = |option: &str| match &sink[option] {
        Value::Bool(is_on) => *is_on,
        Value::String(text) => !text.is_empty(),
        value => value.as_u64().is_some_and(|number| number > 0),
    };
    let unusable = [
        "prefix",
        "max_data_points_per_request",
        "report_counters_as_deltas",
        "report_histograms_as_deltas",
    ];
    let set = unusable.into_iter().filter(|option| is_set(option));
    let mut fixes: Vec<String> = set.map(|option| format!("remove `{option}`")).collect();
    // Envoy's default is `true`.
    if sink["use_tag_extracted_name"] != false {
        fixes.push("set `use_tag_extracted_name: false`".to_owned());
    }
    let sentence = |fix| {
        format!(
            "the controller cannot use what its sink pushes: {fix} (place [8] in `ombre example eight-places`)"
        )
    };
    fixes.into_iter().map(sentence).collect()
}

fn has_earlier_filter(sink: &Value) -> bool {
    any(Some(sink), &|value| {
        let regex = value["regex"].as_str().unwrap_or_default();
        regex.contains("upstream_rq_completed") && !regex.contains(CURRENT_FILTER)
    })
}
