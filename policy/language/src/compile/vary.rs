//! What `Vary` names in responses: every request header that may lead two users to different versions.

use std::collections::BTreeSet;

use ombre_plan::plan::VaryPlan;
use ombre_plan::targeting::{Effect, Input};
use ombre_plan::vocabulary::{ColorSource, UnitSource, VersionSource};

use crate::policy::audience::checks;
use crate::policy::{Layer, Service};

/// The headers on which the version or the features depend, with the rollout and without it. Paths and queries are part
/// of a cache's key anyway.
pub(super) fn names<'s>(service: &'s Service) -> VaryPlan {
    let own = |layer: &'s Layer| match layer.unit.is_empty() {
        true => &service.units,
        false => &layer.unit,
    };
    let mixing = service.layers.iter().filter(|layer| layer.mixes());
    let by_groups = mixing.flat_map(own);
    let mut always = Vec::from_iter(by_groups.filter_map(unit_header));
    let mut by_rollout = Vec::from_iter(service.units.iter().filter_map(unit_header));
    let links = &service.chain.links;
    if links.has_exclusion_behind || service.life_cycle.splits_users() {
        always.extend(&by_rollout);
    }
    // A response to a request without a context must not be served to one that has it.
    if !links.callers.is_empty() {
        by_rollout.push("baggage");
        if links.inherits_features || service.excludes_units() || !always.is_empty() {
            always.push("baggage");
        }
    }
    let targeting = &service.audiences.targeting;
    for used in &targeting.uses {
        let names = if used.effect == Effect::Rollout {
            &mut by_rollout
        } else {
            &mut always
        };
        for check in checks(&targeting.conditions, used.condition) {
            match &check.input {
                Input::Header(name) => names.push(name),
                Input::Cookie(_) => names.push("cookie"),
                Input::Unit => names.extend(service.units.iter().filter_map(unit_header)),
                Input::Query(_) | Input::Host | Input::Address | Input::Claim(_) => {}
            }
        }
    }
    by_rollout.extend(&always);
    VaryPlan {
        with_rollout: list(service, by_rollout),
        without_rollout: list(service, always),
    }
}

fn unit_header(unit: &UnitSource) -> Option<&str> {
    match unit {
        UnitSource::Header(name) if name == UnitSource::ADDRESS => None,
        UnitSource::Header(name) => Some(name),
        UnitSource::Cookie(_) | UnitSource::Mint => Some("cookie"),
        UnitSource::Query(_) | UnitSource::Host => None,
    }
}

/// With two API numbers, a response to a request that names neither must not be served to one that does.
fn list(service: &Service, deciding: Vec<&str>) -> String {
    let numbers = BTreeSet::from_iter(service.versions.iter().filter_map(|it| it.api));
    if deciding.is_empty() && numbers.len() < 2 {
        return String::new();
    }
    let versions = service.detect.iter().filter_map(VersionSource::header);
    let has_colors = !deciding.is_empty()
        && (!service.colors.is_empty() || !service.chain.links.colors_behind.is_empty());
    // The tag is set behind any cache.
    let decides = |source: &&ColorSource| has_colors && **source != ColorSource::Tag;
    let colors = service.color_sources.iter().filter(decides);
    let colors = colors.filter_map(ColorSource::header);
    let mut names: Vec<&str> = Vec::new();
    for name in deciding.into_iter().chain(versions).chain(colors) {
        if !names.contains(&name) {
            names.push(name);
        }
    }
    names.join(", ")
}
