//! What `Vary` names in responses: every request header that may lead two users to different versions.

use ombre_plan::plan::VaryPlan;
use ombre_plan::share::Share;
use ombre_plan::vocabulary::{ColorSource, UnitSource, VersionSource};

use crate::policy::{Layer, Service};

/// The headers on which the version or the features depend, with the rollout and without it. Paths and queries are part
/// of a cache's key anyway.
pub(super) fn names(service: &Service) -> VaryPlan {
    let own = |layer: &Layer| match layer.unit.is_empty() {
        true => service.units.clone(),
        false => layer.unit.clone(),
    };
    let mixing = service.layers.iter().filter(|layer| mixes(layer));
    let by_groups: Vec<UnitSource> = mixing.flat_map(own).collect();
    let with_rollout = [service.units.as_slice(), &by_groups].concat();
    VaryPlan {
        with_rollout: list(service, &with_rollout),
        without_rollout: list(service, &by_groups),
    }
}

/// Whether a layer treats requests differently. Those without a unit get the first group of its first experiment.
fn mixes(layer: &Layer) -> bool {
    let experiment = layer
        .experiments
        .first()
        .filter(|it| it.share == Share::FULL);
    let group = experiment.and_then(|it| it.groups.first());
    group.is_none_or(|it| it.weight != Share::FULL)
}

fn list(service: &Service, units: &[UnitSource]) -> String {
    if units.is_empty() {
        return String::new();
    }
    let units = units.iter().map(|unit| match unit {
        UnitSource::Header(name) => name.as_str(),
        UnitSource::Cookie(_) | UnitSource::Mint => "cookie",
    });
    let versions = service.detect.iter().filter_map(VersionSource::header);
    // The tag is set behind any cache.
    let decides =
        |source: &&ColorSource| !service.colors.is_empty() && **source != ColorSource::Tag;
    let colors = service.color_sources.iter().filter(decides);
    let colors = colors.filter_map(ColorSource::header);
    let mut names: Vec<&str> = Vec::new();
    for name in units.chain(versions).chain(colors) {
        if !names.contains(&name) {
            names.push(name);
        }
    }
    names.join(", ")
}
