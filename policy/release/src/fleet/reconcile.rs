//! Brings the releases in line with a new policy. A new candidate begins a release, a known one continues,
//! and the release of a service that left the policy is kept in case the service comes back.

use std::collections::BTreeMap;

use ombre_plan::outcomes::ExpectedChange;
use ombre_plan::share::Share;

use super::{Attempt, Circumstances, Fleet, Member, Proposal, ReleaseSpec};
use crate::duration::Moment;
use crate::machine::{Beginning, EarlierRelease, Event, HostStatus, MovedBy, PhaseName, Release};
use crate::settings::Terms;

/// How many earlier releases of a service are kept.
const MOST_EARLIER: usize = 8;

/// Everything that releases follow. Evidence comes with each [`Tick`](super::Tick).
#[derive(Debug, Clone, Default)]
pub struct Desired {
    /// By service, the release that the policy has.
    pub specs: BTreeMap<String, ReleaseSpec>,
    /// By service. A rollback that is under way keeps its spec, but follows these.
    pub terms: BTreeMap<String, ServiceTerms>,
    /// By service, what is known of the hosts of its candidate until the next tick.
    pub hosts: BTreeMap<String, HostStatus>,
}

/// What the policy and the slots say about a service beside the spec of its release.
#[derive(Debug, Clone, Default)]
pub struct ServiceTerms {
    /// Such as its deadline.
    pub terms: Terms,
    /// The changes that are declared for its build.
    pub declared: Vec<ExpectedChange>,
    /// The names of its versions in messages, where they differ from the policy's.
    pub names: Option<Attempt>,
}

/// What a new policy means for the releases.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct Reconciled {
    /// Releases that begin, resume, or record an edit of the policy.
    pub proposals: Vec<Proposal>,
    /// Services in a fail-back. They follow the policy when it has ended: reconcile again then.
    pub waiting: Vec<String>,
}

impl From<BTreeMap<String, ReleaseSpec>> for Desired {
    fn from(specs: BTreeMap<String, ReleaseSpec>) -> Self {
        Self {
            specs,
            ..Self::default()
        }
    }
}

impl Fleet {
    /// Follows the releases of a policy. Calling it again with the same input changes nothing.
    ///
    /// Releases that begin or resume are members at once, so that the first decisions after a restart
    /// are those of all of them; [`Fleet::accept`] takes over their proposals as usual.
    pub fn reconcile(&mut self, desired: &Desired, circumstances: &Circumstances) -> Reconciled {
        let specs = &desired.specs;
        self.hosts.clone_from(&desired.hosts);
        let mut reconciled = Reconciled::default();
        self.retire(specs, &mut reconciled);
        let mut resumed = Vec::new();
        for (service, spec) in specs {
            let is_same = |member: &Member| continues(&member.attempt, &member.release, spec);
            match self.members.get_mut(service) {
                Some(member) if member.release.is_failing_back() => {
                    if !is_same(member) || member.spec != *spec {
                        reconciled.waiting.push(service.clone());
                    }
                }
                Some(member) if is_same(member) => {
                    let is_changed = member.attempt != spec.attempt;
                    member.adopt(spec);
                    if is_changed {
                        let proposal = self.step(service, Event::Clock, circumstances);
                        reconciled.proposals.extend(proposal);
                    }
                }
                _ => match self.begin(service, spec, circumstances) {
                    Some(proposal) => reconciled.proposals.push(proposal),
                    None => resumed.push(service),
                },
            }
        }
        for service in resumed {
            let proposal = self.step(service, Event::Restarted, circumstances);
            reconciled.proposals.extend(proposal);
        }
        self.note_edits(circumstances, &mut reconciled);
        reconciled.proposals = self.with_groups(reconciled.proposals, circumstances);
        self.follow_terms(&desired.terms);
        reconciled
    }

    fn follow_terms(&mut self, all: &BTreeMap<String, ServiceTerms>) {
        let none = ServiceTerms::default();
        for (service, member) in &mut self.members {
            let own = all.get(service).unwrap_or(&none);
            member.terms = own.terms;
            // A release that began under an earlier version of ombre keeps its settings.
            if member.terms.has_default_json && !member.release.record.has_default_json {
                member.terms.compares_json = false;
                member.terms.tolerates_blank_json = false;
            }
            member.declare(&own.declared);
            member.names.clone_from(&own.names);
        }
    }

    /// Makes releases dormant whose service is not in the policy. A fail-back under way ends first.
    fn retire(&mut self, specs: &BTreeMap<String, ReleaseSpec>, reconciled: &mut Reconciled) {
        let gone = self.members.extract_if(.., |service, member| {
            let is_gone = !specs.contains_key(service);
            let must_end = is_gone && member.release.is_failing_back();
            reconciled.waiting.extend(must_end.then(|| service.clone()));
            is_gone && !must_end
        });
        self.dormant
            .extend(gone.map(|(service, member)| (service, (member.attempt, member.release))));
    }

    /// Makes a release a member: the dormant one of the same candidate, else a new one, which is proposed.
    fn begin(
        &mut self,
        service: &str,
        spec: &ReleaseSpec,
        circumstances: &Circumstances,
    ) -> Option<Proposal> {
        let now = circumstances.now;
        let member = self.members.remove(service);
        let member = member.map(|member| (member.attempt, member.release));
        let before = self.dormant.remove(service).or(member);
        let is_same = |(attempt, release): &(Attempt, Release)| continues(attempt, release, spec);
        let is_new = !before.as_ref().is_some_and(is_same);
        let mut release = match before {
            Some((_, release)) if !is_new => release,
            Some(before) => {
                // It is needed again if the next one cannot be stored.
                self.dormant.insert(service.to_owned(), before.clone());
                next_release(before, spec, circumstances)
            }
            None => new_release(spec, circumstances),
        };
        if is_new {
            await_hosts(&mut release, self.hosts.get(service).copied(), now);
        }
        let proposal = is_new.then(|| Proposal {
            service: service.to_owned(),
            event: None,
            attempt: spec.attempt.clone(),
            before: None,
            after: release.clone(),
            actions: Vec::new(),
        });
        let member = Member::new(service, release, spec.clone(), now);
        self.members.insert(service.to_owned(), member);
        proposal
    }

    /// Records edits of a weight, each once.
    fn note_edits(&self, circumstances: &Circumstances, reconciled: &mut Reconciled) {
        let edited = self.members.iter().filter(|(_, member)| {
            let weight = member.spec.rules.weight;
            !member.release.is_failing_back() && member.release.is_new_weight(weight)
        });
        for (service, member) in edited {
            let proposal = self.propose(service, member, Event::Edited, circumstances);
            reconciled.proposals.push(proposal);
        }
    }
}

/// Whether the policy still means this release. It does not if it names a build for a candidate that had none and failed:
/// what failed was another one.
fn continues(attempt: &Attempt, release: &Release, spec: &ReleaseSpec) -> bool {
    let has_failed = matches!(
        release.phase.name(),
        PhaseName::FailedBack | PhaseName::Returning | PhaseName::Verifying
    );
    let is_repaired = has_failed && attempt.build_id.is_none() && spec.attempt.build_id.is_some();
    attempt.is_same_candidate(&spec.attempt) && !is_repaired && release.serial == spec.rules.serial
}

/// The release of a candidate that nobody knows. It waits while nothing may go forward, and for gates.
fn new_release(spec: &ReleaseSpec, circumstances: &Circumstances) -> Release {
    let mut release = Release::begin(&spec.rules, circumstances.now);
    if !release.waits && is_held(spec, circumstances) {
        release.wait();
    }
    release
}

/// A candidate that is known to have no host begins with neither users nor copies of requests.
fn await_hosts(release: &mut Release, status: Option<HostStatus>, now: Moment) {
    release.reach.note(status, now);
    let decision = release.decision();
    if release.reach.missing.is_some() && decision.share.max(decision.shadow) > Share::ZERO {
        release.wait();
        // One that comes back begins anew, as after a blackout.
        (release.target, release.moved_by) = (Share::FULL, MovedBy::Policy);
    }
}

/// Whether a new candidate may not get users now.
fn is_held(spec: &ReleaseSpec, circumstances: &Circumstances) -> bool {
    let Circumstances { now, outside, .. } = *circumstances;
    let rules = &spec.rules;
    rules.weight > Share::ZERO
        && (rules.closed(outside, now).is_some() || rules.has_gate_before_users())
}

/// The release of another candidate of the same service. A pause and a lock are the service's, and stay.
fn next_release(
    before: (Attempt, Release),
    spec: &ReleaseSpec,
    circumstances: &Circumstances,
) -> Release {
    let (attempt, before) = before;
    let now = circumstances.now;
    let mut release = new_release(spec, circumstances);
    let next = (&*spec.attempt.candidate, spec.attempt.build_id.as_deref());
    let is_anew =
        spec.rules.serial.is_some() || attempt.is_succeeded_by(before.phase.share(), &spec.attempt);
    let known = if is_anew {
        &[]
    } else {
        before.earlier.as_slice()
    };
    match Beginning::of(next, known, before.holds_the_next()) {
        // What may not begin now may not come back with its users either.
        Beginning::GoesOn(known)
            if known.phase.share() > Share::ZERO && is_held(spec, circumstances) => {}
        Beginning::GoesOn(known) => {
            release.go_on(known, now);
            release.end_wait(&spec.rules);
        }
        Beginning::Waits => release.wait(),
        Beginning::Anew => {}
    }
    // One that never began has nothing to come back to, unless it failed in the shadow.
    let is_known = !before.waits || before.phase.name() == PhaseName::FailedBack;
    let last = EarlierRelease {
        candidate: attempt.candidate,
        build_id: attempt.build_id,
        phase: before.phase.left(now),
        target: before.target,
        moved_by: before.moved_by,
        untried: before.untried,
        failed: before.failed,
    };
    let last = (is_known && before.serial.is_none()).then_some(last);
    let others = before.earlier.into_iter().filter(|it| !it.is_of(next));
    Release {
        // An answer that is still under way for the one before must not be taken for this one.
        decision_id: before.decision_id.next(),
        earlier: last.into_iter().chain(others).take(MOST_EARLIER).collect(),
        paused: before.paused,
        locked: before.locked,
        ..release
    }
}
