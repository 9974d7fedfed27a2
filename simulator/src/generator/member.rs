//! Makes v2 of a drawn incident a member, with slots and a pipeline of its own.

use std::mem::replace;

use super::{build_fault, neighbour};
use crate::random::Random;
use crate::scenario::{
    ApiTraffic, Fault, Job, JobKind, MEMBER, Scenario, Service, Slot, Target, Traffic,
};

pub(crate) fn add(scenario: &mut Scenario, random: &mut Random) {
    let shop = &mut scenario.services[0];
    let mut member = match shop.traffic.v2.take() {
        Some(api) => of_standing_version(shop, api, random),
        // The whole incident happens to v2, so it can be compared with the same seed without a member.
        None => replace(shop, front(random)),
    };
    MEMBER.clone_into(&mut member.name);
    scenario.services.push(member);
    // API versions have independent pipelines.
    scenario.is_group = false;
}

/// It has the clients and the faults of v2, and mostly a release before or after their start.
fn of_standing_version(shop: &mut Service, api: ApiTraffic, random: &mut Random) -> Service {
    let traffic = Traffic {
        rate: api.rate,
        users: api.users,
        patience: shop.traffic.patience,
        retries: shop.traffic.retries,
        ..Traffic::BUSY
    };
    let of_v2 = shop
        .faults
        .extract_if(.., |it| it.target == Target::Slot(Slot::V2));
    let target = random.pick(&[Target::Slot(Slot::Home), Target::Shared]);
    let mut faults = Vec::from_iter(of_v2.map(|it| Fault { target, ..it }));
    let job = Job::new(JobKind::Normal, "r2", random.within(10..250));
    faults.extend(random.chance(30).then(|| build_fault(&job, random)));
    let job = random.chance(70).then_some(job);
    Service::new(MEMBER, traffic, job.as_slice(), &faults)
}

/// v1, which has a release at the same time in half of the incidents.
fn front(random: &mut Random) -> Service {
    let mut front = neighbour(random);
    "shop".clone_into(&mut front.name);
    if random.chance(50) {
        front.jobs.clear();
    }
    front
}
