//! What a listener needs for audiences that test the client's address or claims.

use std::collections::BTreeSet;

use ombre_plan::filter_kind::FilterKind;

use super::{Findings, Service};
use crate::document::Part;
use crate::filters::{Chain, Filter};
use crate::model::Manager;

/// `services` are those that the listener may serve.
pub(super) fn check(manager: &Manager<'_>, services: &[&Service], found: &mut Findings) {
    for service in services {
        if service.reads_address {
            check_address(&manager.part, &service.target.name, found);
        }
        for chain in manager.chains.iter().filter(|_| service.reads_claims) {
            check_claims(chain, service, found);
        }
    }
}

fn check_address(manager: &Part<'_>, service: &str, found: &mut Findings) {
    let start = format!("an audience of {service} tests the address, and");
    let fix = "set `use_remote_address: true`, and `xff_num_trusted_hops` to the number of load balancers";
    let by_hops = |hops: u64| {
        let detail = match hops {
            0 => String::new(),
            _ => format!(
                ", because Envoy takes entry {} from its end",
                hops.saturating_add(1)
            ),
        };
        format!("{start} clients can choose their address by `x-forwarded-for`{detail}")
    };
    let extensions = manager.items("original_ip_detection_extensions");
    if extensions.is_empty() && manager.flag("use_remote_address") != Some(true) {
        let hops = manager.number("xff_num_trusted_hops").unwrap_or_default();
        found.fault(format!("{}: {fix}", by_hops(hops)));
    }
    for extension in &extensions {
        if let Some(xff) = extension
            .config(".XffConfig")
            .filter(|xff| !xff.has("xff_trusted_cidrs"))
        {
            let hops = xff.number("xff_num_trusted_hops").unwrap_or_default();
            found.fault(format!(
                "{}: list your load balancers in `xff_trusted_cidrs`",
                by_hops(hops)
            ));
        }
        let custom = extension.config(".CustomHeaderConfig");
        if let Some(header) = custom.and_then(|custom| custom.text("header_name")) {
            found.note(format!(
                "{start} Envoy takes it from `{header}`: make sure that a proxy overwrites this header in every request"
            ));
        }
    }
}

fn check_claims(chain: &Chain<'_>, service: &Service, found: &mut Findings) {
    let Some((place, ombre)) = chain.ombre() else {
        return;
    };
    let start = format!("an audience of {} tests claims, and", service.target.name);
    let before = chain.filters.get(..place).unwrap_or_default();
    let Some(verifier) = before
        .iter()
        .rposition(|filter| !payloads(filter).is_empty())
    else {
        return found.fault(format!(
            "{start} no `jwt_authn` filter with `payload_in_metadata` runs before ombre: no request has any"
        ));
    };
    let copies = |filter: &Filter<'_>| {
        let mut values = filter
            .config
            .iter()
            .flat_map(|config| config.items("on_request_headers"));
        values.any(|value| value.text("object_key") == Some("ombre.claims"))
    };
    if ombre.kind == FilterKind::Module && !before.iter().skip(verifier).any(copies) {
        found.fault(format!(
            "{start} no `set_filter_state` filter copies them to `ombre.claims` for the module: no request has any"
        ));
    }
    let stored = BTreeSet::from_iter(before.iter().flat_map(payloads));
    let is_stored = |claim: &&String| {
        stored
            .iter()
            .any(|name| claim.starts_with(&format!("{name}.")))
    };
    if let Some(claim) = service.claims.iter().find(|claim| !is_stored(claim)) {
        let names = Vec::from_iter(stored.iter().copied()).join("`, `");
        found.fault(format!(
            "{start} no request has `{claim}`, because `jwt_authn` stores tokens as `{names}`: set `payload` in the condition to the provider's `payload_in_metadata`"
        ));
    }
}

/// The names under which a JWT filter stores what it has verified.
fn payloads<'v>(filter: &Filter<'v>) -> Vec<&'v str> {
    let providers = filter
        .config
        .iter()
        .flat_map(|config| config.entries("providers"));
    let names = providers.flat_map(|(_, provider)| {
        ["payload_in_metadata", "header_in_metadata"].map(|field| provider.text(field))
    });
    names.flatten().collect()
}
