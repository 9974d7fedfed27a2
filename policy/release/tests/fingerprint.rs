//! Hashes the decisions of a simulation, so that `bench/run fingerprints` can show that a refactoring changes none.
//! It does nothing unless `OMBRE_FINGERPRINTS` is set.

use std::cell::RefCell;
use std::collections::BTreeSet;
use std::fmt::Debug;
use std::hash::{DefaultHasher, Hash, Hasher};

use ombre_release::machine::Release;

thread_local! {
    /// Each test has a thread with its name, and prints its fingerprint when that ends.
    static OF_THREAD: RefCell<Option<Fingerprint>> =
        RefCell::new(Fingerprint::new(std::thread::current().name().unwrap_or("worker")));
}

/// It is printed when it is dropped.
pub(crate) struct Fingerprint {
    name: String,
    hasher: DefaultHasher,
    /// The phases and trials that have occurred, which show how much an equal hash proves.
    covered: BTreeSet<String>,
}

/// Adds a decision to the fingerprint of the current test.
pub(crate) fn record(decision: &dyn Debug, release: &Release) {
    OF_THREAD.with_borrow_mut(|fingerprint| {
        if let Some(fingerprint) = fingerprint {
            fingerprint.add(decision);
            fingerprint.add_release(release);
        }
    });
}

impl Fingerprint {
    pub(crate) fn new(name: &str) -> Option<Self> {
        std::env::var_os("OMBRE_FINGERPRINTS").map(|_| Self {
            name: name.to_owned(),
            hasher: DefaultHasher::new(),
            covered: BTreeSet::new(),
        })
    }

    pub(crate) fn add(&mut self, value: &dyn Debug) {
        format!("{value:?}").hash(&mut self.hasher);
    }

    pub(crate) fn add_release(&mut self, release: &Release) {
        self.add(release);
        self.covered.insert(format!("{:?}", release.phase.name()));
        if let Some(test) = release.tests.last()
            && let Some(result) = test.result
        {
            let kind = test.lowered_to.map_or("diverted", |_| "lowered");
            self.covered.insert(format!(
                "{kind}:{:?}:{:?}",
                test.subject.check, result.verdict
            ));
        }
    }
}

impl Drop for Fingerprint {
    fn drop(&mut self) {
        let covered = Vec::from_iter(std::mem::take(&mut self.covered)).join(" ");
        println!(
            "fingerprint {} {:016x} {covered}",
            self.name,
            self.hasher.finish()
        );
    }
}
