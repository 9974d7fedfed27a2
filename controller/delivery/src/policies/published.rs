//! The two published documents. Each is sealed once and shared by all polls. Their publication times show for
//! how long an Envoy has been behind.

use std::collections::VecDeque;
use std::time::Instant;

use axum::body::Bytes;
use ombre_plan::decisions::DecisionTable;
use ombre_plan::document::{Kind, Revision, open, seal};
use ombre_plan::plan::{Plan, slot_note};
use parking_lot::Mutex;
use tokio::sync::watch;

/// The number of publication times that are remembered. An Envoy that is further behind counts as behind
/// since the oldest of them.
const MOST_TIMES: usize = 1024;

/// A document in the format of the filter.
#[derive(Clone, Debug)]
pub struct PublishedDocument {
    /// The revision in its envelope.
    pub revision: Revision,
    /// The envelope and the body.
    pub bytes: Bytes,
}

/// Both documents of one moment.
pub(crate) struct SealedPair {
    /// The policy, with the decisions inside.
    pub policy: PublishedDocument,
    /// The decisions alone.
    pub decisions: PublishedDocument,
}

/// The current documents. `None` before the first valid policy.
#[derive(Debug, Default)]
pub struct PublishedDocuments {
    policy: History,
    decisions: History,
}

/// One document and its publication times.
#[derive(Debug, Default)]
struct History {
    newest: watch::Sender<Option<PublishedDocument>>,
    /// Revision and time of each publication, oldest first. The revision cannot serve as the time: it comes
    /// from the system clock, which may be set.
    times: Mutex<VecDeque<(Revision, Instant)>>,
}

impl PublishedDocument {
    /// This policy without the readiness probes whose URL has a query, which may be a secret. A job whose controller
    /// restarts sends its URL again.
    pub(crate) fn without_queries(&self) -> Self {
        let redacted = || {
            let document = open(&self.bytes).ok()?;
            let (mut plan, table) = Plan::decode(document.body).ok()?;
            plan.remove_probes_with_queries().then(|| {
                let plan = plan.with_slot_note(slot_note(document.body).to_owned());
                let revision = document.revision;
                seal(Kind::Policy, revision, revision, &plan.encode(&table))
            })
        };
        Self {
            revision: self.revision,
            bytes: redacted().map_or_else(|| self.bytes.clone(), Bytes::from),
        }
    }
}

impl SealedPair {
    /// Seals a plan and a table under the revisions of `policy` and `decisions`.
    pub(crate) fn new(
        plan: &Plan,
        table: &DecisionTable,
        policy: Revision,
        decisions: Revision,
    ) -> Self {
        let sealed = |kind, revision, body: &[u8]| PublishedDocument {
            revision,
            bytes: seal(kind, revision, policy, body).into(),
        };
        Self {
            policy: sealed(Kind::Policy, policy, &plan.encode(table)),
            decisions: sealed(Kind::Decisions, decisions, &table.encode()),
        }
    }

    /// This pair as a file may keep it.
    pub(crate) fn without_queries(&self) -> Self {
        Self {
            policy: self.policy.without_queries(),
            decisions: self.decisions.clone(),
        }
    }

    /// Publishes both. A policy that only has newer decisions inside comes second: a filter that starts in
    /// between must not get these, and then older ones.
    pub(crate) fn publish(self, documents: &PublishedDocuments) {
        let is_new_policy = documents.revision(Kind::Policy) != Some(self.policy.revision);
        let mut both = [
            (Kind::Policy, self.policy),
            (Kind::Decisions, self.decisions),
        ];
        if !is_new_policy {
            both.reverse();
        }
        for (kind, document) in both {
            documents.publish(kind, document);
        }
    }
}

impl PublishedDocuments {
    /// Replaces a document. Subscribers are notified of a new revision: Envoys that have this one know the
    /// difference from the other document.
    pub fn publish(&self, kind: Kind, document: PublishedDocument) {
        let is_new = self.revision(kind) != Some(document.revision);
        let history = self.history(kind);
        if is_new {
            let mut times = history.times.lock();
            times.push_back((document.revision, Instant::now()));
            if times.len() > MOST_TIMES {
                times.pop_front();
            }
        }
        history.newest.send_if_modified(|current| {
            *current = Some(document);
            is_new
        });
    }

    /// Since when there has been a newer document than the one that an Envoy runs. `None` if it runs the
    /// newest.
    pub fn newer_since(&self, kind: Kind, run: Option<Revision>) -> Option<Instant> {
        let times = self.history(kind).times.lock();
        let first = times.partition_point(|(revision, _)| Some(*revision) <= run);
        times.get(first).map(|(_, since)| *since)
    }

    /// The current document, and all later ones.
    pub fn subscribe(&self, kind: Kind) -> watch::Receiver<Option<PublishedDocument>> {
        self.history(kind).newest.subscribe()
    }

    /// The current revision.
    pub fn revision(&self, kind: Kind) -> Option<Revision> {
        let newest = &self.history(kind).newest;
        newest.borrow().as_ref().map(|document| document.revision)
    }

    /// The number of pending polls.
    pub fn waiting(&self) -> usize {
        self.policy.newest.receiver_count() + self.decisions.newest.receiver_count()
    }

    const fn history(&self, kind: Kind) -> &History {
        match kind {
            Kind::Policy => &self.policy,
            Kind::Decisions => &self.decisions,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn envoy_is_behind_since_the_first_missed_document() {
        let documents = PublishedDocuments::default();
        let since = |run: u64| documents.newer_since(Kind::Policy, Some(Revision::new(run)));
        assert_eq!(since(0), None, "nothing is published");
        let before = Instant::now();
        let publish = |kind, revision| {
            let revision = Revision::new(revision);
            let bytes = Bytes::new();
            documents.publish(kind, PublishedDocument { revision, bytes });
        };
        publish(Kind::Policy, 5);
        let between = Instant::now();
        publish(Kind::Policy, 9);
        publish(Kind::Decisions, 10);
        assert!((before..between).contains(&since(4).unwrap()));
        assert!(since(5).unwrap() >= between);
        assert_eq!((since(9), since(10)), (None, None));
        assert_eq!(documents.newer_since(Kind::Policy, None), since(0));
        for revision in 0..MOST_TIMES as u64 {
            publish(Kind::Policy, 20 + revision);
        }
        assert!(since(0).unwrap() >= between, "as far as remembered");
    }
}
