//! What an Envoy needs whose statistics go to the controller.

use ombre_language::policy::OWN_CLUSTER;
use serde_json::json;

use crate::document::Part;
use crate::edits::Edit;
use crate::filters::{Chain, GRPC_STATS};
use crate::model::{Model, Setup};

/// The sinks that push to the controller.
pub(crate) fn sinks<'v>(model: &Model<'v>) -> Vec<Part<'v>> {
    let controller = model.controller_name();
    let names = [controller.as_str(), OWN_CLUSTER];
    let sinks = model.bootstrap.items("stats_sinks").into_iter();
    let configs = sinks.filter_map(|sink| Some(sink.get("typed_config")?.typed().1));
    let own = configs.filter(|sink| {
        sink.text("grpc_service.envoy_grpc.cluster_name")
            .is_some_and(|name| names.contains(&name))
    });
    own.collect()
}

/// Lets each chain with ombre's filter count failed gRPC calls, which all other statistics take for a 200.
pub(crate) fn grpc_counters(model: &Model<'_>) -> Vec<Edit> {
    if sinks(model).is_empty() {
        return Vec::new();
    }
    let counter = json!({ "name": GRPC_STATS, "typed_config": {
        "@type": "type.googleapis.com/envoy.extensions.filters.http.grpc_stats.v3.FilterConfig",
        "stats_for_all_methods": false,
    } });
    let lacks_counter = |chain: &&Chain<'_>| {
        chain.ombre().is_some() && chain.filters.iter().all(|it| it.kind != "grpc_stats")
    };
    let managers = model.managers.iter();
    let adopted = managers.filter(|it| it.setup() == Some(Setup::Specifier));
    let chains = adopted.flat_map(|it| &it.chains).filter(lacks_counter);
    let routers = chains.filter_map(|chain| chain.filters.last());
    routers
        .map(|router| Edit::insert_before(&router.part, vec![counter.clone()]))
        .collect()
}
