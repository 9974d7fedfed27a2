//! Which of the versions that apply to a request comes first, before health is considered.

use super::Chooser;
use crate::targeting::{Targeting, Versions};
use crate::verdict::{Reason, Refusal, ResolvedColor, VersionRequest};

/// What a request brings to the choice. The rollout is asked only when it matters.
#[derive(Clone, Copy)]
pub(super) struct Offers<'o> {
    pub(super) request: Option<VersionRequest>,
    pub(super) color: &'o ResolvedColor<'o>,
    pub(super) group_version: Option<u8>,
}

/// A version, and why it was chosen.
pub(super) type Pick = (u8, Reason);

impl<'a, E: Fn() -> [u8; 16]> Chooser<'a, '_, E> {
    /// The first version that applies and is not in `kept`.
    #[inline(always)] // Without audiences `kept` is a constant, and its tests disappear.
    pub(super) fn pick(&self, offers: Offers<'_>, kept: Versions) -> Result<Pick, Refusal<'a>> {
        match offers.request {
            Some(request) => self.requested(request, kept),
            None => Ok(self.unasked(offers, kept, self.placed())),
        }
    }

    /// [`Self::pick`] for a service with audiences, and the position of the rule that decided.
    #[inline(never)]
    pub(super) fn pick_by_rules(
        &self,
        targeting: &Targeting,
        offers: Offers<'_>,
    ) -> Result<(Pick, Option<u8>), Refusal<'a>> {
        let (version, reason) = self.pick_refined(offers, Versions::NONE)?;
        if !self.admission.kept.has(version) {
            let placed = self.admission.placed.filter(|_| reason == Reason::Rule);
            return Ok(((version, reason), placed.map(|(rule, _)| rule)));
        }
        let (next, _) = self.pick_refined(offers, self.admission.kept)?;
        if self.admission.kept.has(next) {
            // The rules exclude every choice, so none of them has decided.
            return Ok(((next, Reason::Default), None));
        }
        Ok((
            (next, Reason::Rule),
            self.admission.keeper(targeting, version),
        ))
    }

    /// A request chooses only as far as its number reaches. A rule may choose within a major, and everything that decides
    /// other requests chooses between versions that share a number.
    #[inline(never)]
    fn pick_refined(&self, offers: Offers<'_>, kept: Versions) -> Result<Pick, Refusal<'a>> {
        let Some(request) = offers.request else {
            return Ok(self.unasked(offers, kept, self.placed()));
        };
        let (serving, reason) = self.requested(request, kept)?;
        if reason == Reason::UnknownVersion {
            return Ok(self.placed().unwrap_or((serving, reason)));
        }
        let number = |version| self.service.version(version).map(|it| it.number);
        let versions = self.service.numbered().map(|(version, _)| version);
        let equals = versions.filter(|it| number(*it) == number(serving) && !kept.has(*it));
        let candidate = self.service.rollout.as_ref().map(|it| it.candidate);
        let is_shared = equals.clone().nth(1).is_some();
        let released = equals.filter(|it| is_shared && Some(*it) != candidate);
        let released = released.min_by_key(|it| *it != self.service.default);
        let accepts = |version| number(version).is_some_and(|it| request.version.accepts(it));
        let placed = self.placed().filter(|(version, _)| accepts(*version));
        let unasked = || {
            if candidate.is_none_or(|it| number(it) != number(serving)) {
                return self.unasked(offers, kept, self.placed());
            }
            // Nothing that leads to another API may hide this one's rollout.
            let versions = self.service.numbered().map(|(version, _)| version);
            let others = versions.filter(|it| number(*it) != number(serving));
            // The number that serves may differ from the requested minor.
            let among_builds = self.placed().filter(|it| number(it.0) == number(serving));
            let passed_over = others.fold(kept, Versions::with);
            self.unasked(offers, passed_over, placed.or(among_builds))
        };
        Ok((is_shared.then(unasked))
            .filter(|(version, _)| number(*version) == number(serving))
            .or(placed)
            .unwrap_or((released.unwrap_or(serving), reason)))
    }

    #[inline(always)]
    fn unasked(&self, offers: Offers<'_>, kept: Versions, placed: Option<Pick>) -> Pick {
        let is_allowed = |(version, _): &Pick| !kept.has(*version);
        (self.by_color(offers.color).filter(is_allowed))
            .or(placed)
            .or_else(|| Some((offers.group_version?, Reason::Experiment)).filter(is_allowed))
            .or_else(|| self.migrated().filter(is_allowed))
            .or_else(|| Some((self.rollout()?.candidate?, Reason::Rollout)).filter(is_allowed))
            .unwrap_or_else(|| self.default_version(kept))
    }

    fn placed(&self) -> Option<Pick> {
        let (_, version) = self.admission.placed?;
        Some((version, Reason::Rule))
    }

    #[inline(always)]
    pub(super) fn default_version(&self, kept: Versions) -> Pick {
        self.split().default_version(kept)
    }
}
