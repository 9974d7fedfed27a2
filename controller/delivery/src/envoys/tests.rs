use std::sync::LazyLock;
use std::time::Duration;

use ombre_xds::message::Flavor;
use ombre_xds::registry::NodeEntry;
use ombre_xds::registry::{StageName, StreamStatus};
use ombre_xds::session::TypeStatus;
use ombre_xds::snapshot::{self, Type};

use super::*;
use crate::policies::published::PublishedDocument;

/// This many seconds after the first test began.
fn at(seconds: u64) -> Instant {
    static BEGUN: LazyLock<Instant> = LazyLock::new(Instant::now);
    *BEGUN + Duration::from_secs(seconds)
}

/// An Envoy that is served over xDS: when a stream carried the filter last, and the types of its streams.
fn entry(filter_seen: Option<u64>, types: &[Type], last_seen: u64) -> NodeEntry {
    let applied = filter_seen.map(|_| snapshot::Revisions {
        policy: Revision::new(1),
        decisions: Revision::new(100),
    });
    let stream = |kind: &Type| StreamStatus {
        number: 0,
        flavor: Flavor::Sotw,
        opened: at(0),
        stage: StageName::Settled,
        stage_since: at(0),
        types: [(*kind, (TypeStatus::default(), None))].into(),
        applied,
    };
    NodeEntry {
        node: ombre_xds::node::Node::new("e1", "edge", []).unwrap(),
        streams: types.iter().map(stream).collect(),
        applied,
        applied_since: at(0),
        has_run_filter: applied.is_some(),
        first_seen: at(0),
        last_seen: at(last_seen),
        filter_seen: filter_seen.map(at),
        left: false,
    }
}

/// The same Envoy, as its polls describe it.
fn polling(last_seen: u64) -> Envoy {
    let envoys = Envoys::default();
    let headers = headers("e1", "1/200");
    envoys.polled(&headers, Kind::Policy, Revision::new(1), at(last_seen));
    envoys.list().remove(0)
}

fn headers(name: &str, applied: &str) -> HeaderMap {
    let mut headers = HeaderMap::new();
    headers.insert("x-ombre-node", name.parse().unwrap());
    headers.insert("x-ombre-applied", applied.parse().unwrap());
    headers.insert("x-ombre-workers", "2".parse().unwrap());
    headers
}

#[test]
fn process_that_has_left_is_replaced_only_on_evidence() {
    let process = |instance: &str, first_seen, last_seen, predecessor: Option<&str>| {
        let id = EnvoyId {
            instance: Some(instance.to_owned()),
            ..EnvoyId::named("e1")
        };
        Envoy {
            last_seen: at(last_seen),
            predecessor: predecessor.map(str::to_owned),
            ..Envoy::new(id, at(first_seen))
        }
    };
    let namesake = || process("b", 100, 200, None);
    for (name, others, is_replaced) in [
        (
            "a hot restart",
            vec![process("b", 100, 200, Some("a"))],
            true,
        ),
        ("another's", vec![process("b", 100, 200, Some("z"))], false),
        ("a second Envoy", vec![namesake()], false),
        ("a restart", vec![process("b", 140, 200, None)], true),
        (
            "a third Envoy",
            vec![namesake(), process("c", 140, 200, None)],
            false,
        ),
    ] {
        let old = Envoy {
            left: true,
            ..process("a", 10, 130, None)
        };
        let mut envoys = [vec![old], others].concat();
        presence::mark_replaced(&mut envoys, at(200));
        assert_eq!(envoys[0].replaced, is_replaced, "{name}");
    }
}

#[test]
fn overtaken_poll_takes_no_confirmation_back() {
    let envoys = Envoys::default();
    for (name, sequence, applied, expected) in [
        ("the confirmation", 8, "4/6", 6),
        ("the poll before it", 7, "4/5", 6),
        ("a new worker is behind", 9, "4/5", 5),
    ] {
        let mut headers = headers("e1", applied);
        headers.insert("x-ombre-sequence", u64::into(sequence));
        envoys.polled(&headers, Kind::Decisions, Revision::new(6), at(1));
        let applied = envoys.list()[0].applied.decisions;
        assert_eq!(applied, Some(Revision::new(expected)), "{name}");
    }
}

#[test]
fn envoy_is_known_by_its_last_poll() {
    let envoys = Envoys::default();
    let poll = |applied, second| {
        envoys.polled(
            &headers("e1", applied),
            Kind::Policy,
            Revision::new(5),
            at(second),
        );
    };
    poll("4/6", 1);
    poll("5/6", 2);
    poll("5/7", 3);
    let list = envoys.list();
    let [envoy] = list.as_slice() else {
        panic!("one Envoy")
    };
    assert_eq!(envoy.applied.policy, Some(Revision::new(5)));
    assert_eq!(envoy.applied.decisions, Some(Revision::new(7)));
    assert_eq!(envoy.received.policy, Some(Revision::new(5)));
    assert_eq!(envoy.workers, Some(2));
    let times = (envoy.first_seen, envoy.applied_since, envoy.last_seen);
    assert_eq!(times, (at(1), at(2), at(3)));
}

#[test]
fn table_is_bounded_and_ignores_invalid_headers() {
    let envoys = Arc::new(Envoys::default());
    let poll = |headers: &HeaderMap, second: usize| {
        let now = at(second as u64);
        envoys.polled(headers, Kind::Policy, Revision::new(0), now);
    };
    poll(&headers(&"x".repeat(LONGEST_NAME + 1), "1/1"), 0);
    poll(&HeaderMap::new(), 0);
    assert!(envoys.list().is_empty());
    let name = |number: usize| format!("e{number}");
    poll(&headers(&name(0), "soon"), 0);
    let waiting = PendingPoll::begin(&envoys, &headers(&name(0), "soon"));
    for number in 1..MOST_ENVOYS {
        poll(&headers(&name(number), "soon"), number);
    }
    assert_eq!(envoys.list().len(), MOST_ENVOYS);
    poll(&headers("one more", "soon"), MOST_ENVOYS);
    let list = envoys.list();
    assert_eq!(list.len(), MOST_ENVOYS - REMOVED_AT_ONCE + 1);
    let known = |name: &str| list.iter().any(|envoy| envoy.id.name == name);
    assert!(known("e0"), "it waits");
    assert!(
        !known("e1") && !known(&name(REMOVED_AT_ONCE)),
        "silent longest"
    );
    assert!(known(&name(REMOVED_AT_ONCE + 1)) && known("one more"));
    assert!(
        list.iter()
            .all(|envoy| envoy.applied == Revisions::default())
    );
    drop(waiting);
}

/// The headers of one process of the Envoys with the id `edge`.
fn process(number: &str, applied: &str) -> HeaderMap {
    let mut headers = headers("edge", applied);
    headers.insert("x-ombre-instance", number.parse().unwrap());
    headers
}

#[test]
fn envoys_with_one_node_id_are_distinguished() {
    let envoys = Arc::new(Envoys::default());
    let poll = |headers: &HeaderMap| {
        envoys.polled(headers, Kind::Decisions, Revision::new(0), Instant::now());
        PendingPoll::begin(&envoys, headers).unwrap()
    };
    let shown = || {
        let list = envoys.list().into_iter();
        list.map(|envoy| (envoy.id.to_string(), envoy.presence))
            .collect::<Vec<_>>()
    };
    let is = |number: &str, presence| (format!("edge ({number})"), presence);
    let a = poll(&process("a", "1/200"));
    let b = poll(&process("b", "1/100"));
    let applied = |at: usize| envoys.list()[at].applied.decisions;
    assert_eq!(applied(0), Some(Revision::new(200)));
    assert_eq!(
        applied(1),
        Some(Revision::new(100)),
        "not confirmed by the other"
    );
    drop(a);
    let expected = [is("a", Presence::Serving), is("b", Presence::Serving)];
    assert_eq!(shown(), expected, "it may be cut off");
    let c = poll(&process("c", "0/0"));
    let expected = ["a", "b", "c"].map(|it| is(it, Presence::Serving));
    assert_eq!(shown(), expected, "the new one may be a third Envoy");
    drop(b);
    assert_eq!(shown(), expected, "one that left later may be cut off");
    let back = poll(&process("a", "1/200"));
    assert_eq!(shown()[0], is("a", Presence::Serving), "it had not ended");
    drop((back, c));
}

#[test]
fn envoy_gone_for_an_hour_is_forgotten() {
    let envoys = Envoys::default();
    let ago = |seconds| Instant::now() - Duration::from_secs(seconds);
    for (name, seconds) in [("e1", 3700), ("e2", 3500)] {
        let headers = headers(name, "1/1");
        envoys.polled(&headers, Kind::Policy, Revision::new(1), ago(seconds));
    }
    let list = envoys.list();
    assert_eq!(list.len(), 1);
    assert_eq!(list[0].id.name, "e2");
}

#[test]
fn newest_report_of_the_filter_wins() {
    let (clusters, filter) = (&[Type::Cluster][..], &[Type::Cluster, Type::Extension][..]);
    for (case, polled, entry, applied, seen, streams) in [
        (
            "never polled",
            None,
            entry(Some(5), &[], 5),
            100,
            5,
            Some(0),
        ),
        (
            "to xds",
            Some(5),
            entry(Some(50), filter, 50),
            100,
            50,
            Some(2),
        ),
        (
            "to xds, and gone",
            Some(5),
            entry(Some(50), &[], 50),
            100,
            50,
            Some(0),
        ),
        (
            "to polling",
            Some(40),
            entry(Some(5), &[], 5),
            200,
            40,
            None,
        ),
        (
            "clusters over xds",
            Some(40),
            entry(None, clusters, 30),
            200,
            50,
            Some(1),
        ),
        (
            "its filter stopped polling",
            Some(1),
            entry(None, clusters, 30),
            200,
            50,
            Some(1),
        ),
        (
            "before it asks for the filter",
            Some(5),
            entry(Some(45), clusters, 49),
            100,
            50,
            Some(1),
        ),
        (
            "filter to polling",
            Some(48),
            entry(Some(45), clusters, 49),
            200,
            50,
            Some(1),
        ),
    ] {
        let polled = polled.map(polling).into_iter().collect();
        let list = merged(polled, [entry], at(50));
        let [envoy] = list.as_slice() else {
            panic!("{case}: one Envoy")
        };
        let found = envoy.applied.decisions;
        assert_eq!(found, Some(Revision::new(applied)), "{case}");
        assert_eq!(envoy.last_seen, at(seen), "{case}");
        let shown = envoy.xds.as_ref().map(|xds| xds.streams.len());
        assert_eq!(shown, streams, "{case}");
    }
}

#[test]
fn counts_skip_ended_envoys_and_time_those_behind() {
    let now = at(100_000);
    let before = |seconds| now - Duration::from_secs(seconds);
    let envoys = Envoys::default();
    let poll = |name: &str, applied: &str, seconds| {
        let headers = headers(name, applied);
        envoys.polled(&headers, Kind::Policy, Revision::new(9), before(seconds));
    };
    // Policy 5 was followed by 9 an hour ago, decisions 6 by 10 a minute ago and 11 now.
    let newer = |kind, run: Option<Revision>| match (kind, run.map(Revision::get)) {
        (Kind::Policy, Some(9)) | (Kind::Decisions, Some(11)) => None,
        (Kind::Policy, _) => Some(before(3600)),
        (Kind::Decisions, Some(10)) => Some(now),
        (Kind::Decisions, _) => Some(before(60)),
    };
    let counts = || EnvoyCounts::of(&envoys.list_at(now), now, newer);
    assert_eq!(counts(), EnvoyCounts::default());
    poll("newest", "9/11", 0);
    poll("older decisions", "9/6", 4000);
    poll("older decisions", "9/6", 1);
    poll("older policy", "5/10", 7200);
    poll("older policy", "5/10", 59);
    poll("just come", "0/0", 2);
    poll("silent", "5/6", 61);
    poll("silent for an hour", "5/6", 3600);
    poll("left", "5/6", 16);
    let left = identify(&headers("left", "")).unwrap();
    envoys.waited(&left, false, before(16));
    let behind = |envoys, seconds| Behind {
        envoys,
        longest: Duration::from_secs(seconds),
    };
    let expected = EnvoyCounts {
        live: 4,
        silent: 1,
        refusing: 0,
        reading_nothing: 0,
        policy: behind(2, 3600),
        decisions: behind(3, 60),
    };
    assert_eq!(counts(), expected);
}

#[test]
fn refusing_envoy_is_counted_until_it_accepts() {
    let now = at(50);
    let refusing = |refused: bool| {
        let mut entry = entry(Some(50), &[Type::Cluster], 50);
        let status = TypeStatus {
            rejected: refused.then(|| (snapshot::Version::of(b""), "no".to_owned())),
            ..TypeStatus::default()
        };
        entry.streams[0].types = [(Type::Cluster, (status, None))].into();
        let list = merged(Vec::new(), [entry], now);
        EnvoyCounts::of(&list, now, |_, _| None)
    };
    for refused in [true, false] {
        let counts = refusing(refused);
        assert_eq!((counts.live, counts.refusing), (1, usize::from(refused)));
    }
}

/// Envoys that know of these documents.
fn envoys_with(policy: u64, decisions: u64) -> Envoys {
    let documents = Arc::<PublishedDocuments>::default();
    for (kind, revision) in [(Kind::Policy, policy), (Kind::Decisions, decisions)] {
        let document = PublishedDocument {
            revision: Revision::new(revision),
            bytes: axum::body::Bytes::new(),
        };
        documents.publish(kind, document);
    }
    Envoys::new(documents, None)
}

#[test]
fn envoy_that_never_confirmed_does_not_count() {
    let begun = Instant::now();
    let envoys = envoys_with(5, 6);
    let after = |seconds| begun + Duration::from_secs(seconds);
    let poll = |name: &str, applied: &str, seconds| {
        let headers = headers(name, applied);
        envoys.polled(&headers, Kind::Policy, Revision::new(0), after(seconds));
    };
    let presence = |seconds| {
        let list = envoys.list_at(after(seconds)).into_iter();
        list.map(|envoy| envoy.presence).collect::<Vec<_>>()
    };
    use Presence::{Serving, Silent, Unconfirmed};
    poll("a ghost", "0/0", 1);
    poll("b confirmed once", "5/6", 1);
    poll("b confirmed once", "0/0", 2);
    assert_eq!(presence(15), [Serving, Serving], "from the first poll on");
    assert_eq!(presence(16), [Unconfirmed, Serving]);
    poll("a ghost", "0/0", 17);
    assert_eq!(presence(17), [Unconfirmed, Serving], "it goes on polling");
    assert_eq!(presence(100), [Unconfirmed, Silent]);
    poll("a ghost", "5/6", 101);
    assert_eq!(presence(101), [Serving, Silent], "as soon as it confirms");
}

#[test]
fn envoy_counts_while_there_is_no_policy_to_confirm() {
    let envoys = Envoys::default();
    let long_ago = Instant::now() - Duration::from_secs(50);
    envoys.polled(
        &headers("e1", "0/0"),
        Kind::Policy,
        Revision::new(0),
        long_ago,
    );
    assert_eq!(envoys.list()[0].presence, Presence::Serving);
}

#[test]
fn envoy_with_decisions_of_another_controller_is_ahead() {
    let envoys = envoys_with(5, 6);
    for (applied, ahead) in [("5/6", false), ("5/7", true), ("4/5", false)] {
        envoys.polled(
            &headers("e1", applied),
            Kind::Policy,
            Revision::new(0),
            Instant::now(),
        );
        assert_eq!(envoys.list()[0].ahead, ahead, "{applied}");
    }
}

#[test]
fn envoys_of_the_last_run_are_expected_for_a_minute() {
    let begun = Instant::now();
    let envoys = envoys_with(5, 6);
    let after = |seconds| begun + Duration::from_secs(seconds);
    let is_back = process("a", "5/6");
    envoys.polled(&is_back, Kind::Policy, Revision::new(5), begun);
    let known = [
        ("edge", Some("a")),
        ("cut off", None),
        ("started again", Some("b")),
    ];
    let known = known.map(|(name, instance)| (name.to_owned(), instance.map(str::to_owned)));
    envoys.expect(&known, begun);
    let mut new = headers("started again", "0/0");
    new.insert("x-ombre-instance", "c".parse().unwrap());
    envoys.polled(&new, Kind::Policy, Revision::new(0), after(1));
    let serving = |seconds| {
        let list = envoys.list_at(after(seconds)).into_iter();
        let serving = list.filter(|envoy| envoy.presence == Presence::Serving);
        serving
            .map(|envoy| envoy.id.to_string())
            .collect::<Vec<_>>()
    };
    assert_eq!(serving(5), ["cut off", "edge (a)", "started again (c)"]);
    assert!(!serving(60).contains(&"cut off".to_owned()));
    let list = envoys.list_at(after(60));
    assert!(
        list.iter().all(|envoy| envoy.id.name != "cut off"),
        "not silent"
    );
}
