//! A service as classification needs it: versions, the places where requests name things, and who gets what.

use serde::{Deserialize, Serialize};

use crate::hash::Seed;
use crate::share::Share;
use crate::slots::{SlotRange, lookup};
use crate::targeting::{Admission, AudienceUse, Targeting};
use crate::token::TokenPlan;
use crate::version::{RequestedVersion, VersionNumber};
use crate::vocabulary::{
    ColorSource, NewMajor, OnUnknown, Secure, SentHeaders, UnitSource, VersionSource,
};

/// A service as classification needs it. The number of a version is its position in `versions`.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct ServicePlan {
    /// Its name.
    pub name: String,
    /// Its versions, at least one.
    pub versions: Vec<VersionPlan>,
    /// The default version.
    pub default: u8,
    /// Where requests may ask for a version, first match wins.
    pub detect: Vec<VersionSource>,
    /// Whether only the minor that a request asks for may serve it, and not a later one.
    pub exact_minor: bool,
    /// What happens when a request asks for a version that does not serve it.
    pub on_unknown: OnUnknown,
    /// Colors and the versions they map to.
    pub colors: Vec<(String, u8)>,
    /// Where requests may carry their color, first match wins.
    pub color_sources: Vec<ColorSource>,
    /// Where the unit comes from that the rollout and the experiments bucket, first match wins.
    pub units: Vec<UnitSource>,
    /// The cookie of minted units.
    pub mint: MintPlan,
    /// The names of headers that upstreams get.
    pub headers: HeaderNames,
    /// What `Vary` names while users get different versions.
    pub vary: VaryPlan,
    /// The candidate and its share.
    pub rollout: Option<RolloutPlan>,
    /// Its experiments.
    pub layers: Vec<LayerPlan>,
    /// Which requests may choose the version by `X-Stage`.
    pub verification: VerificationPlan,
    /// Encoded after the plan, where filters of earlier releases do not read.
    #[serde(skip)]
    pub extension: ServiceExtension,
}

/// The settings of a service that format 3 has no field for. A filter that ignores them still accepts the policy.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ServiceExtension {
    /// Which requests reach a candidate that is alone in its major.
    pub new_major: NewMajor,
    /// Read after all of `color_sources`.
    pub shared_color: Option<SharedColorSource>,
    /// Which headers its requests get. It is encoded in a section of its own.
    #[serde(skip)]
    pub sent: SentHeaders,
    /// Its audiences. They are encoded where filters that ignore them reject the policy.
    #[serde(skip)]
    pub targeting: Option<Box<Targeting>>,
}

/// A color source that applications also use for their own values.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SharedColorSource {
    /// Where it is in a request.
    pub source: ColorSource,
    /// The only values that count.
    pub colors: Vec<String>,
}

/// The cookie of minted units.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct MintPlan {
    /// Its name.
    pub cookie: String,
    /// Its attributes but `Secure`, each after `; `.
    pub attributes: String,
    /// When it has the attribute `Secure`.
    pub secure: Secure,
    /// Whether only requests for a page get one.
    pub only_for_pages: bool,
}

/// The names of headers that upstreams get, in lower case.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct HeaderNames {
    /// The header with the color.
    pub color: String,
    /// The header with the features.
    pub features: String,
    /// Headers whose names the policy chose, so that Envoy does not remove a client's own. No client may set them.
    pub guarded: Vec<String>,
}

/// The names in `Vary`, separated by commas. Empty for none.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct VaryPlan {
    /// While the candidate has some of the users.
    pub with_rollout: String,
    /// At other times.
    pub without_rollout: String,
}

/// A version as classification needs it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct VersionPlan {
    /// Its name in the policy.
    pub name: String,
    /// The API number by which requests ask for it, or [`VersionNumber::NONE`].
    pub number: VersionNumber,
    /// The Envoy cluster that serves it.
    pub cluster: String,
    /// The metadata that the upstream gets, cut to its limit: names of headers and their values.
    pub metadata: Vec<(String, String)>,
    /// Whether the metadata was cut.
    pub metadata_truncated: bool,
}

/// The candidate's share.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RolloutPlan {
    /// The version that is released.
    pub candidate: u8,
    /// The share in the policy; a decision replaces it.
    pub share: Share,
    /// The seed for hashing units.
    pub seed: Seed,
}

/// A layer: which experiment a unit is in, if any.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct LayerPlan {
    /// The seed for hashing units.
    pub seed: Seed,
    /// Where the unit comes from; the service's sources when empty.
    pub units: Vec<UnitSource>,
    /// The slots of each experiment.
    pub ranges: Vec<SlotRange>,
    /// Its experiments, which exclude each other.
    pub experiments: Vec<ExperimentPlan>,
}

/// An experiment: which group a unit is in.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ExperimentPlan {
    /// The seed for hashing units.
    pub seed: Seed,
    /// The slots of each group.
    pub ranges: Vec<SlotRange>,
    /// Its groups; the first is the default group.
    pub groups: Vec<GroupPlan>,
}

/// A group of an experiment.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct GroupPlan {
    /// `experiment=group`.
    pub label: String,
    /// The members of a JSON object, without its braces.
    pub features: String,
    /// The version that serves the group.
    pub version: Option<u8>,
}

/// Which requests may choose the version by `X-Stage`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum VerificationPlan {
    /// No request may.
    Off,
    /// Every request may.
    Open,
    /// Requests with this token may.
    Token(TokenPlan),
}

/// A unit's group in one layer, by the positions of layer, experiment and group in their lists.
#[derive(Clone, Copy, Debug, Default)]
pub struct Cohort {
    layer: usize,
    experiment: usize,
    group: usize,
    /// The unit's slot in the experiment. `None` for the default group of a request without a unit.
    pub slot: Option<u32>,
}

impl Cohort {
    /// The positions of its layer and its experiment.
    pub const fn experiment(self) -> (usize, usize) {
        (self.layer, self.experiment)
    }

    /// The position of its group.
    pub const fn group(self) -> usize {
        self.group
    }
}

/// The meaning of a document without extensions.
impl Default for ServiceExtension {
    fn default() -> Self {
        Self {
            new_major: NewMajor::ByShare,
            shared_color: None,
            sent: SentHeaders::All,
            targeting: None,
        }
    }
}

impl ServicePlan {
    /// A service that only keeps its number.
    pub(super) fn hidden() -> Self {
        Self {
            name: String::new(),
            versions: Vec::new(),
            default: 0,
            detect: Vec::new(),
            exact_minor: false,
            on_unknown: OnUnknown::default(),
            colors: Vec::new(),
            color_sources: Vec::new(),
            units: Vec::new(),
            mint: MintPlan {
                cookie: String::new(),
                attributes: String::new(),
                secure: Secure::Never,
                only_for_pages: false,
            },
            headers: HeaderNames {
                color: String::new(),
                features: String::new(),
                guarded: Vec::new(),
            },
            vary: VaryPlan::default(),
            rollout: None,
            layers: Vec::new(),
            verification: VerificationPlan::Off,
            extension: ServiceExtension::default(),
        }
    }

    pub(crate) fn version(&self, number: u8) -> Option<&VersionPlan> {
        self.versions.get(usize::from(number))
    }

    pub(crate) fn audience_uses(&self) -> &[AudienceUse] {
        let targeting = self.extension.targeting.as_deref();
        targeting.map_or(&[], |targeting| &targeting.uses)
    }

    /// A unit's group in the layer with this number. Without a unit it is the default group of the layer's
    /// first experiment.
    pub fn cohort(&self, layer: usize, unit: Option<&[u8]>) -> Option<(Cohort, &GroupPlan)> {
        let mut cohort = Cohort {
            layer,
            ..Cohort::default()
        };
        if let Some(unit) = unit {
            let layer = self.layers.get(layer)?;
            cohort.experiment = lookup(&layer.ranges, layer.seed.slot(unit))? as usize;
            let experiment = layer.experiments.get(cohort.experiment)?;
            let slot = experiment.seed.slot(unit);
            cohort.group = lookup(&experiment.ranges, slot)? as usize;
            cohort.slot = Some(slot);
        }
        Some((cohort, self.group(&cohort)?))
    }

    /// The group of this layer that a text names as `experiment=group`. It counts for no group.
    pub(crate) fn named_cohort(&self, layer: usize, names: &[u8]) -> Option<Cohort> {
        let experiments = (0..).zip(&self.layers.get(layer)?.experiments);
        let mut groups =
            experiments.flat_map(|(number, it)| (0..).zip(&it.groups).map(move |it| (number, it)));
        groups.find_map(|(experiment, (group, plan))| {
            let mut names = names.split(|byte| *byte == b',').map(<[u8]>::trim_ascii);
            let is_named = names.any(|name| name == plan.label.as_bytes());
            let cohort = Cohort {
                layer,
                experiment,
                group,
                ..Cohort::default()
            };
            is_named.then_some(cohort)
        })
    }

    pub(crate) fn group(&self, cohort: &Cohort) -> Option<&GroupPlan> {
        let layer = self.layers.get(cohort.layer)?;
        let experiment = layer.experiments.get(cohort.experiment)?;
        experiment.groups.get(cohort.group)
    }

    /// The group of a request in a layer. Outside the audience of its experiment that is the default group, for which
    /// it does not count.
    pub(crate) fn admitted_cohort<'u>(
        &self,
        layer: usize,
        admission: &Admission,
        unit: impl FnOnce() -> Option<&'u [u8]>,
    ) -> Option<Cohort> {
        let outside = &admission.outside;
        // A crawler that is in no experiment of the layer needs no unit, and so gets no cookie.
        let excluded = outside.iter().filter(|it| it.0 == layer).count();
        let needs_unit = excluded < self.layers.get(layer)?.experiments.len();
        let (mut cohort, _) = self.cohort(layer, needs_unit.then(unit).flatten())?;
        if outside.contains(&cohort.experiment()) {
            (cohort.group, cohort.slot) = (0, None);
        }
        Some(cohort)
    }

    /// The version with this name. A name such as `v2` that is the version's number stands for a request instead, which
    /// a later minor may serve, unless another version shares that number.
    pub(crate) fn version_named(&self, name: &[u8]) -> Option<u8> {
        let (at, version) = (0..)
            .zip(&self.versions)
            .find(|(_, it)| it.name.as_bytes() == name)?;
        let is_number =
            RequestedVersion::parse_short(name).is_some_and(|it| it.accepts(version.number));
        let mut others = self.numbered().filter(|(other, _)| *other != at);
        (!is_number || others.any(|(_, number)| *number == version.number)).then_some(at)
    }

    /// The highest version that has these numbers.
    pub(crate) fn version_for(&self, requested: RequestedVersion) -> Option<u8> {
        let accepted = self.numbered().filter(|(_, it)| requested.accepts(**it));
        accepted.max_by_key(|(_, it)| **it).map(|(at, _)| at)
    }

    /// The version that serves a request for these numbers, of those that `may_serve`: for a major the highest, for a
    /// minor the lowest that is not below it, because later minors are compatible. Without one, the highest of its major
    /// comes closest.
    pub(crate) fn compatible(
        &self,
        requested: RequestedVersion,
        may_serve: impl Fn(u8) -> bool,
    ) -> Option<u8> {
        let of_major = || {
            let numbered = self.numbered();
            numbered.filter(|(at, it)| it.major == requested.major && may_serve(*at))
        };
        let later = requested.minor.and_then(|minor| {
            let later = of_major().filter(|(_, it)| it.minor >= minor);
            later.min_by_key(|(_, it)| **it)
        });
        // A service that rejects unknown versions does not serve a client with less than it has asked for.
        let may_be_lower = requested.minor.is_none() || self.on_unknown == OnUnknown::Default;
        let highest = || {
            of_major()
                .max_by_key(|(_, it)| **it)
                .filter(|_| may_be_lower)
        };
        later.or_else(highest).map(|(at, _)| at)
    }

    /// Whether requests for this major bypass the rollout, because no second version could serve them.
    pub(crate) fn pins_major(&self, major: u32) -> bool {
        let mut versions = self.numbered().filter(|(_, it)| it.major == major);
        self.extension.new_major == NewMajor::OnRequest && versions.nth(1).is_none()
    }

    pub(crate) fn numbered(&self) -> impl Iterator<Item = (u8, &VersionNumber)> + Clone {
        (0..).zip(self.versions.iter().map(|version| &version.number))
    }
}
