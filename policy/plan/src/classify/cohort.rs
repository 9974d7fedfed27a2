//! Buckets a request: finds its unit, the unit's group in each layer, and whether it is in the rollout.
//! Each of them hashes with its own seed, so that all are independent.

use std::cell::OnceCell;

use super::Chooser;
use super::split::Split;
use super::unit::UnitReader;
use super::visit::Sender;
use crate::chain::context::ClientKind;
use crate::headers::Single;
use crate::measuring::Visit;
use crate::outcomes::{Fingerprint, is_hashed_asset};
use crate::pins::is_navigation;
use crate::plan::Cohort;
use crate::request::Field;
use crate::share::Share;
use crate::switches::FeatureSwitch;
use crate::verdict::{MINTED_LENGTH, ResolvedUnit, RolloutSlot};
use crate::vocabulary::{Caching, UnitSource};

/// The groups of a request, and its visits to measured experiments by their positions.
#[derive(Debug, Default)]
pub(super) struct Cohorts {
    pub(super) served: Vec<Cohort>,
    pub(super) visits: Vec<([usize; 3], Visit)>,
}

/// What the experiments of a service say.
#[derive(Default)]
pub(super) struct Bucketed<'a> {
    pub(super) unit: ResolvedUnit<'a>,
    /// The version of the first group that has one.
    pub(super) group_version: Option<u8>,
}

/// What the release of a service says.
#[derive(Debug)]
pub(super) struct Rollout<'a> {
    pub(super) unit: ResolvedUnit<'a>,
    pub(super) slot: RolloutSlot,
    /// The candidate, when the request is in its share.
    pub(super) candidate: Option<u8>,
    /// The candidate, when it gets a copy of the request.
    pub(super) shadow: Option<u8>,
}

impl<'a, E: Fn() -> [u8; 16]> Chooser<'a, '_, E> {
    /// Finds the groups of the request, also when its version is pinned: their features are sent with every version.
    /// `stage` is the value of `X-Stage`, if the request may use it: it may name groups.
    pub(super) fn bucket(&self, stage: Option<&[u8]>, cohorts: &mut Cohorts) -> Bucketed<'a> {
        cohorts.served.clear();
        cohorts.visits.clear();
        let mut bucketed = Bucketed::default();
        if !self.service.layers.is_empty() && self.switches.has(FeatureSwitch::Experiments) {
            self.bucket_layers(stage, cohorts, &mut bucketed);
        }
        bucketed
    }

    #[inline(never)]
    fn bucket_layers(
        &self,
        stage: Option<&[u8]>,
        cohorts: &mut Cohorts,
        bucketed: &mut Bucketed<'a>,
    ) {
        // A preflight shows a user nothing.
        let is_measured = stage.is_none()
            && !self.plan.measuring.is_empty()
            && self
                .request
                .context
                .is_none_or(|it| it.facts.client == ClientKind::User)
            && self.request.first(Field::Method) != b"OPTIONS";
        let sender = Sender::new(&self.plan.measuring, self.units(), self.route_name);
        for (number, layer) in self.service.layers.iter().enumerate() {
            let named = stage.and_then(|stage| self.service.named_cohort(number, stage));
            let unit = OnceCell::new();
            let find_unit = || unit.get_or_init(|| self.layer_unit(&layer.units)).bytes();
            let found = named.or_else(|| {
                self.service
                    .admitted_cohort(number, self.admission, find_unit)
            });
            let unit = unit.into_inner().unwrap_or_default();
            bucketed.keep_unit(unit);
            if is_measured {
                for experiment in 0..layer.experiments.len() {
                    let position = [self.route.service as usize, number, experiment];
                    let visit = sender.visit(position, found, unit);
                    cohorts.visits.extend(visit.map(|visit| (position, visit)));
                }
            }
            let Some(cohort) = found else { continue };
            if named.is_some() || !self.admission.outside.contains(&cohort.experiment()) {
                let version = self.service.group(&cohort).and_then(|it| it.version);
                bucketed.group_version = bucketed.group_version.or(version);
            }
            cohorts.served.push(cohort);
        }
    }

    /// What the release says. A share of nothing or everything needs no unit.
    pub(super) fn rollout(&self) -> Option<&Rollout<'a>> {
        let plan = self.split().rollout();
        let plan = plan.filter(|_| !self.admission.is_outside_rollout)?;
        Some(self.rollout.get_or_init(|| {
            let share = self.split().share(plan);
            let below = share.slots();
            let (unit, slot) = match share {
                Share::ZERO | Share::FULL => (ResolvedUnit::Unneeded, None),
                _ => {
                    let unit = self.rollout_unit();
                    (unit, unit.bytes().map(|bytes| plan.seed.slot(bytes)))
                }
            };
            let is_given = share == Share::FULL || slot.is_some_and(|slot| slot < below);
            let found = is_given.then_some(plan.candidate);
            let is_in_shadow = self.decision.is_in_shadow(plan.candidate);
            let (candidate, shadow, below) = match is_in_shadow {
                true => (None, found, 0),
                false => (found, None, below),
            };
            Rollout {
                unit,
                slot: RolloutSlot { slot, below },
                candidate,
                shadow,
            }
        }))
    }

    pub(super) const fn split(&self) -> Split<'a, '_> {
        Split {
            plan: self.plan,
            number: self.route.service,
            service: self.service,
            decision: self.decision,
            switches: self.switches,
        }
    }

    /// The rollout's unit, if the service is counted. Counting mints no unit, but an experiment may have.
    pub(super) fn counted_unit(&self) -> ResolvedUnit<'a> {
        if self.plan.counting.service(self.route.service).is_none() {
            return ResolvedUnit::Unneeded;
        }
        let minted = || self.minted.get().copied().map(ResolvedUnit::Minted);
        match self.rollout.get().map(|rollout| rollout.unit) {
            None | Some(ResolvedUnit::Unneeded) => self.units().user(minted),
            Some(unit) => unit,
        }
    }

    pub(super) fn fingerprint(&self, unit: ResolvedUnit<'_>) -> Option<Fingerprint> {
        let rollout = self.service.rollout.as_ref()?;
        Some(rollout.seed.fingerprint(unit.bytes()?))
    }

    /// The unit of the service, which is minted if need be.
    pub(super) fn user(&self) -> ResolvedUnit<'a> {
        self.units().user(|| self.mint())
    }

    /// A layer with its own sources may bucket something else, such as tenants. The context only stands in for `mint`.
    fn layer_unit(&self, sources: &'a [UnitSource]) -> ResolvedUnit<'a> {
        let has_claim = || self.plan.unit_claim(self.route.service).is_some();
        if sources.is_empty() || sources == self.service.units && !has_claim() {
            return self.user();
        }
        self.units()
            .first(sources, || self.units().carried().or_else(|| self.mint()))
    }

    pub(super) fn units(&self) -> UnitReader<'a, '_> {
        UnitReader {
            request: self.request,
            service: self.service,
            decoded: &self.admission.url_units,
            claimed: &self.admission.claimed_unit,
        }
    }

    #[cold]
    pub(super) fn mint(&self) -> Option<ResolvedUnit<'a>> {
        let unit = || hexadecimal((self.entropy)());
        self.may_mint()
            .then(|| ResolvedUnit::Minted(*self.minted.get_or_init(unit)))
    }

    /// Whether the request may get a new unit. The parts of a page come at the same time as each other, each without the
    /// cookie: with a unit each, they would get different versions, and the last cookie would count. So do the parts of a
    /// download. A preflight never has a cookie, and one on a hashed file would keep that out of shared caches.
    pub(super) fn may_mint(&self) -> bool {
        let is_download = || self.request.headers.single(b"range") != Single::Absent;
        if self.request.context.is_some()
            || self.request.first(Field::Method) == b"OPTIONS"
            || is_download()
            || is_hashed_asset(self.request.path)
            || self.may_withhold_cookie()
        {
            return false;
        }
        let is_page = match self.request.headers.single(b"sec-fetch-dest").value() {
            Some(b"document" | b"frame" | b"iframe") => true,
            None if self.service.mint.only_for_pages => {
                let mut types = self.request.all(Field::Accept);
                types.any(|types| types.windows(9).any(|text| text == b"text/html"))
            }
            // A request by a script, or by something that is no browser.
            None | Some(b"empty") => !self.service.mint.only_for_pages,
            Some(_) => false,
        };
        is_page && self.route.options.caching != Caching::Untouched
    }

    /// Whether another site may have sent the browser here without a cookie that it has. A new one would replace that.
    /// For the parts of another site's page, browsers refuse the new cookie themselves.
    fn may_withhold_cookie(&self) -> bool {
        let header = |name: &[u8]| self.request.headers.single(name).value();
        let is_cross_site = match header(b"sec-fetch-site") {
            Some(site) => site == b"cross-site",
            // Over plain HTTP, only a form's `Origin` tells.
            None => header(b"origin").is_some_and(|origin| {
                let scheme = origin.strip_suffix(header(b":authority").unwrap_or_default());
                !scheme.is_some_and(|it| it.ends_with(b"://"))
            }),
        };
        let attributes = &self.service.mint.attributes;
        let is_withheld = match self.request.first(Field::Method) {
            b"GET" => attributes.ends_with("SameSite=Strict"),
            _ => !attributes.ends_with("SameSite=None"),
        };
        is_cross_site && is_withheld && is_navigation(self.request)
    }
}

impl<'a> Bucketed<'a> {
    /// Keeps the last unit, but never replaces a minted one: the client must get its cookie.
    pub(super) fn keep_unit(&mut self, unit: ResolvedUnit<'a>) {
        let is_needed = unit != ResolvedUnit::Unneeded;
        if is_needed && !matches!(self.unit, ResolvedUnit::Minted(_)) {
            self.unit = unit;
        }
    }
}

#[cold]
pub(super) fn hexadecimal(bytes: [u8; 16]) -> [u8; MINTED_LENGTH] {
    let mut digits = bytes.iter().flat_map(|byte| [byte >> 4, byte & 15]);
    std::array::from_fn(|_| match digits.next() {
        Some(digit @ 0..=9) => b'0' + digit,
        Some(digit) => b'a' + digit - 10,
        None => b'0',
    })
}
