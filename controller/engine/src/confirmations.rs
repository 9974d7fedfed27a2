//! Which Envoys run a decision.

use std::collections::{BTreeMap, BTreeSet};

use ombre_api::timestamp;
use ombre_delivery::envoys::{Envoy, Envoys, Presence};
use ombre_plan::document::Revision;
use ombre_plan::share::Share;
use ombre_release::fleet::Member;
use ombre_release::machine::{Phase, WriteOwner};
use ombre_runtime::store::access::StoreAccess;

use super::Engine;
use super::runtime::Runtime;

/// The share of the Envoys that run what was published for a release, where it waits for them; `None` also
/// without any Envoy.
pub(super) fn share(
    envoys: &Envoys,
    store: &StoreAccess,
    member: &Member,
    runtime: &Runtime,
) -> Option<Share> {
    let is_ramping = matches!(member.release.phase, Phase::Ramping { .. });
    if member.release.unconfirmed.is_some() && !is_ramping {
        let is_complete = unconfirmed(envoys, store, runtime).is_empty();
        return Some(if is_complete {
            Share::FULL
        } else {
            Share::ZERO
        });
    }
    member.spec.rules.quorum?;
    let live = envoys.live();
    let running = live.iter().filter(|envoy| runs(envoy, runtime.published));
    Share::ratio(running.count(), live.len())
}

/// Whether an Envoy runs what was published. Nothing was published: no Envoy runs it. One that is ahead runs decisions
/// of another controller.
fn runs(envoy: &Envoy, published: Option<Revision>) -> bool {
    published.is_some() && envoy.applied.decisions >= published && !envoy.ahead
}

/// The Envoys that have yet to confirm a decision, or why none can.
fn unconfirmed(envoys: &Envoys, store: &StoreAccess, runtime: &Runtime) -> Vec<String> {
    if let Some(error) = store.error() {
        // After a restart the first documents come from the store, and would let writes in again.
        return vec![error];
    }
    let envoys = envoys.list().into_iter();
    let envoys: BTreeMap<String, Envoy> =
        envoys.map(|envoy| (envoy.id.to_string(), envoy)).collect();
    let is = |id: &String, what: &dyn Fn(&Envoy) -> bool| envoys.get(id).is_some_and(what);
    let serving = envoys
        .keys()
        .filter(|id| is(id, &|it| it.presence == Presence::Serving));
    // An Envoy that fell silent may be cut off and still let writes through: it is expected until it has
    // surely ended.
    let awaited = runtime.awaited.iter();
    let awaited = awaited.filter(|id| !is(id, &Envoy::is_out));
    let mut expected: BTreeSet<&String> = serving.chain(awaited).collect();
    if expected.is_empty() {
        return vec!["no Envoy is connected".to_owned()];
    }
    expected.retain(|id| !is(id, &|it| runs(it, runtime.published)));
    expected.into_iter().cloned().collect()
}

impl Engine {
    /// The Envoys that have yet to confirm a decision, or why none can.
    pub(super) fn unconfirmed(&self, runtime: &Runtime) -> Vec<String> {
        unconfirmed(&self.envoys, &self.store, runtime)
    }

    /// Whether an Envoy may have refused a prepared switch on an earlier xDS stream, because its lease had lapsed. Up to
    /// 1.40, Envoy accepts a refused filter when it gets the same one again, and does not apply it.
    pub(super) fn may_hide_refusal(&self, service: &str) -> bool {
        let phase = self.fleet.member(service).map(|it| &it.release.phase);
        let published = self.runtimes.get(service).and_then(|it| it.published);
        let (Some(Phase::Preparing { fail_back, .. }), Some(published)) = (phase, published) else {
            return false;
        };
        // No lease lapses before the deadline.
        if self.now() < fail_back.deadline {
            return false;
        }
        let streams = self
            .envoys
            .list()
            .into_iter()
            .filter_map(|it| it.xds)
            .flat_map(|it| it.streams);
        // A revision is the time of its publication.
        streams
            .filter_map(|stream| timestamp::moment(&stream.since))
            .any(|opened| opened.unix_millis() > published.get())
    }

    /// The Envoys whose crashed workers may let writes through to a frozen candidate, each with what to do.
    pub(super) fn bypassing_freeze(&self, member: &Member, runtime: &Runtime) -> Vec<String> {
        if member.release.phase.owner() != WriteOwner::None {
            return Vec::new();
        }
        let awaited = self.envoys.list().into_iter().filter(|envoy| {
            let was_serving = || !envoy.is_out() && runtime.awaited.contains(&envoy.id.to_string());
            envoy.may_bypass_to(&member.spec.candidate_cluster)
                && (envoy.presence == Presence::Serving || was_serving())
        });
        let named = |envoy: Envoy| format!("a restart of {}, whose filter has crashed", envoy.id);
        awaited.map(named).collect()
    }
}
