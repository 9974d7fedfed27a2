//! Workloads: a candidate whose pods start and end with its share, beside a database that both builds use.

use ombre_release::fleet::{PodState, WayBack};
use ombre_release::samples::Sum;

use super::*;

const ERROR: Reply = reply(ServerError);
const RATE: f64 = 20.0;

/// The fractions of their requests that the candidate and the stable pods fail.
type Failures = fn(&Workload) -> [f64; 2];

struct Workload {
    run: Run,
    replicas: usize,
    /// The seconds that a pod takes to start, and to end.
    delay: u64,
    /// When each pod of the candidate was created.
    created: Vec<u64>,
    /// Until when removed pods still run.
    terminating_until: u64,
    fewest_pods: usize,
    lost: u64,
}

impl Workload {
    fn new(seed: u64, replicas: usize) -> Self {
        let mut site = Site::new(seed, |spec, terms| {
            spec.rules.is_scaled = true;
            terms.stable_at_deployment = Some(Sum {
                requests: 600,
                timed: 600,
                ..Sum::default()
            });
        });
        site.capacity = Some(Share::FULL);
        Self {
            run: Run::of(seed, site),
            replicas,
            delay: [2, 5, 25][seed as usize % 3],
            created: vec![0],
            terminating_until: 0,
            fewest_pods: 1,
            lost: 0,
        }
    }

    const fn second(&self) -> u64 {
        self.run.site.second
    }

    fn ready(&self) -> usize {
        let is_ready = |at: &&u64| **at == 0 || self.second() >= **at + self.delay;
        self.created.iter().filter(is_ready).count()
    }

    fn has_processes(&self) -> bool {
        self.ready() > 0 || self.second() < self.terminating_until
    }

    /// Does what the operator does.
    fn scale(&mut self) {
        let member = self.run.site.member();
        let size = |share: Share| (share.fraction() * self.replicas as f64).ceil() as usize;
        let trial = member.release.pods_on_trial();
        let upcoming = size(member.release.upcoming_share(&member.spec.rules));
        let wanted = trial.map_or(upcoming.max(self.created.len()), size);
        if wanted < self.created.len() {
            self.terminating_until = self.second() + self.delay;
        }
        self.created.resize(wanted, self.second());
        self.fewest_pods = self.fewest_pods.min(wanted);
        self.run.site.capacity = Share::ratio(self.ready(), self.replicas);
        if self.run.site.pods != Some(PodState::Replaced) {
            let is_lowered = trial.is_some() && self.second() >= self.terminating_until;
            self.run.site.pods = is_lowered.then_some(PodState::Lowered);
        }
    }

    fn tick(&mut self, failures: Failures) {
        self.scale();
        let share = self.run.site.member().release.decision().share;
        assert!(share <= self.run.site.capacity.expect("a capacity") || self.second() == 0);
        let fractions = failures(self);
        for _ in 0..self.run.random.arrivals(RATE) {
            let Run { site, random, .. } = &mut self.run;
            let (user, luck) = (random.next() % 5000, random.fraction());
            let replies = fractions.map(|it| if luck < it { ERROR } else { OK });
            let side = site.serve(Some(user), PAGES[user as usize % PAGES.len()], replies);
            self.lost += u64::from(luck < fractions[side]);
        }
        self.run.site.tick();
    }

    fn release(&mut self, failures: Failures) -> Verdict {
        while self.second() < 1200 && self.run.site.verdict() == Running {
            self.tick(failures);
        }
        self.run.site.verdict()
    }

    fn lost_seconds(&self) -> u64 {
        self.lost / RATE as u64
    }

    fn way_after_tick(&mut self, failures: Failures) -> Option<WayBack> {
        self.tick(failures);
        let site = &self.run.site;
        site.fleet.way_home(SERVICE, site.circumstances().now)
    }

    /// Ticks until the way home is this one, for at most so many seconds.
    fn finds_way(&mut self, expected: WayBack, seconds: u64, failures: Failures) -> bool {
        (0..seconds).any(|_| self.way_after_tick(failures) == Some(expected))
    }
}

/// The first pod takes all connections.
fn greedy(workload: &Workload) -> [f64; 2] {
    let starved = 1.0 - 1.0 / workload.ready().max(1) as f64;
    [starved, f64::from(workload.has_processes())]
}

#[test]
fn pods_that_starve_each_other_are_rolled_back() {
    for replicas in [2, 4, 10] {
        for seed in seeds(0..6) {
            let mut workload = Workload::new(seed, replicas);
            let verdict = workload.release(greedy);
            // No decision shortens the time in which pods start and end.
            let lost = workload.lost_seconds().saturating_sub(2 * workload.delay);
            println!("{replicas} replicas, seed {seed}: {verdict:?}, {lost} s");
            assert_eq!(verdict, RolledBack, "{replicas} replicas, seed {seed}");
            assert!(lost <= 55, "{replicas} replicas, seed {seed}: {lost} s");
        }
    }
}

#[test]
fn only_pods_that_work_keep_running() {
    let new_password: Failures = |it| [0.0, f64::from(it.second() > 20)];
    for (replicas, failures) in [(1, greedy as Failures), (4, new_password)] {
        for seed in seeds(0..3) {
            let mut workload = Workload::new(seed, replicas);
            assert_eq!(workload.release(failures), Running, "seed {seed}");
            assert!(workload.run.site.member().release.record.is_home_held);
            assert_eq!(workload.fewest_pods, 1, "seed {seed}");
        }
    }
}

#[test]
fn database_that_fails_by_itself_rolls_no_build_back() {
    let outages: [Failures; 5] = [
        |it| [f64::from(it.second() < 22); 2],
        |it| [f64::from((10..40).contains(&it.second())); 2],
        |it| [f64::from((30..200).contains(&it.second())); 2],
        |it| [0.4 * f64::from((100..160).contains(&it.second())); 2],
        |it| [f64::from(it.second() < 200 && it.second() % 60 > 35); 2],
    ];
    for (number, outage) in outages.into_iter().enumerate() {
        for seed in seeds(0..6) {
            let mut workload = Workload::new(seed, 4);
            if seed % 2 == 0 {
                workload.run.site.terms.within = Some(Millis::from_secs(60));
                workload.run.site.start();
            }
            let verdict = workload.release(outage);
            assert_eq!(verdict, Promoted, "outage {number}, seed {seed}");
        }
    }
}

#[test]
fn users_return_only_to_pods_that_serve() {
    let healthy: Failures = |_| [0.0; 2];
    let faults: [Failures; 2] = [|_| [0.0, 1.0], |_| [0.0, 0.25]];
    for (seed, fault) in seeds(0..6).zip(faults.into_iter().cycle()) {
        let mut workload = Workload::new(seed, 4);
        assert_eq!(workload.release(healthy), Promoted);
        assert!(!workload.finds_way(WayBack::Safe, 200, healthy));

        workload.run.site.pods = Some(PodState::Replaced);
        assert!(workload.finds_way(WayBack::Worse, 40, fault), "seed {seed}");
        assert!(
            !workload.finds_way(WayBack::Safe, 600, fault),
            "seed {seed}"
        );
        assert!(workload.lost_seconds() <= 6, "{}", workload.lost_seconds());
        let release = &workload.run.site.member().release;
        assert!(release.is_complete() || release.is_checking_way_back());
        assert!(
            workload.finds_way(WayBack::Safe, 360, healthy),
            "seed {seed}"
        );
    }
}

#[test]
fn faults_of_the_old_pods_are_not_held_against_the_new_ones() {
    let faults: [Failures; 2] = [|_| [0.0, 1.0], |_| [0.0, 0.25]];
    for (seed, fault) in seeds(0..6).zip(faults.into_iter().cycle()) {
        let mut workload = Workload::new(seed, 4);
        let site = &mut workload.run.site;
        let before = site.terms.stable_at_deployment.as_mut().expect("requests");
        before.errors = [600, 150][seed as usize % 2];
        site.terms.watch = Millis::from_secs(1);
        site.start();
        assert_eq!(workload.release(fault), Promoted, "seed {seed}");

        workload.run.site.pods = Some(PodState::Replaced);
        let mut ways = (0..40).filter_map(|_| workload.way_after_tick(|_| [0.0; 2]));
        let decided = ways.find(|it| *it != WayBack::Unknown);
        assert_eq!(decided, Some(WayBack::Safe), "seed {seed}");
    }
}
