//! Compares what the clients of both builds rely on: the fields of JSON, a body that decodes, the refusal of strangers, and
//! streams that open. What the stable build's users get and the candidate's do not is a difference, and so is an envelope
//! that reports a failure. What the candidate adds never counts.
//!
//! Reports have keys only as hashes, because a key may be a user's name. Filters are asked for the last key of a
//! suspect path, and for none if several keys of one object are suspect.

mod access;
mod census;
mod change;
mod declarations;
mod differences;
mod endpoints;
mod intake;
mod moves;
mod outline;
mod place;
mod properties;
mod reconnects;
mod responses;
mod suspects;

use std::collections::{BTreeMap, BTreeSet};

use ombre_plan::json::Structure;
use ombre_plan::share::Share;

use super::table::Table;
use crate::duration::{Millis, Moment};
use crate::finding::{Check, Count, Defect, Finding, Level, Measure, Scope};
use crate::tick::Sides;
use crate::view::ReleaseView;
pub use change::ContractChange;
use differences::{Difference, weigh};
use endpoints::Endpoints;
pub(crate) use intake::Intake;
use properties::Symptom;
use reconnects::Reconnects;
use suspects::Suspect;

/// A shorter difference may be the empty cache of a build that has just started.
const MIN_DURATION: Millis = Millis::from_secs(2);
/// Clients retry a handshake after a few seconds, and the candidate may take it then.
const STREAM_DURATION: Millis = Millis::from_secs(10);
/// Shorter refusals may be a blip of the stable build, such as a failed fetch of its keys.
const ACCESS_DURATION: Millis = Millis::from_secs(60);
/// A rollback waits so long for the names of its fields.
const NAME_TIMEOUT: Millis = Millis::from_secs(10);
/// Stands in the asked keys for a difference that has none.
const NO_KEY: u32 = 0;

/// The responses of one release.
#[derive(Debug, Clone, Default)]
pub(crate) struct Contract {
    endpoints: Endpoints,
    /// The unread and the invalid ones among the sampled bodies that may have JSON.
    pub(crate) unreadable: Sides<Count>,
    /// Proven failures first, and then the strongest evidence. Nulls and empty lists come last.
    differences: Vec<Difference>,
    /// Whether any filter has reported a body.
    pub(crate) has_reports: bool,
    names: BTreeMap<u32, String>,
    /// The keys that one of a few callers has never got. Only the stable build can name them, and it may have no users
    /// left once they are proven.
    early_keys: Vec<u32>,
    proven_at: Option<Moment>,
    reconnects: Reconnects,
}

impl Contract {
    /// Compares what it has taken since the last tick.
    pub(crate) fn compare(&mut self, table: &Table, view: ReleaseView<'_>, now: Moment) {
        self.reconnects.advance(view, now);
        if self.endpoints.compare() == 0 {
            return;
        }
        // Weighed together, the many nulls of a new process would hide a lost field.
        let is_cure = access::is_outage(table);
        self.differences = weigh(&self.endpoints, table, |it| match it.symptom {
            Symptom::Opened(_) => !is_cure,
            symptom => !symptom.is_blank(),
        });
        let blanks = weigh(&self.endpoints, table, |it| it.is_blank());
        self.differences.extend(blanks);
        let suspects = self.endpoints.iter().flat_map(|(_, it)| &it.suspects.found);
        let early = suspects.filter(|it| it.is_of_few_callers && it.may_be_named && !it.is_blank());
        self.early_keys = early.filter_map(Suspect::key).collect();
        let is_proven = self
            .differences
            .iter()
            .any(|it| it.is_proven && self.lacks_name(it));
        self.proven_at = is_proven.then(|| self.proven_at.unwrap_or(now));
    }

    /// The hashes whose names filters should report. They read more responses meanwhile, so the key of a doubt or a blank
    /// stays here: the few users of a small canary would otherwise take minutes to confirm or to end it.
    pub(crate) fn asked_keys(&self) -> Vec<u32> {
        let mut keys = BTreeSet::new();
        for key in self.wanted_keys().filter(|it| !self.names.contains_key(it)) {
            if keys.len() < Structure::MOST_NAMES {
                keys.insert(key);
            }
        }
        if keys.is_empty() && self.differences.iter().any(Difference::needs_bodies) {
            keys.insert(NO_KEY);
        }
        keys.into_iter().collect()
    }

    /// The users whose streams filters are to close.
    pub(crate) fn reconnects(&self) -> Vec<u32> {
        self.reconnects.users()
    }

    /// Whether the release waits for the clients of closed streams.
    pub(crate) fn awaits_streams(&self, view: ReleaseView<'_>) -> bool {
        reconnects::is_late(view) && self.reconnects.is_pending()
    }

    /// One finding for each endpoint that differs.
    pub(crate) fn findings(&self, view: ReleaseView<'_>, now: Moment) -> Vec<Finding> {
        let awaits_names = view.share() < Share::FULL
            && self
                .proven_at
                .is_some_and(|at| now.since(at) < NAME_TIMEOUT)
            && self.differences.iter().any(|it| self.lacks_name(it));
        let mut findings = Vec::<Finding>::new();
        for difference in &self.differences {
            let level = match awaits_names {
                true => Level::Watch,
                false => difference.level(view, now),
            };
            let scope = Scope::Route(difference.endpoint.clone());
            if let Some(known) = findings.iter_mut().find(|it| it.scope == scope) {
                known.level = known.level.max(level);
            } else {
                let Sides { candidate, stable } = difference.suspect.affected();
                let finding = Finding::new(Check::Route, level, Measure::Other(Defect::Contract));
                findings.push(finding.within(scope).counting(candidate, stable));
            }
        }
        findings
    }

    /// What has changed at the endpoint of a finding.
    pub(crate) fn changes(&self, finding: &Finding) -> Vec<ContractChange> {
        let mut changes = Vec::<ContractChange>::new();
        for Difference {
            endpoint, suspect, ..
        } in self.differences_of(finding)
        {
            let name = suspect.key().map(|key| self.name(key));
            let change = ContractChange::new(endpoint, suspect, name.as_deref());
            if !changes.iter().any(|it| it.is_like(&change)) {
                changes.push(change);
            }
        }
        changes
    }

    /// The endpoints at which a body of the stable build could be read.
    pub(crate) const fn read_endpoints(&self) -> &BTreeSet<String> {
        &self.endpoints.read
    }

    /// How many responses of the candidate were compared at a row or a parent. `None` if it has had no JSON.
    pub(crate) fn responses_at(&self, name: &str) -> Option<u64> {
        self.endpoints.responses_at(name)
    }

    /// Whether a finding is about responses that no build gives on purpose.
    pub(crate) fn is_broken(&self, finding: &Finding) -> bool {
        self.differences_of(finding).any(Difference::is_broken)
    }

    fn differences_of(&self, finding: &Finding) -> impl Iterator<Item = &Difference> {
        let endpoint = finding
            .scope
            .endpoint()
            .filter(|_| finding.is_about_contract());
        let all = self.differences.iter();
        all.filter(move |it| endpoint.is_some_and(|own| own.name() == it.endpoint))
    }

    fn wanted_keys(&self) -> impl Iterator<Item = u32> {
        let keys = self.differences.iter().filter_map(Difference::public_key);
        keys.chain(self.early_keys.iter().copied())
    }

    fn name(&self, key: u32) -> String {
        let name = self.names.get(&key).cloned();
        name.unwrap_or_else(|| format!("{key:#010x}"))
    }

    fn lacks_name(&self, difference: &Difference) -> bool {
        let key = difference.public_key();
        key.is_some_and(|key| !self.names.contains_key(&key))
    }
}

impl Difference {
    /// The hash of its last key, unless that may be a user's name.
    fn public_key(&self) -> Option<u32> {
        self.suspect.key().filter(|_| self.suspect.may_be_named)
    }

    const fn is_broken(&self) -> bool {
        matches!(self.suspect.symptom, Symptom::Failure | Symptom::Corrupt)
    }

    /// Whether further bodies can confirm it, or end it.
    const fn needs_bodies(&self) -> bool {
        match self.suspect.symptom {
            Symptom::Opened(_) | Symptom::NoStream => false,
            symptom => !self.is_proven || symptom.is_blank(),
        }
    }

    /// Like a new 404, what a build may do on purpose rolls it back only if its release has a deadline. What a new process
    /// outgrows holds the release while it lasts.
    fn level(&self, view: ReleaseView<'_>, now: Moment) -> Level {
        let (symptom, (first, last)) = (self.suspect.symptom, self.suspect.span);
        let has_lasted = match symptom {
            Symptom::NoStream => now.since(first) >= STREAM_DURATION,
            _ => last.since(first) >= MIN_DURATION,
        };
        let is_final = match symptom {
            Symptom::Null | Symptom::EmptyContainer | Symptom::UnknownEncoding => {
                view.terms.is_strict
            }
            Symptom::Opened(_) => last.since(first) >= ACCESS_DURATION,
            _ => true,
        };
        let may_roll_back = match self.is_broken() {
            true => view.spec.settings.sustained.is_some(),
            false => view.has_deadline(),
        };
        // At 100%, only the users who have just moved compare with anything.
        let is_current = view.share() < Share::FULL || self.suspect.mover_nats > 0.0;
        if !(self.is_proven && has_lasted) {
            Level::Watch
        } else if is_final && may_roll_back && is_current {
            Level::FailBack
        } else {
            Level::Hold
        }
    }
}
