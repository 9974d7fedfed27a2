//! From Envoy's counters, as Envoy 1.40 raises them, to the sample of a tick.

use std::sync::Arc;

use ombre_release::duration::Millis;
use ombre_release::samples::Bin;

use super::*;
use crate::statistics::envoy_stats::{Origin, StatsReader};
use crate::statistics::scrape::ScrapeRequest;

/// The statistics that one request raises, each without `upstream_`. `time` is a latency.
type Request = &'static str;

const GOOD: Request = "rq_total rq_completed rq_2xx time";
const FAILED: Request = "rq_total rq_completed rq_5xx time";
const REFUSED: Request = "rq_completed rq_5xx";
const CUT: Request =
    "rq_total rq_completed rq_2xx cx_destroy_remote_with_active_rq cx_protocol_error";
const STALLED: Request = "rq_total rq_completed rq_2xx rq_timeout cx_destroy_local_with_active_rq";
const TIMED_OUT: Request =
    "rq_total rq_completed rq_5xx rq_timeout cx_destroy_local_with_active_rq";
const RESET: Request = "rq_total rq_completed rq_2xx rq_rx_reset";
const LEFT: Request = "rq_total rq_completed rq_2xx cx_destroy_local_with_active_rq";
const SOCKET: Request = "rq_total rq_completed rq_1xx rq_101 cx_destroy_remote_with_active_rq";
const HINTED: Request = "rq_total rq_completed rq_1xx rq_completed rq_5xx time";
const CALL: Request = "rq_total rq_completed rq_2xx time grpc.shop.grpc.Cart.Add.13";

/// An Envoy with the clusters `v1` and `v2`, and the controller's counters of both.
struct World {
    origin: Origin,
    settings: Settings,
    /// The statistics whose names end like this are missing.
    excluded: Vec<&'static str>,
    /// The bucket of all latencies.
    bin: Bin,
    counters: BTreeMap<String, u64>,
    second: u64,
    stable: CounterDeltas,
    candidate: CounterDeltas,
}

impl World {
    fn new(origin: Origin) -> Self {
        let idle = ["v1", "v2"].map(|it| (format!("cluster.{it}.membership_total"), 1));
        Self {
            origin,
            settings: Settings::all_triggers(),
            excluded: match origin {
                Origin::PushedInPart => vec!["1xx", "2xx", "_rq", "reset", "timeout", "error"],
                Origin::Pushed | Origin::Scraped => Vec::new(),
            },
            bin: Bin {
                lower: 1000,
                width: 4000,
            },
            counters: idle.into(),
            second: 0,
            stable: CounterDeltas::default(),
            candidate: CounterDeltas::default(),
        }
    }

    fn serve(&mut self, cluster: &str, requests: &[(u64, Request)]) {
        for (count, request) in requests {
            for statistic in request.split(' ') {
                let name = match statistic {
                    "time" => format!("cluster.{cluster}.upstream_rq_time"),
                    call if call.starts_with("grpc") => format!("cluster.{cluster}.{call}"),
                    other => format!("cluster.{cluster}.upstream_{other}"),
                };
                *self.counters.entry(name).or_default() += count;
            }
        }
    }

    fn scrape(&self) -> Scrape {
        let mut reader = StatsReader::new(&ScrapeRequest {
            clusters: Arc::new(vec!["v1".to_owned(), "v2".to_owned()]),
            ..ScrapeRequest::default()
        });
        reader.origin = self.origin;
        for (name, &count) in &self.counters {
            if self.excluded.iter().any(|end| name.ends_with(end)) {
                continue;
            }
            let latencies = || Some([(self.bin, count)].into_iter().collect());
            match name.ends_with("_time") {
                true => reader.latencies(name, latencies).unwrap(),
                false => reader.counter(name, Some(count)).unwrap(),
            }
        }
        let at = Moment::from_unix_millis(self.second * 1000);
        reader.finish(at).unwrap()
    }

    /// The candidate's sample after a second with these requests.
    fn tick(&mut self, stable: &[(u64, Request)], candidate: &[(u64, Request)]) -> Sample {
        self.serve("v1", stable);
        self.serve("v2", candidate);
        self.second += 1;
        let scrapes = [(TargetId(1), Reading::Read(Arc::new(self.scrape())))].into();
        self.stable.tick("v1", &scrapes, &self.settings, None);
        let other = Some(&self.stable);
        self.candidate.tick("v2", &scrapes, &self.settings, other)
    }

    /// The same after five such seconds, with the doubt that they leave.
    fn steady(
        &mut self,
        stable: &[(u64, Request)],
        candidate: &[(u64, Request)],
    ) -> (String, Option<Doubt>) {
        let samples = [(); 5].map(|()| self.tick(stable, candidate));
        (shown(&samples[4]), self.candidate.doubt(&self.settings))
    }
}

/// `<errors> of <requests>`, and how many prove nothing.
fn shown(sample: &Sample) -> String {
    match sample {
        Sample::Counted(it) if it.absent == 0 => format!("{} of {}", it.errors, it.requests),
        Sample::Counted(it) => format!("{} of {}, {} unknown", it.errors, it.requests, it.absent),
        Sample::Idle => "idle".to_owned(),
        Sample::Unknown(_) => "unknown".to_owned(),
    }
}

#[test]
fn each_failure_counts_once_whatever_failed_before() {
    for origin in [Origin::Scraped, Origin::Pushed] {
        for (case, requests, expected) in [
            ("cut off", &[(70, GOOD), (30, CUT)][..], "30 of 100"),
            ("all cut off", &[(100, CUT)], "100 of 100"),
            ("stalled", &[(70, GOOD), (30, STALLED)], "30 of 100"),
            ("reset", &[(70, GOOD), (30, RESET)], "30 of 100"),
            ("no head", &[(70, GOOD), (30, TIMED_OUT)], "30 of 100"),
            ("a method fails", &[(70, GOOD), (30, CALL)], "30 of 100"),
            ("103 first", &[(100, HINTED)], "100 of 100"),
            ("cut beside sockets", &[(1, SOCKET), (99, CUT)], "99 of 100"),
        ] {
            let mut world = World::new(origin);
            world.serve("v2", &[(5000, REFUSED)]);
            let found = world.steady(&[(100, GOOD)], requests);
            assert_eq!(found, (expected.to_owned(), None), "{case}, {origin:?}");
        }
    }
}

#[test]
fn hints_hardly_dilute_errors_behind_an_earlier_filter() {
    let good = "rq_total rq_completed rq_1xx rq_completed rq_2xx time";
    let found = World::new(Origin::PushedInPart).steady(&[], &[(992, good), (8, HINTED)]);
    assert_eq!(found, ("8 of 1008".to_owned(), None));
}

#[test]
fn answer_that_breaks_late_fails_in_that_tick_only() {
    let mut world = World::new(Origin::Pushed);
    world.tick(&[], &[(50, "rq_total rq_active rq_completed rq_2xx")]);
    assert_eq!(shown(&world.tick(&[], &[(50, "rq_timeout")])), "50 of 50");
    assert_eq!(shown(&world.tick(&[], &[(20, GOOD)])), "0 of 20");
}

#[test]
fn early_endings_hold_only_a_candidate_that_has_more() {
    let held = ("0 of 100, 30 unknown", Some(Doubt::Unfinished));
    let well = ("0 of 100", None);
    for (case, origin, usual, ending, expected) in [
        ("earlier filter", Origin::PushedInPart, 0, CUT, held),
        ("earlier filter", Origin::PushedInPart, 0, STALLED, held),
        ("clients leave v2", Origin::Scraped, 2, LEFT, held),
        ("clients leave v2", Origin::Pushed, 2, LEFT, held),
        ("clients leave both", Origin::Scraped, 28, LEFT, well),
        ("clients leave both", Origin::PushedInPart, 28, LEFT, well),
        ("both close sockets", Origin::Scraped, 30, SOCKET, well),
        ("both close sockets", Origin::Pushed, 30, SOCKET, well),
    ] {
        let stable = [(100 - usual, GOOD), (usual, ending)];
        let (sample, doubt) = World::new(origin).steady(&stable, &[(70, GOOD), (30, ending)]);
        assert_eq!((sample.as_str(), doubt), expected, "{case}, {origin:?}");
    }
}

#[test]
fn excluded_counters_never_look_healthy() {
    let uncounted = &["xx", "completed", "time"][..];
    let unclassified = Some(Doubt::Unclassified);
    for (origin, excluded, expected, doubt, problem) in [
        (Origin::Pushed, &["xx"][..], "unknown", None, "_rq_2xx"),
        (Origin::Scraped, &["xx"], "unknown", None, "_rq_2xx"),
        (
            Origin::Pushed,
            &["5xx"],
            "0 of 100, 30 unknown",
            unclassified,
            "",
        ),
        (Origin::PushedInPart, &[], "30 of 100", None, ""),
        (
            Origin::Scraped,
            &["completed", "5xx"],
            "unknown",
            None,
            "dynamic_stats",
        ),
        (Origin::Scraped, uncounted, "unknown", None, "dynamic_stats"),
        (
            Origin::PushedInPart,
            uncounted,
            "unknown",
            None,
            "dynamic_stats",
        ),
    ] {
        let mut world = World::new(origin);
        world.excluded.extend(excluded);
        let found = world.steady(&[(100, GOOD)], &[(70, GOOD), (30, FAILED)]);
        let case = format!("{excluded:?}, {origin:?}");
        assert_eq!(found, (expected.to_owned(), doubt), "{case}");
        let named = world.scrape().flawed().unwrap_or_default();
        assert!(named.contains(problem), "{case}: {named}");
        assert_eq!(named.is_empty(), problem.is_empty(), "{case}: {named}");
    }
}

#[test]
fn candidate_that_hangs_from_the_start_still_fails() {
    for origin in [Origin::Scraped, Origin::Pushed, Origin::PushedInPart] {
        let hung = [(50, "rq_total cx_destroy_local_with_active_rq")];
        let (sample, _) = World::new(origin).steady(&[], &hung);
        assert_eq!(sample, "50 of 50", "{origin:?}");
    }
}

#[test]
fn counter_that_was_missing_brings_no_old_errors() {
    for (missing, ticks) in [("5xx", 0..1), ("5xx", 3..4), ("5xx", 3..30), ("_rq", 3..4)] {
        let mut world = World::new(Origin::Scraped);
        world.serve("v2", &[(1467, FAILED), (900, CUT)]);
        let samples = (0..35).map(|tick| {
            world.excluded = Vec::from_iter(ticks.contains(&tick).then_some(missing));
            shown(&world.tick(&[], &[(62, GOOD)]))
        });
        let samples: Vec<String> = samples.collect();
        let is_well = |it: &String| it == "unknown" || it.starts_with("0 of");
        assert!(samples.iter().all(is_well), "{ticks:?}: {samples:?}");
        assert_eq!(samples[34], "0 of 62", "{missing} in {ticks:?}");
    }
}

#[test]
fn latencies_around_the_limit_prove_nothing() {
    let bucket = |lower, upper: Option<u64>| {
        let (lower, upper) = (Millis::new(lower), upper.map(Millis::new));
        Some(Doubt::Straddling(Bucket { lower, upper }))
    };
    for (limit, (lower, width), expected) in [
        (6000, (3200, 6800), bucket(3200, Some(10_000))),
        (40_000, (30_000, 0), bucket(30_000, None)),
        (10_000, (3200, 6800), None),
        (3200, (3200, 6800), None),
        (800, (0, 0), None),
    ] {
        let mut world = World::new(Origin::Pushed);
        world.settings.limits.latency = Millis::new(limit);
        (world.bin.lower, world.bin.width) = (lower * 1000, width * 1000);
        let (sample, doubt) = world.steady(&[], &[(90, GOOD), (10, REFUSED)]);
        let unknown = expected.map_or("", |_| ", 90 unknown");
        assert_eq!(sample, format!("10 of 100{unknown}"), "{limit}");
        assert_eq!(doubt, expected, "{limit}");
        for _ in 0..600 {
            world.tick(&[], &[]);
        }
        assert_eq!(world.candidate.doubt(&world.settings), None, "it fades");
    }
}

#[test]
fn envoy_with_unusable_counters_holds_the_step() {
    let (mut sound, mut flawed) = (World::new(Origin::Pushed), World::new(Origin::Pushed));
    flawed.excluded.push("xx");
    let mut deltas = CounterDeltas::default();
    let samples = [1, 2].map(|second| {
        let readings = [&mut sound, &mut flawed].map(|world| {
            world.serve("v2", &[(1000, GOOD)]);
            world.second = second;
            Reading::Read(Arc::new(world.scrape()))
        });
        let scrapes = (1..).map(TargetId).zip(readings).collect();
        deltas.tick("v2", &scrapes, &sound.settings, None)
    });
    assert_eq!(shown(&samples[1]), "0 of 1000, 1000 unknown");
}

#[test]
fn names_are_sanitized_as_envoy_does() {
    for (cluster, expected) in [
        ("dns://shop-v2", "dns_shop-v2"),
        ("unix:/run/a", "unix_run/a"),
        ("dns:///shop:80", "dns_/shop_80"),
        ("shop.example.", "shop.example"),
    ] {
        assert_eq!(stat_name(cluster), expected);
    }
}
