//! Experiments, their groups, and the layers within which they exclude each other.

use std::collections::BTreeMap;

use ombre_plan::share::Share;
use ombre_plan::vocabulary::UnitSource;

use super::goal::Evaluation;
use super::names::{Unique, check_name};
use super::protocol::Protocol;
use super::version::find_version;
use super::{TestedBuild, features, login, mint};
use crate::interventions::Interventions;
use crate::raw::{Feature, Hint, OnLogin, RawExperiment, RawGroup, RawService, RawUnit};
use crate::report::{Field, Place};

const MAX_SALT: usize = 256;
/// Parts of the names of headers that have a new value in every request.
const PER_REQUEST: &[&str] = &[
    "request-id",
    "requestid",
    "correlation",
    "trace",
    "span-id",
    "spanid",
    "cf-ray",
    "idempotency",
    "nonce",
    "timestamp",
];
/// The most features that all layers of a service may send together. Many upstreams accept only 8 KB of headers.
const MAX_SERVICE_BYTES: usize = 4096;

/// A layer: a unit is in at most one of its experiments.
#[derive(Clone, Debug)]
pub(crate) struct Layer {
    pub(crate) salt: String,
    /// What is bucketed. If it is empty, the service's unit is.
    pub(crate) unit: Vec<UnitSource>,
    pub(crate) experiments: Vec<Experiment>,
    /// The sources of the user id and of the visitor id.
    pub(crate) login: Option<login::Login>,
}

/// A validated experiment. Its first group is the default group.
#[derive(Clone, Debug)]
pub(crate) struct Experiment {
    pub(crate) name: String,
    pub(crate) salt: String,
    pub(crate) share: Share,
    pub(crate) groups: Vec<Group>,
    pub(crate) evaluation: Evaluation,
    pub(crate) protocol: Protocol,

    /// Where its groups are written.
    pub(crate) place: Place,
    /// `None` unless a group gets the candidate of slots or of a workload.
    pub(crate) tested: Option<TestedBuild>,
    pub(super) decided: Interventions,
}

/// A group. The weights of an experiment's groups sum to 100 %.
#[derive(Clone, Debug)]
pub(crate) struct Group {
    pub(crate) name: String,
    pub(crate) weight: Share,
    pub(crate) version: Option<u8>,
    pub(crate) features: BTreeMap<String, Feature>,
}

impl Layer {
    /// Whether a layer treats requests differently. Those without a unit get the first group of its first experiment.
    pub(crate) fn mixes(&self) -> bool {
        let experiment = self
            .experiments
            .first()
            .filter(|it| it.share == Share::FULL);
        let group = experiment.and_then(|it| it.groups.first());
        group.is_none_or(|it| it.weight != Share::FULL)
    }

    /// The key of this layer's slot table.
    pub(crate) fn table_key(&self) -> String {
        format!("layer:{}", self.salt)
    }
}

impl Experiment {
    /// The weight of each group that has users, and the group that they get.
    pub(crate) fn served_groups(&self) -> impl Iterator<Item = (Share, &Group)> {
        let names = self.group_names();
        let groups = self
            .groups
            .iter()
            .enumerate()
            .filter(|(_, it)| it.weight > Share::ZERO);
        groups.filter_map(move |(at, own)| {
            let served = self.decided.replacement(at, &names).unwrap_or(at);
            Some((own.weight, self.groups.get(served)?))
        })
    }

    pub(crate) fn group_names(&self) -> Vec<&str> {
        self.groups.iter().map(|it| it.name.as_str()).collect()
    }

    /// The key of this experiment's slot table. It contains the service, because experiments of two services
    /// may have the same salt but different weights.
    pub(crate) fn table_key(&self, service: &str) -> String {
        format!("arm:{service}/{}", self.salt)
    }
}

/// Validates a service's experiments and groups them by layer.
pub(crate) fn layers(
    service: &RawService,
    service_unit: &[UnitSource],
    written: &[(Field<'_>, RawExperiment)],
) -> Vec<Layer> {
    let mut names = Unique::default();
    let mut salts = Unique::default();
    let mut layers: Vec<Layer> = Vec::new();
    let mut features: BTreeMap<&str, (&str, &str)> = BTreeMap::new();
    for (at, raw) in written {
        let name = raw.experiment.as_str();
        names.check_name(&at.key("experiment"), name);
        let layer_name = raw.layer.as_deref().unwrap_or(name);
        check_name(&at.key("layer"), layer_name);
        for feature in raw.groups.iter().flat_map(|group| group.features.keys()) {
            let (layer, other) = *features.entry(feature).or_insert((layer_name, name));
            if layer != layer_name {
                at.error(format!("feature `{feature}` is also in experiment `{other}` of another layer: a request could get both; rename one"));
            }
        }
        let Some(experiment) = experiment(at, service, raw) else {
            continue;
        };
        salts.check(&at.key("salt"), &experiment.salt);
        let unit_at = at.key("unit");
        let own = empty_layer(at, raw, service, service_unit);
        let Some(layer) = layers.iter_mut().find(|layer| layer.salt == own.salt) else {
            let experiments = vec![experiment];
            layers.push(Layer { experiments, ..own });
            continue;
        };
        if layer.unit != own.unit || layer.login != own.login {
            unit_at.error(format!("differs from the unit of the other experiments in layer `{layer_name}`: give them the same unit"));
        }
        layer.experiments.push(experiment);
        let sum: u32 = layer.experiments.iter().map(|e| e.share.slots()).sum();
        if sum > Share::FULL.slots() {
            let at = at.key("share");
            at.error(format!(
                "the shares of layer `{layer_name}` sum to more than 100: lower one"
            ));
        }
    }
    layers
}

/// The layer as one of its experiments describes it.
fn empty_layer(
    at: &Field<'_>,
    raw: &RawExperiment,
    service: &RawService,
    service_unit: &[UnitSource],
) -> Layer {
    let own = units(&at.key("unit"), raw.unit.as_deref().unwrap_or_default());
    let unit = if own.is_empty() { service_unit } else { &own };
    for source in unit {
        if let UnitSource::Header(name) = source
            && PER_REQUEST.iter().any(|part| name.contains(part))
        {
            at.hint(&service.allow, Hint::UnstableUnit, format!("its unit `{name}` changes with every request, so each user sees all groups: use a user id or `mint`"));
        }
    }
    let cookie = service.mint.cookie.as_deref().unwrap_or(mint::COOKIE);
    if !matches!(
        raw.user_id,
        None | Some(UnitSource::Header(_) | UnitSource::Cookie(_))
    ) {
        at.key("user_id").error("must be a `header` or a `cookie`");
    }
    let named = units(&at.key("user_id"), raw.user_id.as_slice());
    let login = login::sources(unit, [&named, unit, service_unit], cookie);
    let reassigns = login
        .as_ref()
        .is_some_and(|(user, _)| unit.first() == Some(user));
    if reassigns && raw.on_login.is_none() && !raw.goals.is_empty() {
        at.note("visitors can get another group when they sign in, which hides the effect on its goals: set `on_login: keep_group` before it starts");
    }
    let has_claim = matches!(service.unit.first(), Some(RawUnit::Claim(_)));
    if raw.on_login.is_some() && own.is_empty() && has_claim {
        at.key("on_login").error("cannot link the service's `claim` to a visitor: remove it, or give the experiment a `unit` with a user ID from a header");
    }
    let reordered = raw.on_login.and_then(|OnLogin::KeepGroup| {
        let problem =
            "needs a `unit` with a user id and a visitor id, like `[{ header: x-user-id }, mint]`";
        at.key("on_login")
            .take(login.as_ref().ok_or(problem))
            .map(|login| login::visitor_first(unit, login, cookie))
    });
    Layer {
        salt: format!(
            "{}/{}",
            service.name,
            raw.layer.as_ref().unwrap_or(&raw.experiment)
        ),
        login,
        unit: reordered.unwrap_or(own),
        experiments: Vec::new(),
    }
}

fn units(at: &Field<'_>, raw: &[UnitSource]) -> Vec<UnitSource> {
    let sources = at.items(raw).map(|(at, it)| super::unit::checked(&at, it));
    sources.collect()
}

fn experiment(at: &Field<'_>, service: &RawService, raw: &RawExperiment) -> Option<Experiment> {
    if let Some(other) = raw.version.as_deref().filter(|version| *version != "v1") {
        let at = at.key("version");
        at.error(format!(
            "`{other}` is not a known format of experiment files: write `v1`"
        ));
    }
    let name = &raw.experiment;
    let salt = raw.salt.clone();
    let salt = salt.unwrap_or_else(|| format!("{}/{name}", service.name));
    if !(1..=MAX_SALT).contains(&salt.len()) {
        at.key("salt").error(format!("use 1 to {MAX_SALT} bytes"));
    }
    let share = match raw.share {
        None => Some(Share::FULL),
        Some(percent) => at.key("share").take(Share::percent(percent.0)),
    };
    let groups_at = at.key("groups");
    if raw.groups.is_empty() {
        groups_at.error("is empty: an experiment has at least one group");
    }
    let weights = weights(&groups_at, &raw.groups).unwrap_or_default();
    check_feature_types(&groups_at, &raw.groups);
    let mut names = Unique::default();
    let groups = groups_at.items(&raw.groups).zip(weights);
    let groups = groups.map(|((at, raw), weight)| {
        names.check_name(&at.key("name"), &raw.name);
        features::check_group(&at.key("features"), &raw.features);
        let version = raw.version.as_ref();
        Group {
            name: raw.name.clone(),
            weight,
            version: version
                .and_then(|name| find_version(&at.key("version"), &service.versions, name)),
            features: raw.features.clone(),
        }
    });
    let groups = groups.collect();
    Some(Experiment {
        name: name.clone(),
        salt,
        evaluation: Evaluation::validate(at, raw, service),
        protocol: Protocol::validate(at, raw, service),

        place: groups_at.place.clone(),
        share: share?,
        groups,
        tested: None,
        decided: Interventions::default(),
    })
}

/// Checks that the weights of the groups sum to 100. The error is at the weight that makes the sum exceed
/// 100, or at the last one.
fn weights(at: &Field<'_>, groups: &[RawGroup]) -> Option<Vec<Share>> {
    let weights = at.items(groups);
    let weights = weights.map(|(at, group)| at.key("weight").take(Share::percent(group.weight.0)));
    // Every weight is checked, also those behind a wrong one.
    let weights: Vec<_> = weights.collect();
    let weights = weights.into_iter().collect::<Option<Vec<Share>>>()?;
    let full = Share::FULL.slots();
    let mut sum: u32 = 0;
    let mut culprit = None;
    for (group, weight) in at.items(groups).zip(&weights) {
        if sum <= full {
            culprit = Some(group);
        }
        sum = sum.saturating_add(weight.slots());
    }
    if let Some((at, group)) = culprit
        && sum != full
    {
        let sum = f64::from(sum) * 100.0 / f64::from(full);
        let (at, weight) = (at.key("weight"), group.weight.0);
        at.error(format!("{weight} makes the sum {sum}, not 100"));
    }
    Some(weights)
}

fn check_feature_types(at: &Field<'_>, groups: &[RawGroup]) {
    let mut kinds: BTreeMap<&str, (&'static str, &str)> = BTreeMap::new();
    for (at, group) in at.items(groups) {
        for (feature, value) in &group.features {
            let kind = match value {
                Feature::Flag(_) => "a boolean",
                Feature::Text(_) => "a string",
                Feature::Null => continue,
            };
            let (first, in_group) = *kinds.entry(feature).or_insert((kind, &group.name));
            if first != kind {
                let at = at.key("features").key(feature);
                at.error(format!("is {kind} here, but {first} in group `{in_group}`"));
            }
        }
    }
}

/// Checks the largest features that a request can get: those of the largest group in each layer.
pub(crate) fn check_features_size(at: &Field<'_>, layers: &[Layer]) {
    let largest = layers.iter().map(|layer| {
        let groups = layer.experiments.iter().flat_map(|each| &each.groups);
        let sizes = groups.map(|group| features::members(&group.features).len());
        sizes.max().unwrap_or_default()
    });
    let size: usize = largest.sum();
    if size > MAX_SERVICE_BYTES {
        at.error(format!("the largest groups of all layers send {size} bytes of features: at most {MAX_SERVICE_BYTES} are allowed"));
    }
}
