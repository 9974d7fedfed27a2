//! The long poll: waits until there is a newer document than the Envoy has, or until its time is over.

use std::hash::{BuildHasher, RandomState};
use std::ops::ControlFlow::{self, Break, Continue};
use std::sync::Arc;
use std::time::{Duration, Instant};

use ombre_api::envoys::Readable;
use ombre_plan::document::{Kind, Revision};
use ombre_store::Freshness;
use tokio::sync::watch;
use tokio::time::timeout;

use crate::policies::provisional::FirstPolicy;
use crate::policies::publish::Publisher;
use crate::policies::published::PublishedDocument;

/// How long a poll waits. The filter itself gives up after 45 s.
pub const PATIENCE: Duration = Duration::from_secs(30);
/// The same for a filter that is applying decisions. It reports the result only once, and the next poll repeats a report that
/// was lost. One of several controllers may exit before the leader has the report. And if a filter does not number its calls,
/// this poll may arrive after the report, and overwrite it.
const APPLYING: Duration = Duration::from_secs(2);

/// What a filter asks for.
#[derive(Clone, Copy, Debug)]
pub struct Poll {
    /// The document.
    pub kind: Kind,
    /// The revision that it has.
    pub after: Revision,
    /// What it can read.
    pub readable: Readable,
    /// The decisions that it has received. `None` when that is not known.
    pub decisions: Option<Revision>,
    /// Whether it has decisions that not all of its workers run yet.
    pub is_applying: bool,
}

/// A document that is newer than the one that the filter has. `None` when none appears in time or the controller stops.
pub async fn wait(
    publisher: &Arc<Publisher>,
    poll: Poll,
    patience: Duration,
    mut stop: watch::Receiver<bool>,
) -> Option<PublishedDocument> {
    let patience = match poll.is_applying {
        true => patience.min(APPLYING),
        false => patience,
    };
    let newer = async {
        // Boxed, because every pending poll would have its size.
        if let Break(document) = Box::pin(first_policy(publisher, poll)).await {
            return document;
        }
        match poll.readable {
            Readable::All => newer(publisher, poll.kind, poll.after).await,
            Readable::Nothing => {
                // Counted like other pending polls.
                let _pending = publisher.documents().subscribe(poll.kind);
                std::future::pending().await
            }
        }
    };
    tokio::select! {
        newer = timeout(spread(patience), newer) => newer.ok().flatten(),
        _ = stop.wait_for(|stop| *stop) => None,
    }
}

/// With several controllers, an Envoy that starts may write only when the leader can know it, and when this controller has
/// what the leader decided before. Until then it has the provisional policy.
async fn first_policy(publisher: &Publisher, poll: Poll) -> ControlFlow<Option<PublishedDocument>> {
    let store = publisher.store();
    let is_first = poll.kind == Kind::Policy
        && poll.readable == Readable::All
        && poll.after <= Revision::PROVISIONAL;
    if !is_first || store.leads() && store.freshness() == Freshness::Certain {
        return Continue(());
    }
    match publisher.first_policy() {
        FirstPolicy::Published => Continue(()),
        FirstPolicy::Provisional(policy) if policy.revision > poll.after => Break(Some(policy)),
        _ if store.registers_envoys().await => Continue(()),
        // The next poll may find another controller.
        _ => Break(None),
    }
}

async fn newer(
    publisher: &Arc<Publisher>,
    kind: Kind,
    after: Revision,
) -> Option<PublishedDocument> {
    let mut published = publisher.documents().subscribe(kind);
    loop {
        let current = published.borrow_and_update().clone();
        match current {
            Some(document) if document.revision > after => return Some(document),
            Some(document) if document.revision < after => {
                let raise = move |it: &Publisher| it.publish_above(kind, after, Instant::now());
                if let Some(pause) = publisher.run(raise).await? {
                    let _ = timeout(pause, published.changed()).await;
                    continue;
                }
                // It may be published already, and then there is no further change to wait for.
                if publisher.documents().revision(kind) > Some(after) {
                    continue;
                }
            }
            Some(_) | None => {}
        }
        published.changed().await.ok()?;
    }
}

/// Up to a tenth shorter, at random, so that polls that began together do not end together.
fn spread(longest: Duration) -> Duration {
    let random = RandomState::new().hash_one(0_u8) % 1000;
    let share = u32::try_from(random).unwrap_or_default();
    longest - longest / 10 * share / 1000
}

#[cfg(test)]
mod tests {
    use ombre_runtime::store::access::StoreAccess;

    use super::*;

    #[tokio::test]
    async fn poll_that_is_applying_ends_early() {
        let dir = tempfile::tempdir().unwrap();
        let store = StoreAccess::new(dir.path(), Arc::default());
        let publisher = Arc::new(Publisher::new(store.into(), Arc::default()));
        let (_stop, stopped) = watch::channel(false);
        let ends = async |is_applying| {
            let poll = Poll {
                kind: Kind::Decisions,
                after: Revision::new(7),
                readable: Readable::All,
                decisions: None,
                is_applying,
            };
            let answer = wait(&publisher, poll, PATIENCE, stopped.clone());
            timeout(APPLYING * 2, answer).await.is_ok()
        };
        assert_eq!(tokio::join!(ends(true), ends(false)), (true, false));
    }

    #[test]
    fn polls_end_at_different_times() {
        let longest = Duration::from_secs(30);
        let times: Vec<_> = (0..100).map(|_| spread(longest)).collect();
        let range = longest * 9 / 10..=longest;
        assert!(times.iter().all(|time| range.contains(time)));
        assert!(times.iter().any(|time| Some(time) != times.first()));
    }
}
