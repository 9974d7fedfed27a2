//! The breakers of several clusters under samples and policy changes.

#[cfg(target_arch = "wasm32")]
use wasm_bindgen_test::wasm_bindgen_test as test;

use super::*;
use crate::samples::{Counts, Gap};

const SECOND: Millis = Millis::from_secs(1);

struct Scene {
    breakers: BreakerSet,
    second: u64,
}

type Clusters = BTreeMap<String, u8>;

fn clusters(clusters: &[(&str, u8)]) -> Clusters {
    let clusters = clusters.iter();
    clusters
        .map(|(name, serves)| ((*name).to_owned(), *serves))
        .collect()
}

impl Scene {
    fn new(first: &[(&str, u8)]) -> Self {
        let mut scene = Self {
            breakers: BreakerSet::default(),
            second: 0,
        };
        scene.follow(&[], first, 1);
        scene
    }

    fn follow(&mut self, before: &[(&str, u8)], after: &[(&str, u8)], revision: u64) {
        let (before, after) = (clusters(before), clusters(after));
        for (cluster, change) in BreakerSet::changes(&before, &after) {
            self.breakers
                .update(cluster, Revision::new(revision), change);
        }
    }

    /// A second in which `cluster` answered so many requests, and so many of them with errors.
    fn tick(&mut self, cluster: &str, (requests, errors): (u64, u64)) -> Vec<(String, Circuit)> {
        let idle = self.breakers.all().map(|(name, ..)| name.to_owned());
        let mut samples: BTreeMap<_, _> = idle.map(|name| (name, Sample::Idle)).collect();
        let counts = Counts {
            requests,
            errors,
            ..Counts::default()
        };
        samples.insert(cluster.to_owned(), Sample::fresh(counts));
        self.take(&samples)
    }

    fn take(&mut self, samples: &BTreeMap<String, Sample>) -> Vec<(String, Circuit)> {
        self.second += 1;
        let now = Moment::from_unix_millis(self.second * 1000);
        let changes = self.breakers.tick(samples, SECOND, now, Jitter::new(0.0));
        let changes = changes.into_iter();
        changes
            .map(|change| (change.cluster_name, change.circuit))
            .collect()
    }

    fn states(&self) -> Vec<(&str, Circuit, u64)> {
        let all = self.breakers.all();
        all.map(|(name, revision, breaker)| (name, breaker.circuit(), revision.get()))
            .collect()
    }
}

fn changed(cluster: &str, circuit: Circuit) -> Vec<(String, Circuit)> {
    vec![(cluster.to_owned(), circuit)]
}

#[test]
fn failing_cluster_opens_only_its_own_breaker() {
    let mut scene = Scene::new(&[("a", 1), ("b", 1)]);
    assert_eq!(scene.tick("a", (100, 1)), []);
    assert_eq!(scene.tick("a", (19, 19)), [], "a fifth of ten seconds");
    assert_eq!(scene.tick("a", (100, 100)), changed("a", Circuit::Open));
    assert_eq!(scene.breakers.circuit("b"), Circuit::Closed);
    for _ in 0..4 {
        assert_eq!(scene.tick("a", (10, 10)), [], "it is open already");
    }
    assert_eq!(scene.tick("a", (0, 0)), []);
    assert_eq!(scene.breakers.circuit("a"), Circuit::HalfOpen);
    assert_eq!(scene.tick("a", (4, 1)), [], "four of ten probes");
    assert_eq!(scene.tick("a", (50, 1)), changed("a", Circuit::Closed));
    assert_eq!(scene.tick("a", (50, 1)), [], "what opened it is forgotten");
}

#[test]
fn failed_probe_keeps_the_breaker_open_for_longer() {
    let mut scene = Scene::new(&[("a", 1)]);
    scene.tick("a", (100, 100));
    for expected in [5, 10] {
        let opened = scene.second;
        while scene.breakers.circuit("a") == Circuit::Open {
            scene.tick("a", (0, 0));
        }
        assert_eq!(scene.second - opened, expected);
        assert_eq!(scene.tick("a", (1, 1)), []);
    }
}

#[test]
fn policy_change_replaces_only_breakers_of_changed_clusters() {
    let before = [("a", 1), ("b", 1), ("c", 1)];
    let mut scene = Scene::new(&before);
    for cluster in ["a", "b", "c"] {
        scene.tick(cluster, (100, 100));
        assert_eq!(scene.breakers.circuit(cluster), Circuit::Open);
    }
    scene.follow(&before, &[("a", 1), ("b", 2), ("d", 1)], 7);
    assert_eq!(
        scene.states(),
        [
            ("a", Circuit::Open, 1),
            ("b", Circuit::Closed, 7),
            ("d", Circuit::Closed, 7),
        ]
    );
    let late = scene
        .breakers
        .update("c", Revision::new(6), ClusterChange::Set);
    assert_eq!(late, Refreshed::Dropped);
}

#[test]
fn unknown_samples_neither_open_nor_close() {
    let mut scene = Scene::new(&[("a", 1)]);
    scene.tick("a", (100, 100));
    let unknown = BTreeMap::from([("a".to_owned(), Sample::Unknown(Gap::Missing))]);
    for circuit in [Circuit::Open, Circuit::HalfOpen] {
        assert_eq!(scene.breakers.circuit("a"), circuit);
        for _ in 0..5 {
            scene.take(&unknown);
        }
    }
    assert_eq!(scene.breakers.circuit("a"), Circuit::HalfOpen);
}
