//! Builds that are slower: for good, while they warm up, or together with the stable build.

use super::*;

impl Run {
    /// One second at 20 requests/s with these latencies. Returns the number of the candidate's requests.
    fn timed(&mut self, millis: [u64; 2]) -> u64 {
        let requests = (0..self.random.arrivals(20.0)).filter(|_| {
            let user = self.random.next() % self.users;
            let page = PAGES[self.random.next() as usize % PAGES.len()];
            let replies = millis.map(|mean| Reply {
                millis: mean * (75 + self.random.next() % 50) / 100,
                ..OK
            });
            self.site.serve(Some(user), page, replies) == 0
        });
        requests.count() as u64
    }
}

#[test]
fn large_slowdown_ends_the_release_early() {
    let slowed = Vec::from_iter(seeds(0..10).map(|seed| {
        let (mut run, mut slowed) = (Run::new(seed), 0);
        run.expect(Inconclusive, 400, |run| slowed += run.timed([600, 30]));
        assert_eq!(run.site.share(), 0.0);

        let mut rerun = Run::new(seed);
        rerun
            .site
            .declare(&run.site.member().release.record.changes);
        rerun.expect(Promoted, 400, |run| _ = run.timed([600, 30]));
        slowed
    }));
    median(slowed.iter().copied());
    assert!(slowed.iter().all(|it| *it <= 150));
}

#[test]
fn fivefold_slowdown_is_withdrawn_within_80_seconds() {
    for seed in seeds(0..10) {
        let mut run = Run::new(seed);
        run.expect(Inconclusive, 80, |run| _ = run.timed([150, 30]));
        assert_eq!(run.site.share(), 0.0);
    }
}

#[test]
fn accepted_slowdown_is_promoted() {
    for seed in seeds(0..3) {
        let mut run = Run::new(seed);
        run.expect(Running, 55, |run| _ = run.timed([600, 30]));
        run.command(Command::Accept);
        run.expect(Promoted, 600, |run| _ = run.timed([600, 30]));
    }
}

#[test]
fn build_that_starts_cold_is_promoted() {
    let curves: [fn(u64) -> u64; 6] = [
        |second| if second < 60 { 150 } else { 30 },
        |second| 30 + 180_u64.saturating_sub(second),
        |second| if second < 60 { 600 } else { 30 },
        |second| if second < 60 { 200 } else { 30 },
        |second| 30 + 60_u64.saturating_sub(second) * 25,
        |second| 30 + 120_u64.saturating_sub(second) * 5,
    ];
    for (number, curve) in curves.into_iter().enumerate() {
        for seed in seeds(0..3) {
            println!("curve {number}, seed {seed}");
            Run::new(seed).expect(Promoted, 600, |run| {
                _ = run.timed([curve(run.site.second), 30])
            });
        }
    }
}

#[test]
fn slowdown_of_both_builds_is_tested_and_promoted() {
    for (from, seed) in [20, 80, 130, 200, 282]
        .into_iter()
        .flat_map(|it| seeds(0..2).map(move |seed| (it, seed)))
    {
        println!("from {from} s, seed {seed}");
        Run::new(seed).expect(Promoted, 700, |run| {
            run.timed([if run.site.second < from { 100 } else { 400 }; 2]);
        });
    }
}

#[test]
fn candidate_that_slows_both_builds_is_rolled_back() {
    for seed in seeds(0..3) {
        Run::new(seed).expect(RolledBack, 700, |run| {
            run.timed([if run.site.share() < 50.0 { 100 } else { 400 }; 2]);
        });
    }
}
