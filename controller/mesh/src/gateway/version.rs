//! The oldest Envoy Gateway that accepts what `init` writes.

use anyhow::ensure;

use crate::catalog::{Catalog, SERVICE};
use crate::outcome::Outcome;

/// 1.7 lacks filters of the `filterOrder`, and 1.8 the `mergeType` of an EnvoyExtensionPolicy.
const OLDEST: (u32, u32) = (1, 9);
const NEEDED: &str = "ombre needs Envoy Gateway 1.9 or later";

/// Reads the version from the label that Envoy Gateway's chart gives its Service.
pub(crate) fn check_version(catalog: &Catalog<'_>, outcome: &mut Outcome) -> anyhow::Result<()> {
    let services = catalog.named(SERVICE, "envoy-gateway").into_iter();
    let versions = services.filter_map(|service| {
        let label = service.pointer("/metadata/labels/app.kubernetes.io~1version")?;
        let mut numbers = label.as_str()?.trim_start_matches('v').split('.');
        Some((numbers.next()?.parse().ok()?, numbers.next()?.parse().ok()?))
    });
    match versions.max() {
        // Development builds have the version 0.0.
        None | Some((0, 0)) => outcome.note(format!(
            "{NEEDED}: add its Service to the input to check that"
        )),
        Some((major, minor)) => ensure!(
            (major, minor) >= OLDEST,
            "{NEEDED}, and the input has {major}.{minor}: upgrade it"
        ),
    }
    Ok(())
}
