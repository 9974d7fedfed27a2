//! What must hold after every step, as clients see it through the published documents.

use ombre_plan::active::ActivePlan;
use ombre_plan::headers::HeaderMap;
use ombre_plan::protection::{Passage, RescuePair};
use ombre_plan::verdict::{HeaderEdit, Verdict};

use super::*;

const USERS: usize = 150;
/// These users also send every other kind of request.
const THOROUGH: usize = 12;
/// Four standard deviations of a share among all users.
const CHANCE: f64 = 0.165;
pub(super) const REFUSED: &str = "refused";

/// A request, by the headers in which it differs from `GET /api`.
pub(super) fn request(user: usize, differences: &[(&str, &str)]) -> Vec<u8> {
    let user = format!("user-{user}");
    let mut headers =
        BTreeMap::from([(":method", "GET"), (":path", "/api"), ("x-user-id", &*user)]);
    headers.extend(differences.iter().copied());
    HeaderMap::encode(&Vec::from_iter(headers))
}

/// The slot that serves a request.
pub(super) fn slot(filter: &mut ActivePlan, request: &[u8]) -> String {
    match filter.decide(HeaderMap::new(request), || [0; 16]) {
        Verdict::Route(routed) => routed.version().to_owned(),
        Verdict::Refuse(_) => REFUSED.to_owned(),
        Verdict::Pass => panic!("a request has no service"),
    }
}

impl World {
    pub(super) fn check(&mut self) {
        let filter = &mut policies::filter(&self.fixture.engine.publisher);
        let served = Vec::from_iter((0..USERS).map(|user| slot(filter, &request(user, &[]))));
        self.check_share(&served);
        self.check_status(&served);
        self.check_groups(filter);
        for (user, own) in served.iter().enumerate().take(THOROUGH) {
            self.check_clients(filter, user, own);
            self.check_testers(filter, user);
            self.check_protection(filter, user);
        }
        self.check_stores();
    }

    fn check_share(&self, served: &[String]) {
        let slots = self.fixture.slots("api");
        let found = fraction(served, &slots.spare.name);
        let share = self
            .running("api")
            .map_or(0.0, |it| it.phase.share().fraction());
        if self.has_own_experiment() {
            return;
        }
        let allowed = if share == 0.0 || share == 1.0 {
            0.0
        } else {
            CHANCE
        };
        assert!(
            (found - share).abs() <= allowed,
            "{} has {found} of the users at a share of {share}",
            slots.spare
        );
    }

    fn check_status(&self, served: &[String]) {
        let active = self.fixture.engine.publisher.status().active.unwrap();
        let (_, traffic) = active
            .compiled
            .policy
            .traffic(&active.decided.decisions, &active.compiled.slots.health)
            .next()
            .unwrap();
        for part in &traffic {
            let found = fraction(served, &part.version);
            assert!(
                (found - part.share.fraction()).abs() <= CHANCE,
                "{found} for {part:?}"
            );
        }
    }

    /// Only a command for the experiment moves a user to another group.
    fn check_groups(&mut self, filter: &mut ActivePlan) {
        let groups = Vec::from_iter((0..THOROUGH).map(|user| {
            match filter.decide(HeaderMap::new(&request(user, &[])), || [0; 16]) {
                Verdict::Route(routed) => String::from_iter(routed.groups()),
                other => panic!("{other:?}"),
            }
        }));
        assert_eq!(*self.groups.get_or_insert(groups.clone()), groups);
    }

    fn check_clients(&self, filter: &mut ActivePlan, user: usize, own: &str) {
        for header in [
            (":path", "/api/v1"),
            (":path", "/api?version=v7"),
            ("x-api-version", "1.0"),
            ("accept", "application/vnd.api+v1"),
            ("x-ombre-cluster", "api_green"),
            ("x-ombre-group", "look=new"),
        ] {
            assert_eq!(slot(filter, &request(user, &[header])), own, "{header:?}");
        }
        let written = slot(filter, &request(user, &[(":method", "POST")]));
        assert_eq!(
            written,
            if self.is_frozen { REFUSED } else { own },
            "a write"
        );
        if self.features.services().contains(&"ui") && !self.has_own_experiment() {
            let build = |service, slot: &str| {
                let Slots { stable, spare, .. } = self.fixture.slots(service);
                if stable.name == slot {
                    stable.build
                } else {
                    spare.build
                }
            };
            let ui = slot(filter, &request(user, &[(":path", "/ui")]));
            assert_eq!(
                build("ui", &ui),
                build("api", own),
                "the members of the group"
            );
        }
    }

    fn check_testers(&self, filter: &mut ActivePlan, user: usize) {
        let slots = self.fixture.slots("api");
        let Slots { stable, spare, .. } = &slots;
        let candidate = self.running("api").map_or(stable, |_| spare);
        let mut testers = vec![
            ("colors", ("x-envoy-traffic-color", "preview"), candidate),
            ("rules", ("x-team", "qa"), candidate),
            ("rules", ("x-team", "vip"), stable),
            ("verification", ("x-stage", "stable"), stable),
        ];
        let newest = match &slots.usage {
            Usage::Reserved(reserved) => reserved.build.as_deref().zip(Some(spare)),
            Usage::Candidate { .. } => spare.build.as_deref().zip(Some(spare)),
            Usage::Free | Usage::Previous => stable.build.as_deref().zip(Some(stable)),
        };
        if let Some((build, slot)) = newest {
            testers
                .extend(["candidate", build].map(|name| ("verification", ("x-stage", name), slot)));
        }
        testers.retain(|(feature, ..)| self.features.has(feature));
        for (_, header, expected) in testers {
            for path in ["/api", "/api/v1"] {
                let found = slot(filter, &request(user, &[header, (":path", path)]));
                assert_eq!(found, expected.name, "{path} with {header:?}");
            }
        }
    }

    /// A rescue and an open breaker lead from the candidate to the stable slot, and whoever gets the candidate is counted.
    fn check_protection(&self, filter: &mut ActivePlan, user: usize) {
        let Slots { stable, spare, .. } = self.fixture.slots("api");
        let pair = RescuePair {
            candidate: spare.cluster,
            stable: stable.cluster,
        };
        let request = request(user, &[]);
        for is_open in [false, true] {
            let Verdict::Route(mut routed) = filter.decide(HeaderMap::new(&request), || [0; 16])
            else {
                panic!("a read is refused");
            };
            if routed.version() == stable.name {
                return;
            }
            assert!(routed.counted().is_some());
            let passage = routed.protect(true, |_, allowed| {
                Some(if is_open {
                    Passage::ShortCircuited
                } else {
                    allowed
                })
            });
            let may_move = matches!(self.features.exclusive, None | Some(Exclusive::Rescue));
            assert!(may_move || passage.is_none(), "{passage:?}");
            let expected = match passage {
                Some(Passage::Rescuable) => pair.cluster(),
                Some(Passage::ShortCircuited) => pair.stable.clone(),
                _ => pair.candidate.clone(),
            };
            routed.write(|edit| {
                if let HeaderEdit::Set("x-ombre-cluster", cluster) = edit {
                    assert_eq!(cluster, expected.as_bytes());
                }
            });
        }
    }

    /// A candidate has every write. The stable slot has them once it has all users again.
    fn check_stores(&self) {
        let Slots { stable, spare, .. } = self.fixture.slots("api");
        let serving = self.running("api").map_or(stable, |_| spare);
        let mut stores = self.stores.lock();
        assert_eq!(
            *stores.entry(serving.name.clone()).or_default(),
            self.acknowledged,
            "the store of {serving}"
        );
    }
}

fn fraction(served: &[String], slot: &str) -> f64 {
    served.iter().filter(|it| *it == slot).count() as f64 / served.len() as f64
}
