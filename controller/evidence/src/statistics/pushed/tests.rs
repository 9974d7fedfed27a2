use ombre_delivery::testing::reporting;
use ombre_release::duration::Moment;
use ombre_tests::statistics::Message;

use super::export::ExportRequest;
use super::*;

const COMPLETED: &str = "cluster.shop.upstream_rq_completed";
const INTERVAL: Millis = Millis::from_secs(1);

fn wanted() -> ScrapeRequest {
    ScrapeRequest {
        clusters: Arc::new(vec!["shop".to_owned()]),
        interval: INTERVAL,
        ..ScrapeRequest::default()
    }
}

/// Statistics whose times the test sets, in seconds.
struct Fixture {
    statistics: PushedStatistics,
    begun: Instant,
}

impl Fixture {
    fn new() -> Self {
        Self {
            statistics: PushedStatistics::default(),
            begun: Instant::now(),
        }
    }

    fn at(&self, seconds: f64) -> Instant {
        self.begun + Duration::from_secs_f64(seconds)
    }

    /// An Envoy pushes. It has had one request in each second of its run.
    fn push(&self, node: &str, at: f64, uptime: u64) -> Result<(), PushRefusal> {
        let message = Message::of(node, uptime).cluster("shop", uptime, 0);
        let clusters = wanted();
        let now = Moment::from_unix_millis((at * 1000.0) as u64);
        let pushed = message::read(&ExportRequest::of(&message.build()), &clusters, now).unwrap();
        self.statistics.keep(node, pushed, self.at(at))
    }

    fn take(&self, at: f64) -> Pushes {
        self.statistics.table.lock().take(INTERVAL, self.at(at))
    }

    /// The known requests of each Envoy, such as `a 2, b -`.
    fn requests(&self, at: f64) -> String {
        let pushes = self.take(at);
        let envoys = pushes.envoys.iter().map(|envoy| {
            let scrape = envoy.scrape.as_ref();
            let requests = scrape.map(|scrape| scrape.clusters["shop"].requests.to_string());
            format!("{} {}", envoy.name, requests.as_deref().unwrap_or("-"))
        });
        envoys.collect::<Vec<_>>().join(", ")
    }
}

#[test]
fn newest_statistics_stay_until_the_next_are_late() {
    let fixture = Fixture::new();
    assert_eq!(fixture.requests(0.0), "");
    for (at, uptime) in [(0.0, 1), (1.0, 2)] {
        fixture.push("a", at, uptime).unwrap();
        fixture.push("b", at, uptime).unwrap();
    }
    assert_eq!(fixture.requests(1.0), "a 2, b 2");
    fixture.push("b", 2.0, 3).unwrap();
    assert_eq!(fixture.requests(2.0), "a 2, b 3");
    assert_eq!(fixture.requests(2.6), "a -, b 3");
    assert_eq!(fixture.requests(62.5), "b -", "forgotten after a minute");
}

#[test]
fn restart_is_seen_also_after_a_short_life() {
    let fixture = Fixture::new();
    fixture.push("a", 0.0, 3).unwrap();
    let mut restarted = message::read(
        &ExportRequest::of(&Message::of("a", 9).cluster("shop", 8, 0).build()),
        &wanted(),
        Moment::default(),
    )
    .unwrap();
    restarted.started = restarted.started.map(|started| started + 1);
    let kept = fixture.statistics.keep("a", restarted, fixture.at(12.0));
    assert_eq!(kept, Ok(()));
    let pushes = fixture.take(12.0);
    assert_eq!(pushes.envoys[0].scrape.as_ref().unwrap().uptime, Some(0));
    assert_eq!(
        fixture.requests(13.6),
        "a -",
        "it is not known how often it pushes"
    );
}

#[test]
fn tick_waits_only_for_statistics_that_are_due() {
    let fixture = Fixture::new();
    fixture.push("a", 0.0, 1).unwrap();
    fixture.push("a", 1.0, 2).unwrap();
    let due = |at: f64| {
        let table = fixture.statistics.table.lock();
        let due = table.due(fixture.at(at), fixture.at(at + 0.4));
        due.map(|due| due.duration_since(fixture.begun).as_millis())
    };
    assert_eq!(due(1.8), None, "there is news");
    fixture.take(1.8);
    assert_eq!(due(1.5), None, "the next comes later");
    assert_eq!(due(1.8), Some(2200), "at most until the deadline");
    assert_eq!(due(1.95), Some(2250), "at most a quarter late");
    assert_eq!(due(2.3), None, "it does not come");
}

#[tokio::test]
async fn waiting_ends_with_the_statistics() {
    let statistics = Arc::new(PushedStatistics::default());
    let begun = Instant::now();
    let push = |statistics: &PushedStatistics, at: u64, arrived: Instant| {
        let message = Message::of("a", at).gauge("cluster.shop.membership_total", 1);
        let at = Moment::from_unix_millis(at);
        let pushed = message::read(&ExportRequest::of(&message.build()), &wanted(), at).unwrap();
        statistics.keep("a", pushed, arrived).unwrap();
    };
    let request = wanted();
    push(&statistics, 1, begun - Duration::from_secs(10));
    push(&statistics, 2, begun);
    statistics.read(&request, begun).await;
    let next = tokio::spawn({
        let statistics = Arc::clone(&statistics);
        async move {
            tokio::time::sleep(Duration::from_millis(20)).await;
            push(&statistics, 3, Instant::now());
        }
    });
    let deadline = begun + Duration::from_secs(20);
    let pushes = statistics.read(&request, deadline).await;
    next.await.unwrap();
    let scrape = pushes.envoys[0].scrape.as_ref().unwrap();
    assert_eq!(scrape.at, Moment::from_unix_millis(3));
    assert!(Instant::now() < deadline);
    assert_eq!(statistics.wanted().clusters, request.clusters);
}

#[test]
fn rare_statistics_and_shared_names_are_reported() {
    let fixture = Fixture::new();
    let problem = |at| fixture.take(at).problem.unwrap_or_default();
    for (at, uptime) in [(0.0, 1), (2.0, 3), (4.0, 5)] {
        fixture.push("a", at, uptime).unwrap();
        assert_eq!(problem(at), "");
    }
    fixture.push("a", 6.0, 7).unwrap();
    let rare = problem(6.0);
    assert!(rare.contains("`stats_flush_interval` to 1s"), "{rare}");
    let older = Message::of("a", 900).counter(COMPLETED, 5).build();
    let mut older =
        message::read(&ExportRequest::of(&older), &wanted(), Moment::default()).unwrap();
    older.started = older.started.map(|started| started - 1);
    let refused = fixture.statistics.keep("a", older, fixture.at(6.5));
    assert_eq!(refused, Err(PushRefusal::SameName));
    let shared = problem(7.0);
    let expected = "another Envoy pushes under this name";
    assert!(shared.contains(expected), "{shared}");
    fixture.push("a", 70.0, 71).unwrap();
    assert!(!problem(70.0).contains(expected), "it has gone");
}

#[test]
fn hosts_reach_the_leader_through_a_follower() {
    let (follower, leader) = (Fixture::new(), Fixture::new());
    follower.push("a", 0.0, 1).unwrap();
    let news = follower.statistics.news(follower.at(0.0));
    assert!(
        leader
            .statistics
            .take_over(&news, Moment::default(), leader.at(0.0))
    );
    let scrape = leader.take(0.0).envoys.remove(0).scrape.unwrap();
    assert_eq!(scrape.hosts, reporting(&["shop=1"]).envoys[&0]);
    assert!(scrape.routes.is_empty());
}

#[test]
fn number_of_envoys_is_bounded() {
    let fixture = Fixture::new();
    for number in 0..MOST_ENVOYS {
        fixture.push(&number.to_string(), 0.0, 1).unwrap();
    }
    assert_eq!(fixture.push("more", 0.0, 1), Err(PushRefusal::Full));
    fixture.push("7", 1.0, 2).unwrap();
}

#[test]
fn pushes_that_other_controllers_got_are_no_alarm() {
    let fixture = Fixture::new();
    // As a follower it gets every third message. As the leader it gets the others too, after one more gap.
    for second in [0_u32, 3, 6, 9, 12, 15, 16, 17, 20, 21] {
        fixture.push("a", second.into(), second.into()).unwrap();
        if second >= 12 {
            for look in [0.0, 0.25, 0.5] {
                let problem = fixture.take(f64::from(second) + look).problem;
                assert_eq!(problem, None, "{second}");
            }
        }
    }
}

#[test]
fn parts_of_a_flush_are_no_evidence() {
    let fixture = Fixture::new();
    let mut part = Message::of("a", 1).cluster("shop", 1, 0).build();
    part.resource_metrics[0].scope_metrics[0].metrics.remove(0);
    let part = message::read(&ExportRequest::of(&part), &wanted(), Moment::default()).unwrap();
    fixture.push("a", 0.0, 1).unwrap();
    fixture.statistics.keep("a", part, fixture.at(0.0)).unwrap();
    fixture.push("a", 1.0, 2).unwrap();
    assert_eq!(fixture.requests(1.0), "a -");
    let problem = fixture.take(1.0).problem.unwrap();
    assert!(problem.contains("max_data_points_per_request"), "{problem}");
    fixture.push("a", 20.0, 21).unwrap();
    assert_eq!(fixture.requests(20.0), "a 21", "the sink was corrected");
}

#[test]
fn forwarded_statistics_keep_their_format() {
    let (follower, leader) = (Fixture::new(), Fixture::new());
    let message = Message::of("a", 1).cluster("shop", 9, 0);
    let message = message.counter("cluster.shop.upstream_rq_rx_reset", 4);
    let message = ExportRequest::of(&message.build());
    let pushed = message::read(&message, &wanted(), Moment::default()).unwrap();
    let sent = pushed.scrape.clone();
    let refused = PushedScrape::refused(&MessageError::Split, Moment::default());
    for (node, pushed) in [("a", pushed), ("b", refused)] {
        follower
            .statistics
            .keep(node, pushed, follower.at(0.0))
            .unwrap();
    }
    let news = follower.statistics.news(follower.at(0.0));
    assert!(
        leader
            .statistics
            .take_over(&news, Moment::default(), leader.at(0.0))
    );
    assert_eq!(leader.requests(0.0), "a 9, b -");
    assert_eq!(leader.take(0.0).envoys[0].scrape.as_deref(), Some(&sent));

    // As release 2144a06 reads and writes it.
    type Totals = BTreeMap<String, ([u64; 3], [u64; 6], u64, Vec<((u64, u64), u64)>)>;
    type Counters = (Moment, Millis, Option<u64>, Option<u64>, Totals, Totals);
    type Earlier = (String, Counters, Option<u64>, Option<String>, Duration);
    let (mut earlier, _) = postcard::take_from_bytes::<Earlier>(&news).unwrap();
    assert_eq!(
        (earlier.1.4["shop"].0, earlier.4),
        ([9, 0, 0], Duration::ZERO)
    );
    earlier.1.5.clear();
    let news = postcard::to_vec(&earlier).unwrap();
    assert!(
        leader
            .statistics
            .take_over(&news, Moment::default(), leader.at(1.0))
    );
    let scrape = leader.take(1.0).envoys.remove(0).scrape.unwrap();
    assert_eq!(scrape.clusters["shop"].signs, None);
}
