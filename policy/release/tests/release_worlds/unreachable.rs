//! Candidates without hosts: known beforehand, found out by traffic, or lost for a while.

use ombre_release::machine::{Blame, MovedBy};
use ombre_release::samples::{Outcomes, Row};

use super::*;

impl World {
    pub(super) fn known_hosts(&self) -> BTreeMap<String, HostStatus> {
        let known = self.hosts.map(|status| ("0".to_owned(), status));
        known.into_iter().collect()
    }

    pub(super) fn outcomes(&self, candidate: &Sample) -> BTreeMap<String, Outcomes> {
        let (Some(ending), Sample::Counted(counts)) = (self.ending, candidate) else {
            return BTreeMap::new();
        };
        let good = counts.requests - counts.errors;
        let outcomes = Outcomes {
            candidate: vec![Row {
                endings: [(Ending::Ok, good), (ending, counts.errors)].into(),
                ..Row::default()
            }],
            ..Outcomes::default()
        };
        [("0".to_owned(), outcomes)].into()
    }

    pub(super) fn set_hosts(&mut self, is_up: bool, is_known: bool) {
        let (version, status) = match is_up {
            true => (WELL, HostStatus::Available),
            false => (DEAD, HostStatus::NoHealthyHost),
        };
        (self.candidate, self.hosts) = (version, is_known.then_some(status));
        self.ending = Some(Ending::Unreachable);
    }

    /// The highest share of users or copies in the next seconds.
    fn most(&mut self, seconds: u64) -> f64 {
        let shares = (0..seconds).map(|_| self.run(1).release().decision());
        let most = shares.map(|it| it.share.max(it.shadow)).max();
        most.unwrap_or_default().as_percent()
    }
}

#[test]
fn candidate_without_a_host_waits_for_one() {
    let no_host = HostStatus::NoHealthyHost;
    for (name, ramp, weight, status) in [
        ("automatic", Ramp::Automatic, 10, no_host),
        ("manual", Ramp::Manual, 10, HostStatus::NoCluster),
        ("unguarded", Ramp::Unguarded, 10, no_host),
        ("all users", Ramp::Automatic, 100, no_host),
    ] {
        let mut world = World::new(weight, ramp);
        // What testers met meanwhile does not count against it.
        (world.candidate, world.hosts, world.testers) = (DEAD, Some(status), 20.0);
        assert_eq!(world.most(60), 0.0, "{name}");
        world.hosts = None;
        world.restart();
        assert_eq!(world.most(90), 0.0, "{name}: no news is no host");
        world.hosts = Some(status);
        for command in [Command::Promote, Command::FollowPolicy] {
            world.command(command);
            assert!(world.is_refused, "{name}: {command:?}");
        }
        world.set_hosts(true, true);
        assert_eq!(world.run(1).share(), f64::from(weight), "{name}");
        assert_eq!(world.run(8).share(), f64::from(weight), "{name}");
        assert_eq!(world.release().moved_by, MovedBy::Policy, "{name}");
    }
}

#[test]
fn nothing_goes_forward_without_a_host() {
    type Prepare = fn(&mut World);
    let cases: [(&str, u8, Prepare, f64, f64); 5] = [
        (
            "the first weight",
            0,
            |it| it.change(Change::Weight(20)),
            0.0,
            20.0,
        ),
        (
            "a higher weight",
            10,
            |it| it.change(Change::Weight(20)),
            10.0,
            20.0,
        ),
        (
            "the next build",
            10,
            |it| it.change(Change::Build),
            0.0,
            10.0,
        ),
        (
            "a shadow",
            10,
            |it| {
                it.change(Change::Shadow(true));
                it.change(Change::Build);
            },
            0.0,
            20.0,
        ),
        (
            "a step",
            10,
            |it| {
                it.spec.rules.ramp = Ramp::Automatic;
                it.begin();
            },
            10.0,
            50.0,
        ),
    ];
    for (name, weight, prepare, without, with) in cases {
        let mut world = World::new(weight, Ramp::Manual);
        world.rate = 1000.0;
        world.run(5).hosts = Some(HostStatus::NoHealthyHost);
        prepare(&mut world);
        assert_eq!(world.most(120), without, "{name}");
        world.hosts = Some(HostStatus::Available);
        assert_eq!(world.most(9), with, "{name}");
    }
}

#[test]
fn share_given_before_anything_was_known_is_withdrawn() {
    type Prepare = fn(&mut World);
    let cases: [(&str, Prepare, PhaseName); 5] = [
        ("nothing was known", |_| {}, PhaseName::Stable),
        (
            "it had users",
            |it| it.run(5).hosts = None,
            PhaseName::FailedBack,
        ),
        (
            "it had a host",
            |it| {
                it.set_hosts(false, false);
                it.hosts = Some(HostStatus::Available);
                it.run(1);
            },
            PhaseName::FailedBack,
        ),
        (
            "a person gave the share",
            |it| it.command(Command::SetWeight(Share::whole_percent(50))),
            PhaseName::FailedBack,
        ),
        (
            "it may have writes",
            |it| {
                it.spec.rules.sync_log = true;
                it.begin();
            },
            PhaseName::Freezing,
        ),
    ];
    for (name, prepare, expected) in cases {
        let mut world = World::new(50, Ramp::Automatic);
        world.begin();
        assert_eq!(world.share(), 50.0, "{name}");
        prepare(&mut world);
        world.set_hosts(false, true);
        assert_eq!(world.run(2).release().phase.name(), expected, "{name}");
        assert_eq!(world.release().trips, [], "{name}");
    }
}

#[test]
fn early_fail_back_becomes_a_wait_for_a_host() {
    let mut world = World::new(90, Ramp::Automatic);
    world.set_hosts(false, false);
    assert_eq!(world.seconds_to_fail_back(5), Some(2));
    world.set_hosts(false, true);
    assert!(world.run(2).release().waits);
    world.set_hosts(true, true);
    assert_eq!(world.run(1).share(), 90.0);
}

#[test]
fn first_health_check_withdraws_no_share() {
    let mut world = World::new(50, Ramp::Manual);
    world.rate = 0.0;
    world.run(1).hosts = Some(HostStatus::NoHealthyHost);
    assert_eq!(world.run(1).share(), 50.0);
    world.hosts = Some(HostStatus::Available);
    assert_eq!(world.run(1).share(), 50.0);
}

#[test]
fn candidate_that_was_never_up_is_tried_again_soon() {
    for (name, ramp, has_verification) in [
        ("automatic", Ramp::Automatic, false),
        ("with a verification channel", Ramp::Automatic, true),
        ("manual", Ramp::Manual, false),
    ] {
        let mut world = World::new(50, ramp);
        world.spec.rules.has_verification = has_verification;
        world.set_hosts(false, false);
        let mut tries = Vec::new();
        for _ in 0..400 {
            if world.share_rises() {
                tries.push(world.second);
            }
        }
        let pauses: Vec<u64> = tries.windows(2).map(|it| it[1] - it[0]).collect();
        assert!(tries.len() == 5 && tries[0] <= 20, "{name}: {tries:?}");
        assert!(pauses.is_sorted_by(|a, b| a < b), "{name}: {tries:?}");
        assert_eq!(world.release().trips, [], "{name}");
        world.set_hosts(true, false);
        assert!(world.run(320).share() >= 50.0, "{name}");
        assert_eq!(world.release().reach.fail_backs, [], "{name}");
    }
}

impl World {
    /// Runs a second, and returns whether the candidate got users in it.
    fn share_rises(&mut self) -> bool {
        let before = self.run(0).share();
        self.run(1).share() > before
    }
}

#[test]
fn only_the_version_itself_is_locked_out() {
    for (name, ending, errors, blame) in [
        (
            "restarts",
            Some(Ending::Unreachable),
            0.03,
            Blame::Unreachable,
        ),
        (
            "all hosts",
            Some(Ending::Unreachable),
            1.0,
            Blame::Unreachable,
        ),
        ("errors", Some(Ending::ServerError), 0.03, Blame::Version),
        ("timeouts", Some(Ending::TimedOut), 1.0, Blame::Version),
        ("totals cannot tell", None, 1.0, Blame::Version),
    ] {
        let mut world = World::new(50, Ramp::Automatic);
        world.ending = ending;
        // The way back takes longer than the evidence of its cause is kept.
        world.spec.rules.fail_back.every = Millis::from_secs(40);
        world.run(60);
        for cooldown in [300, 600, 1200] {
            world.candidate = failing(errors);
            assert!(world.seconds_to_fail_back(200).is_some(), "{name}");
            assert_eq!(world.release().reach.blame, blame, "{name}");
            world.candidate = WELL;
            assert_eq!(world.most(cooldown - 1), 0.0, "{name}");
            world.run(100);
        }
        let is_locked = world.release().locked.is_some();
        assert_eq!(is_locked, blame == Blame::Version, "{name}");
        assert_eq!(world.share() == 0.0, is_locked, "{name}");
    }
}
