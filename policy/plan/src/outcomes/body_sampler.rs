//! Picks the responses whose bodies are read: the first users of each endpoint at each share, and then a fraction of its requests.
//!
//! The choice ignores the version. With a budget for each, the stable build's sample would be older than the candidate's,
//! and a change in their shared data would look like a difference between them.

use xxhash_rust::xxh64::xxh64;

use super::name_cache::NameCache;
use super::{Endpoint, Fingerprint};

/// At a share of 10%, an endpoint's first users are about twice what a verdict needs.
const OF_ENDPOINT: Budget = Budget {
    burst: 128,
    one_in: 20,
};
/// The users that it has had before get only the start of that burst.
const OF_KNOWN_USERS: Budget = Budget {
    burst: 16,
    ..OF_ENDPOINT
};
/// Clients choose the paths, so there is no limit to the endpoints. Each service has this budget anew at each share, and
/// its burst is the sample of the endpoints that have slugs in their paths.
const OF_STEP: Budget = Budget {
    burst: 4096,
    one_in: 12,
};
const SLOTS: usize = 4096;
const MAX_STEPS: usize = 256;

/// The requests that share a budget: those of one kind, in one release, at one share.
#[derive(Clone, Copy, Debug, Default)]
pub struct SampleStep {
    /// Tells it from the others.
    pub key: u64,
    /// Whether a verdict waits for more bodies, so that no endpoint has a budget of its own.
    pub is_urgent: bool,
}

/// The budgets of one thread, in constant memory.
#[derive(Debug, Default)]
pub struct BodySampler {
    names: NameCache,
    /// The key of a step, and its debt. The newest is first.
    steps: Vec<(u64, u32)>,
    /// Direct-mapped, by hash.
    slots: Vec<Slot>,
}

#[derive(Clone, Copy, Debug, Default)]
struct Slot {
    endpoint: u32,
    debt: u32,
    /// Unrelated to the endpoint beside it: hashes of some endpoint and one of its users, the newest first. With only one,
    /// two polling clients that share a slot would always look new, and take the budget of all others.
    visits: [u32; 2],
}

/// A token bucket that requests refill, so it needs no clock.
#[derive(Clone, Copy)]
struct Budget {
    burst: u32,
    one_in: u32,
}

impl Budget {
    const fn allows(self, debt: u32) -> bool {
        debt < self.burst * self.one_in
    }
}

impl BodySampler {
    /// Whether a request is for a script, an image or the like.
    pub(super) fn is_file(&mut self, [method, path]: [&[u8]; 2]) -> bool {
        Endpoint::parse(self.names.get(method, path, false)).is_some_and(Endpoint::is_file)
    }

    /// Whether the response to a request with this method and path is read.
    pub fn picks(
        &mut self,
        SampleStep {
            key: step,
            is_urgent,
        }: SampleStep,
        [method, path]: [&[u8]; 2],
        user: Option<Fingerprint>,
    ) -> bool {
        let Some(debt) = self.debt_of(step) else {
            return false;
        };
        *debt = debt.saturating_sub(1);
        if !OF_STEP.allows(*debt) {
            return false;
        }
        let endpoint = xxh64(self.names.get(method, path, false).as_bytes(), step);
        let visit = user.map(|it| xxh64(&it.get().to_le_bytes(), endpoint));
        let is_picked = is_urgent || self.charge(endpoint, visit).is_some();
        if is_picked && let Some(debt) = self.debt_of(step) {
            *debt += OF_STEP.one_in;
        }
        is_picked
    }

    fn debt_of(&mut self, step: u64) -> Option<&mut u32> {
        let known = self.steps.iter().position(|(own, _)| *own == step);
        if known.is_none() {
            self.steps.truncate(MAX_STEPS - 1);
            self.steps.insert(0, (step, 0));
        }
        let (_, debt) = self.steps.get_mut(known.unwrap_or(0))?;
        Some(debt)
    }

    fn charge(&mut self, endpoint: u64, visit: Option<u64>) -> Option<()> {
        self.slots.resize(SLOTS, Slot::default());
        let known = visit.and_then(|hash| self.slot(hash));
        let is_known = known.is_some_and(|(slot, tag)| slot.visits.contains(&tag));
        let (slot, tag) = self.slot(endpoint)?;
        if std::mem::replace(&mut slot.endpoint, tag) != tag {
            slot.debt = 0;
        }
        slot.debt = slot.debt.saturating_sub(1);
        let budget = if is_known {
            OF_KNOWN_USERS
        } else {
            OF_ENDPOINT
        };
        if !budget.allows(slot.debt) {
            return None;
        }
        slot.debt += budget.one_in;
        if !is_known && let Some((slot, tag)) = visit.and_then(|hash| self.slot(hash)) {
            let [newest, _] = slot.visits;
            slot.visits = [tag, newest];
        }
        Some(())
    }

    fn slot(&mut self, hash: u64) -> Option<(&mut Slot, u32)> {
        Some((
            self.slots.get_mut(hash as usize % SLOTS)?,
            (hash >> 32) as u32,
        ))
    }
}

#[cfg(test)]
mod tests {
    #[cfg(target_arch = "wasm32")]
    use wasm_bindgen_test::wasm_bindgen_test as test;

    use super::*;

    fn picked(sampler: &mut BodySampler, path: &str, users: impl Iterator<Item = u64>) -> usize {
        let picks = |user: &u64| {
            let user = Fingerprint::new((user + 1) << 40);
            sampler.picks(SampleStep::default(), [b"GET", path.as_bytes()], Some(user))
        };
        users.filter(picks).count()
    }

    #[test]
    fn busy_endpoint_leaves_room_for_a_rare_one() {
        let mut sampler = BodySampler::default();
        let busy = picked(&mut sampler, "/orders/7", 0..20_000);
        assert!((1100..1150).contains(&busy), "{busy}");
        assert_eq!(picked(&mut sampler, "/profile", 0..100), 100);
    }

    #[test]
    fn slugs_of_one_service_leave_the_budget_of_another() {
        let (mut sampler, mut other) = (BodySampler::default(), SampleStep::default());
        let slug =
            |it: u64| (0..8).map(move |at| ["ba", "ke", "mi", "to"][(it >> (2 * at) & 3) as usize]);
        let paths = (0..30_000).map(|it| format!("/items/{}", String::from_iter(slug(it))));
        let read: usize = paths.map(|it| picked(&mut sampler, &it, 0..1)).sum();
        assert!((6500..6700).contains(&read), "{read}");
        other.key = 7;
        assert!((0..100).all(|_| sampler.picks(other, [b"GET", b"/orders"], None)));
    }

    #[test]
    fn heavy_user_leaves_room_for_the_others() {
        let mut sampler = BodySampler::default();
        assert!(picked(&mut sampler, "/orders/7", std::iter::repeat_n(0, 1000)) < 70);
        assert_eq!(picked(&mut sampler, "/orders/8", 1..101), 100);
    }
}
