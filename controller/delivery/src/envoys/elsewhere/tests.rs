use std::sync::Arc;

use axum::http::HeaderMap;
use ombre_plan::document::{Kind, Revision};

use super::*;
use crate::envoys::{PendingPoll, Presence};

/// The headers of a poll of `edge`, as this process.
fn headers(instance: &str, applied: &str) -> HeaderMap {
    let mut headers = HeaderMap::new();
    for (name, value) in [
        ("x-ombre-node", "edge"),
        ("x-ombre-instance", instance),
        ("x-ombre-applied", applied),
    ] {
        headers.insert(name, value.parse().unwrap());
    }
    headers
}

/// `edge` polls this controller, and goes on waiting.
fn polls(envoys: &Arc<Envoys>, instance: &str, applied: &str) -> PendingPoll {
    let headers = headers(instance, applied);
    envoys.polled(&headers, Kind::Decisions, Revision::new(0), Instant::now());
    PendingPoll::begin(envoys, &headers).unwrap()
}

/// What the leader knows: instance, decisions that it runs, and presence of each Envoy.
fn known(leader: &Envoys) -> Vec<(String, u64, Presence)> {
    let envoys = leader.list().into_iter();
    let shown = envoys.map(|envoy| {
        let instance = envoy.id.instance.unwrap_or_default();
        let applied = envoy.applied.decisions.unwrap_or_default();
        (instance, applied.get(), envoy.presence)
    });
    shown.collect()
}

fn tell(from: &Envoys, leader: &Envoys) {
    assert!(leader.hear("b", &from.report().body, Instant::now()));
}

#[test]
fn leader_learns_of_crashed_workers_also_from_the_last_release() {
    let (other, leader) = (Envoys::default(), Envoys::default());
    let mut headers = headers("1", "1/1");
    headers.insert("x-ombre-crashed", "2 shop_v1".parse().unwrap());
    other.polled(&headers, Kind::Decisions, Revision::new(0), Instant::now());
    tell(&other, &leader);
    assert_eq!(leader.list()[0].entry.crashed_workers, 2);

    let leader = Envoys::default();
    let earlier: (Vec<ReportedEnvoy>, Vec<ReportedEntry>) =
        postcard::from_bytes(&other.report().body).unwrap();
    assert!(leader.hear("b", &postcard::to_vec(&earlier).unwrap(), Instant::now()));
    assert_eq!(leader.list()[0].entry.crashed_workers, 2);
}

#[test]
fn leader_knows_what_others_serve() {
    let (leader, other) = (Arc::new(Envoys::default()), Arc::new(Envoys::default()));
    let first = polls(&leader, "1", "5/7");
    let second = polls(&other, "1", "5/9");
    tell(&other, &leader);
    let serving = |instance: &str, applied| (instance.to_owned(), applied, Presence::Serving);
    assert_eq!(known(&leader), [serving("1", 9)], "one Envoy at both");

    // It begins anew, and finds the other controller.
    drop((first, second));
    let _again = polls(&other, "2", "5/9");
    tell(&other, &leader);
    let found = known(&leader);
    assert_eq!(found[0].2, Presence::Left, "{found:?}");
    assert_eq!(found[1], serving("2", 9));
}

#[test]
fn envoys_of_a_silent_controller_become_silent() {
    let (leader, other) = (Envoys::default(), Arc::new(Envoys::default()));
    let _poll = polls(&other, "1", "5/9");
    let now = Instant::now();
    let before = |seconds| now.checked_sub(Duration::from_secs(seconds)).unwrap();
    assert!(leader.hear("b", &other.report().body, before(100)));
    assert_eq!(known(&leader)[0].2, Presence::Silent);
    leader.heard("b", before(30));
    assert_eq!(known(&leader)[0].2, Presence::Serving);
    leader.forget_controller("b");
    assert_eq!(known(&leader), []);
}

#[test]
fn report_of_another_release_is_refused() {
    assert!(!Envoys::default().hear("b", b"{}", Instant::now()));
}

#[test]
fn age_alone_is_no_news() {
    let envoys = Arc::new(Envoys::default());
    drop(polls(&envoys, "1", "5/9"));
    let first = envoys.report();
    std::thread::sleep(Duration::from_millis(2));
    let second = envoys.report();
    assert_eq!(first.content, second.content);
    assert_ne!(first.body, second.body);
}
