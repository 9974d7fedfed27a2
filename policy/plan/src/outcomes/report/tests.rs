use proptest::prelude::*;

use super::*;
use crate::outcomes::{
    Ending, Fingerprint, FlowName, Latency, Outcome, SampledRequest, Signal, Tally, TallyKind,
};

const V2: (&str, &str, u32) = ("shop", "v2", 7);

fn outcome(route: &str, unit: u64, ending: Ending, micros: u64) -> Outcome<'_> {
    Outcome {
        route,
        decided: true,
        unit: Some(Fingerprint::new(unit << 40)),
        ending,
        latency: ending.is_success().then(|| Latency::new(micros, 800_000)),
    }
}

fn sent(batch: Batch) -> Vec<u8> {
    let head = ReportHead::default();
    Report { head, batch }.encode()
}

fn count(batch: &Batch, is_counted: impl Fn(&Outcome<'_>) -> bool) -> u64 {
    let outcomes = batch
        .service("shop")
        .flat_map(|(.., tally)| tally.outcomes());
    let counted = outcomes.filter(|(outcome, _)| is_counted(outcome));
    counted.map(|(_, count)| count).sum()
}

#[test]
fn heavy_users_keep_their_name_among_many() {
    let mut batch = Batch::default();
    for user in 100..50_100 {
        let ending = [Ending::Ok, Ending::ServerError][usize::from(user % 100 == 0)];
        batch.add(V2, &outcome("all", user, ending, 5_000));
        if user % 1000 == 0 {
            batch.add(V2, &outcome("all", 1, Ending::NotFound, 0));
            (0..3).for_each(|_| batch.add(V2, &outcome("all", 2, Ending::Ok, 5_000)));
        }
    }
    batch.add(V2, &outcome("all", 3, Ending::Ok, 900_000));
    let bytes = sent(batch);
    assert!(bytes.len() < 200, "{} bytes", bytes.len());
    let read = Report::decode(&bytes).unwrap().batch;
    let of = |unit| count(&read, |it| it.unit.map(Fingerprint::get) == Some(unit));
    assert_eq!([1, 2, 3].map(of), [50, 150, 1]);
    assert_eq!(count(&read, |_| true), 50_201);
}

#[test]
fn traffic_keeps_every_request_and_a_bounded_sample() {
    let mut batch = Batch::default();
    batch.add(V2, &outcome("all", 1, Ending::Ok, 5_000));
    let (traffic, versions) = (batch.traffic_mut(), (0..64).map(|it| format!("v{it}")));
    for version in versions {
        let name = FlowName::new("shop", &version, 0).moved_from("old");
        traffic.count(name, 70_000);
        for client in 0..7000 {
            let ending = [Ending::Ok, Ending::ServerError][usize::from(client % 7 == 0)];
            let (client, latency) = (Fingerprint::new(client << 50), Latency::new(5_000, 800_000));
            traffic.sample(name, SampledRequest::new(client, ending, latency));
        }
    }
    let bytes = sent(batch);
    assert!(
        bytes.len() <= LARGEST_TRAFFIC + 100,
        "{} bytes",
        bytes.len()
    );
    let read = Report::decode(&bytes).unwrap().batch;
    assert_eq!(count(&read, |_| true), 1);
    assert_eq!(read.traffic().unwrap().of("shop").count(), 64);
    for flow in read.traffic().unwrap().of("shop") {
        let failed = flow
            .samples
            .iter()
            .filter(|it| it.ending != Ending::Ok)
            .count();
        assert_eq!(
            (flow.requests, flow.moved_from.as_deref()),
            (70_000, Some("old"))
        );
        assert_eq!(100 * failed / flow.samples.len(), 14);
    }
    assert!(matches!(
        Report::decode(&bytes[..500]),
        Err(ReportError::Damaged(_))
    ));
}

#[test]
fn too_much_variety_loses_details_and_no_request() {
    let mut batch = Batch::default();
    let routes: Vec<String> = (0..300).map(|number| format!("route-{number}")).collect();
    for (route, power) in routes.iter().flat_map(|it| (0..30).map(move |n| (it, n))) {
        batch.add(V2, &outcome(route, 1, Ending::Ok, 1 << power));
    }
    let read = Report::decode(&sent(batch)).unwrap().batch;
    assert_eq!(count(&read, |it| it.route.is_empty()), 9000);
}

#[test]
fn bad_reports_are_refused_with_the_cause() {
    let of = |service: &str| {
        let mut batch = Batch::default();
        batch.add((service, "v2", 0), &outcome("all", 1, Ending::Ok, 1));
        sent(batch)
    };
    let good = of("shop");
    let many = (0..=MOST_VERSIONS).flat_map(|number| of(&format!("{number:05}")).split_off(9));
    let damaged = ReportError::Damaged;
    for (name, bytes, error) in [
        ("empty", vec![], ReportError::Magic),
        ("json", b"{\"after\":0}".to_vec(), ReportError::Magic),
        ("later", b"OMBO\x06".to_vec(), ReportError::Format(6)),
        ("no head", good[..6].to_vec(), damaged(5)),
        ("cut off", good[..good.len() - 1].to_vec(), damaged(9)),
        ("twice", [&good, &good[9..]].concat(), damaged(good.len())),
        ("escape", of("\x1b[2J"), damaged(9)),
        ("long", vec![0; Report::LARGEST + 1], ReportError::TooLarge),
        (
            "many",
            good[..9].iter().copied().chain(many).collect(),
            ReportError::TooLarge,
        ),
    ] {
        assert_eq!(Report::decode(&bytes), Err(error), "{name}");
    }
}

#[test]
fn format_is_that_of_released_filters() {
    let mut batch = Batch::default();
    batch.add(V2, &outcome("all", 1, Ending::Broken, 0));
    let expected = b"OMBO\x01\0\0\0\0\x04shop\x02v2\x07\x01\x03all\x01\x80\x94\x84\x88\x10\x01";
    assert_eq!(sent(batch), expected);
}

#[test]
fn kinds_and_signals_are_names_in_their_order() {
    let mut batch = Batch::default();
    let kinds = [
        TallyKind::Requests,
        TallyKind::Sample,
        TallyKind::Statuses,
        TallyKind::Diverted,
        TallyKind::Elsewhere,
    ];
    for (kind, build) in kinds.into_iter().flat_map(|kind| [(kind, 7), (kind, 3)]) {
        batch.add_as(
            kind,
            ("shop", "v2", build),
            &outcome("all", 1, Ending::Broken, 0),
        );
    }
    batch.signal("shop", Signal::Ready(5));
    batch.signal("shop", Signal::ProbeStatus(5, 503));
    batch.signal("shop", Signal::Pinned);
    let bytes = sent(batch.clone());
    assert_eq!(Report::decode(&bytes).unwrap().batch, batch);

    let mut rest = &bytes[9..];
    let mut names = Vec::new();
    while let Ok(((_, name, number, _), after)) =
        postcard::take_from_bytes::<(&str, &str, u32, Tally)>(rest)
    {
        names.push(format!("{name}/{number}"));
        rest = after;
    }
    let suffixes = ["", " client errors", " diverted", " elsewhere", " sampled"];
    let tallies = suffixes.map(|it| format!("v2{it}/3,v2{it}/7")).join(",");
    assert_eq!(
        names.join(","),
        format!(" pinned/0, ready/5, status 503/5,{tallies}")
    );
}

/// Workers, each with its requests as route, unit, ending and latency.
fn workers() -> impl Strategy<Value = Vec<Vec<(u8, u64, Ending, u64)>>> {
    let ending = prop::sample::select(Ending::ALL.to_vec());
    let request = (0..4_u8, 1..40_u64, ending, 0..2_000_000_u64);
    prop::collection::vec(prop::collection::vec(request, 0..200), 1..4)
}

fn report_of(workers: &[Vec<(u8, u64, Ending, u64)>]) -> Vec<u8> {
    let mut outbox = Vec::new();
    for requests in workers {
        let mut batch = Batch::default();
        for &(route, unit, ending, micros) in requests {
            let route = route.to_string();
            batch.add(V2, &outcome(&route, unit, ending, micros));
        }
        batch.encode_into(&mut outbox);
    }
    let mut sum = Batch::default();
    sum.merge_encoded(&outbox);
    sent(sum)
}

proptest! {
    #[test]
    fn every_request_arrives_with_route_and_ending(workers in workers()) {
        let read = Report::decode(&report_of(&workers)).unwrap().batch;
        for (route, ending) in (0..4).flat_map(|it| Ending::ALL.map(|ending| (it, ending))) {
            let sent = workers.iter().flatten().filter(|it| (it.0, it.2) == (route, ending));
            let arrived = count(&read, |it| it.route == route.to_string() && it.ending == ending);
            prop_assert_eq!(arrived, sent.count() as u64);
        }
    }

    #[test]
    fn damaged_report_is_refused_or_can_be_merged(workers in workers(), at: usize, byte: u8) {
        let mut bytes = report_of(&workers);
        let at = at % bytes.len();
        bytes[at] = byte;
        if let Ok(report) = Report::decode(&bytes) {
            let mut sum = report.batch.clone();
            sum.merge(&report.batch);
            prop_assert_eq!(count(&sum, |_| true), 2 * count(&report.batch, |_| true));
        }
    }
}
