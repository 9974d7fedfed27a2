//! Refuses what ombre 0.1.2 wrote, and names the release that converts it.

use anyhow::ensure;
use serde_json::Value;

use crate::manifest::described;
use crate::route::{Route, twin_value};

const FIX: &str = "convert it with `ombre init --for` of 0.7.0 first";

/// Its twins match the name of their Release, between the secret and the version.
pub(crate) fn check_routes(routes: &[Route]) -> anyhow::Result<()> {
    for route in routes {
        let mut twins = route.rules().iter().filter_map(twin_value);
        ensure!(
            twins.all(|value| value.split('/').count() != 3),
            "{} has the twins of ombre 0.1.2: {FIX}",
            described(&route.object)
        );
    }
    Ok(())
}

/// Its EnvoyProxy replaced the settings of the GatewayClass.
pub(crate) fn check_own_proxy(proxy: &Value) -> anyhow::Result<()> {
    ensure!(
        proxy.pointer("/spec/mergeType").is_some() || proxy.pointer("/spec/bootstrap").is_none(),
        "it is from ombre 0.1.2: {FIX}"
    );
    Ok(())
}
