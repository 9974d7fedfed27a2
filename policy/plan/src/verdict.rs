//! The result of classification: what happens to a request, and why.

mod caching;
mod cookie_header;
mod edit;
mod hop;
mod life_cycle;
mod protecting;
mod refusal;
mod write;

use std::sync::Arc;

use serde::{Deserialize, Serialize};

use crate::chain::context::ClientKind;
use crate::color::Color;
use crate::measuring::{MintedCookie, Participation, Visit};
use crate::monitoring::UsedQuotas;
use crate::outcomes::{CountedRequest, Fingerprint, RequestDetails};
use crate::plan::{Cohort, Plan, RoutePlan, ServicePlan, VersionPlan};
use crate::protection::Passage;
use crate::request::RequestView;
use crate::route_apis::RouteRequest;
use crate::share::Share;
use crate::smoke::SmokeRoute;
use crate::switches::Switches;
use crate::targeting::Admission;
use crate::version::RequestedVersion;
use crate::vocabulary::{ColorSource, Detector, SentHeaders};
pub use edit::{Edit, HeaderEdit, ResponseName};
pub(crate) use hop::Hop;
pub use refusal::{Refusal, RefusalReason};

/// A minted unit: 128 bits in hexadecimal.
pub(crate) const MINTED_LENGTH: usize = 32;

/// What happens to a request.
#[derive(Debug)]
#[expect(
    clippy::large_enum_variant,
    reason = "lives for one request; a box would allocate for each"
)]
pub enum Verdict<'a> {
    /// It belongs to no service, and goes unchanged where Envoy's route leads.
    Pass,
    /// It goes to a version.
    Route(Routed<'a>),
    /// The filter answers it.
    Refuse(Refusal<'a>),
}

/// A request that goes to a version.
#[derive(Debug)]
pub struct Routed<'a> {
    pub(crate) plan: &'a Plan,
    pub(crate) switches: &'a Switches,
    pub(crate) request: RequestView<'a>,
    /// In the order of the layers.
    pub(crate) cohorts: &'a [Cohort],
    pub(crate) visits: &'a [([usize; 3], Visit)],
    pub(crate) route: &'a RoutePlan,
    pub(crate) route_name: &'a str,
    pub(crate) route_request: RouteRequest,
    /// Whether the service took the request by the cluster of Envoy's route.
    pub(crate) is_bound: bool,
    pub(crate) service: &'a ServicePlan,
    pub(crate) choice: Choice<'a>,
    /// Set by [`Routed::protect`].
    pub(crate) passage: Option<Passage>,
    /// Set by [`Routed::protect`] for a hashed file that the candidate serves if the stable version lacks it.
    pub(crate) file_cluster: Option<String>,
    /// Set if the chosen version is a member.
    pub(crate) member: Option<MemberChoice<'a>>,
    pub(crate) leftovers: Leftovers,
    /// The candidate's share, if a release has decided one.
    pub(crate) decided_share: Option<Share>,
    pub(crate) quotas: &'a mut UsedQuotas,
    /// Where header values are built.
    pub(crate) buffer: &'a mut Vec<u8>,
}

/// The decision of a version that has slots of its own.
#[derive(Debug)]
pub(crate) enum MemberChoice<'a> {
    /// Its slot serves the request.
    Serving(Box<Routed<'a>>),
    /// A failover has taken the request from that slot, which is down.
    Displaced(Box<Routed<'a>>),
}

/// The effect of an open page on one of its requests.
#[derive(Clone, Copy, Debug)]
pub(crate) enum OpenPage {
    /// The request goes to the build of its page, and not to that of its unit.
    Pinned(u8, Reason),
    /// The request is not compared, because pins keep its counterparts from the candidate.
    Uncompared,
    /// The stable build served the page, and the request goes to the candidate in spite of its pin.
    Moved,
}

/// The version that a request goes to, and everything that led to it.
#[derive(Clone, Debug)]
pub(crate) struct Choice<'a> {
    pub(crate) version: u8,
    pub(crate) serving: &'a VersionPlan,
    pub(crate) reason: Reason,
    /// The degraded version that this one replaces.
    pub(crate) degraded: Option<&'a VersionPlan>,
    /// The number of that version, if a takeover has moved the request.
    pub(crate) moved_from: Option<u8>,
    /// Whether the rollout has then chosen its slot.
    pub(crate) is_moved_by_share: bool,
    pub(crate) color: ResolvedColor<'a>,
    pub(crate) request: Option<VersionRequest>,
    pub(crate) unit: ResolvedUnit<'a>,
    pub(crate) rollout: Option<RolloutSlot>,
    /// Of the rollout's unit, if the service is counted.
    pub(crate) fingerprint: Option<Fingerprint>,
    /// Whether the filter minted the rollout's unit, or would have below a share of 100%.
    pub(crate) is_minted: bool,
    /// Whether it was split although it asks for a version, because none has that number.
    pub(crate) is_unserved: bool,
    /// Whether `migrate` has given its user another default.
    pub(crate) is_migrated: bool,
    /// Whether the candidate has some of the users now.
    pub(crate) is_split: bool,
    pub(crate) page: Option<OpenPage>,
    /// Whether the request uses the verification channel, for a version or for a group.
    pub(crate) is_staged: bool,
    /// The smoke test whose token it has.
    pub(crate) smoke: Option<&'a Arc<SmokeRoute>>,
    /// The source of its color, unless the URL alone gives the same color.
    pub(crate) recolored_by: Option<&'a ColorSource>,
    /// The version that gets a copy of the request.
    pub(crate) shadow: Option<&'a VersionPlan>,
    /// Its audiences.
    pub(crate) admission: &'a Admission,
    /// The position of the rule that decided.
    pub(crate) rule: Option<u8>,
    /// The most protection that the policy allows.
    pub(crate) allowed: Option<Passage>,
    /// Set if its service is in a call chain.
    pub(crate) hop: Option<Hop<'a>>,
}

impl Choice<'_> {
    /// Leaves a request that has failed over with its own version.
    pub(crate) fn cancel_move(&mut self) {
        if let Some((version, serving)) = self.moved_from.take().zip(self.degraded) {
            (self.version, self.serving, self.degraded) = (version, serving, None);
            (self.is_moved_by_share, self.allowed) = (false, None);
        }
    }

    fn is_lane(&self) -> bool {
        self.hop.is_some_and(|hop| hop.is_lane)
    }

    const fn is_pinned(&self) -> bool {
        matches!(self.page, Some(OpenPage::Pinned(..)))
    }
}

/// What a client may have cached of a build that was refused.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Leftovers {
    /// Whether its `If-Modified-Since` may be the date of that build's file.
    pub(crate) has_date: bool,
    /// Whether its last page came from that build, whose files and redirects it may keep without asking.
    pub(crate) has_files: bool,
}

/// Why a version serves a request.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Reason {
    /// `X-Stage` names it, through the verification channel.
    Verification,
    /// The request asks for it.
    Requested(Detector),
    /// The request asks for a version that does not serve it.
    UnknownVersion,
    /// The color is mapped to it.
    Color,
    /// The experiment group has it.
    Experiment,
    /// The unit is in the candidate's share.
    Rollout,
    /// `ROUTE_VERSION` made it the default.
    RouteVersion,
    /// No other reason applies.
    Default,
    /// A rule puts the request's audience on it, or keeps that audience from another version.
    Rule,
    /// The unit is in the candidate's share, and a test sends the request to the stable version.
    Diverted,
    /// It would get the candidate, whose local breaker is open.
    Breaker,
}

/// The color of a request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct ResolvedColor<'a> {
    pub(crate) color: Color<'a>,
    /// `None` for the default color, and for an assigned one.
    pub(crate) source: Option<&'a ColorSource>,
    /// Whether it comes from `assign_colors`.
    pub(crate) is_assigned: bool,
    /// How many sources had an invalid color.
    pub(crate) invalid: u32,
}

/// The version that a request asks for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct VersionRequest {
    pub(crate) detector: Detector,
    pub(crate) version: RequestedVersion,
}

/// The unit that is bucketed.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum ResolvedUnit<'a> {
    /// Nothing needed a unit.
    #[default]
    Unneeded,
    /// The request has none.
    Missing,
    Header(&'a str, &'a [u8]),
    Cookie(&'a str, &'a [u8]),
    Minted([u8; MINTED_LENGTH]),
    /// The keyed hash of a program's token.
    Token([u8; MINTED_LENGTH]),
    Query(&'a str, &'a [u8]),
    Host(&'a [u8]),
    /// The unit of the service that has issued the request's context.
    Context(&'a [u8], Option<MintedCookie>),
}

/// The slot of a unit in the rollout; `None` if it was not needed, or there is no unit. The unit gets the candidate if
/// `slot` is below `below`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct RolloutSlot {
    pub(crate) slot: Option<u32>,
    pub(crate) below: u32,
}

/// A rare event of a request, counted in a metric.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Count {
    /// An invalid color was dropped.
    InvalidColor,
    /// No version serves the request for the one that it names.
    UnknownVersion,
    /// The version's metadata is longer than 512 bytes and was cut.
    MetadataTruncated,
    /// A unit was minted.
    Minted,
    /// The request had no unit.
    NoUnit,
    /// The fallback of a degraded version served the request.
    Degraded,
    /// The filter answered the request.
    Refused,
}

impl Verdict<'_> {
    /// The rare events of this request: most have none.
    pub fn counts(&self) -> impl Iterator<Item = Count> + use<> {
        let set = match self {
            Self::Pass => 0,
            Self::Route(routed) => routed.choice.counts(),
            Self::Refuse(refusal) => {
                Count::Refused.bit(true)
                    | Count::UnknownVersion.bit(refusal.reason == RefusalReason::UnknownVersion)
            }
        };
        let all = if set == 0 { &[][..] } else { &Count::ALL };
        all.iter()
            .copied()
            .filter(move |count| set & count.bit(true) != 0)
    }
}

impl<'a> Routed<'a> {
    /// The name of the version that serves the request.
    pub fn version(&self) -> &'a str {
        &self.choice.serving.name
    }

    /// The name of the slot that serves the request, if its version is a member.
    pub fn slot(&self) -> Option<&'a str> {
        self.serving_member().map(Self::version)
    }

    /// The name of its service.
    pub fn service(&self) -> &'a str {
        &self.service.name
    }

    /// Whether the policy lets the filter change more headers than routing needs.
    pub(crate) fn informs_upstream(&self) -> bool {
        self.service.extension.sent == SentHeaders::All
    }

    /// Whether a mark on Envoy's route has asked for its API version.
    pub const fn has_marked_route(&self) -> bool {
        matches!(self.route_request, RouteRequest::Marked(_))
    }

    /// Whether the upstream is to get another path than the client sent.
    pub fn is_rewritten(&self) -> bool {
        self.route.rewrite_for(self.choice.version).is_some()
    }

    /// The decision of the service whose slot serves the request: its member's, or else its own.
    pub(crate) fn server(&self) -> &Self {
        self.serving_member().unwrap_or(self)
    }

    pub(crate) fn server_mut(&mut self) -> &mut Self {
        match self.member {
            Some(MemberChoice::Serving(ref mut member)) => member,
            _ => self,
        }
    }

    pub(crate) fn serving_member(&self) -> Option<&Self> {
        match &self.member {
            Some(MemberChoice::Serving(member)) => Some(member),
            _ => None,
        }
    }

    /// What to remember until the request ends, if its service is counted or it takes part in a measured experiment.
    pub fn counted(&self) -> Option<CountedRequest> {
        let counted = self.server().counted_alone();
        match &self.member {
            None => counted,
            Some(member) => self.with_member(member, counted),
        }
    }

    pub(crate) fn counted_alone(&self) -> Option<CountedRequest> {
        let is_counted = self.plan.counting.service(self.route.service).is_some();
        (is_counted || !self.visits.is_empty()).then(|| self.remembered())
    }

    pub(crate) fn participations(&self) -> Vec<Participation> {
        let visits = self.visits.iter();
        visits
            .filter_map(|(position, visit)| self.plan.measuring.participation(*position, *visit))
            .collect()
    }

    /// Its color, if that leads to a lane behind its service.
    pub(crate) fn lane(&self) -> Option<Box<str>> {
        let color = self.choice.color.color;
        self.choice.is_lane().then(|| color.as_str().into())
    }

    pub(crate) fn is_group_displaced(&self) -> bool {
        self.choice.degraded.is_some() && self.choice.reason == Reason::Experiment
    }

    pub(crate) fn remembered(&self) -> CountedRequest {
        let service = self.plan.counting.service(self.route.service);
        let unit = self.choice.fingerprint;
        let decided = match self.choice.reason {
            _ if self.choice.moved_from.is_some() => {
                self.choice.is_moved_by_share && (unit.is_some() || !self.choice.is_split)
            }
            Reason::Default if self.choice.page.is_some() || self.choice.is_migrated => false,
            // An undo has given it all users.
            Reason::Default if self.service.rollout.is_none() => {
                self.plan.counting.comparison(self.route.service).is_some()
            }
            Reason::Rollout | Reason::Diverted => true,
            Reason::Breaker if self.choice.rollout.is_some() => true,
            // A hash has chosen the group too.
            Reason::Experiment | Reason::Breaker => unit.is_some() && !self.choice.is_staged,
            Reason::Default | Reason::RouteVersion => {
                unit.is_some() && self.choice.admission.is_eligible
            }
            _ => false,
        };
        CountedRequest {
            health: None,
            smoke: None,
            displaced: None,
            lane: self.lane(),
            moved_from: self.choice.moved_from,
            is_group_displaced: self.is_group_displaced(),
            service: service.cloned(),
            experiments: self.participations(),
            version: self.choice.version,
            route: self.route_name.to_owned(),
            is_bound: self.is_bound,
            passage: self.passage,
            file_cluster: self.file_cluster.clone(),
            page: self.choice.page,
            keeps_cluster: false,
            is_diverted: self.choice.reason == Reason::Diverted,
            decided,
            unit,
            details: RequestDetails::new(
                &self.plan.counting,
                self.route.service,
                self.choice.is_minted,
                unit,
                self.request.headers,
                self.request.is_on_behalf_of(ClientKind::Probe),
            )
            .at_share(self.decided_share),
        }
    }

    /// The groups of the request, each as `experiment=group`.
    pub fn groups(&self) -> impl Iterator<Item = &'a str> {
        let groups = self.cohorts.iter().filter_map(|it| self.service.group(it));
        groups.map(|group| group.label.as_str())
    }
}

impl Choice<'_> {
    /// A bit for each [`Count`].
    fn counts(&self) -> u8 {
        Count::InvalidColor.bit(self.color.invalid > 0)
            | Count::UnknownVersion.bit(self.is_unserved || self.reason == Reason::UnknownVersion)
            | Count::MetadataTruncated.bit(self.serving.metadata_truncated)
            | Count::Minted.bit(matches!(self.unit, ResolvedUnit::Minted(_)))
            | Count::NoUnit.bit(matches!(self.unit, ResolvedUnit::Missing))
            | Count::Degraded.bit(self.degraded.is_some())
    }
}

impl Reason {
    /// The word in `x-ombre-decision`.
    pub const fn name(self) -> &'static str {
        match self {
            Self::Verification => "verification",
            Self::Requested(detector) => detector.name(),
            Self::UnknownVersion => "unknown_version",
            Self::Color => "color",
            Self::Experiment => "experiment",
            Self::Rollout => "rollout",
            Self::RouteVersion => "route_version",
            Self::Default => "default",
            Self::Rule => "rule",
            Self::Diverted => "diverted",
            Self::Breaker => "breaker",
        }
    }
}

impl ResolvedUnit<'_> {
    /// The bytes that are hashed.
    pub(crate) fn bytes(&self) -> Option<&[u8]> {
        match self {
            Self::Unneeded | Self::Missing => None,
            Self::Header(_, bytes)
            | Self::Cookie(_, bytes)
            | Self::Query(_, bytes)
            | Self::Context(bytes, _)
            | Self::Host(bytes) => Some(bytes),
            Self::Minted(bytes) | Self::Token(bytes) => Some(bytes),
        }
    }
}

impl Count {
    /// All of them.
    pub const ALL: [Self; 7] = [
        Self::InvalidColor,
        Self::UnknownVersion,
        Self::MetadataTruncated,
        Self::Minted,
        Self::NoUnit,
        Self::Degraded,
        Self::Refused,
    ];

    const fn bit(self, happened: bool) -> u8 {
        (happened as u8) << self as u8
    }

    /// The word in the metric `ombre_<name>_total`.
    pub const fn name(self) -> &'static str {
        match self {
            Self::InvalidColor => "invalid_color",
            Self::UnknownVersion => "unknown_version",
            Self::MetadataTruncated => "metadata_truncated",
            Self::Minted => "minted",
            Self::NoUnit => "no_unit",
            Self::Degraded => "degraded",
            Self::Refused => "refused",
        }
    }
}
