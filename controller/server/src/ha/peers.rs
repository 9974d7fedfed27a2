//! Which controllers run. Each renews a row in the database, and removes it when it shuts down cleanly.

use std::sync::Arc;
use std::time::Duration;

use ombre_api::messages::{Controller, ControllerState};
use ombre_runtime::store::access::StoreAccess;
use ombre_store::{ControllerRecord, Store};
use tokio::sync::watch;
use tokio::time::{Instant, timeout};

const RENEWAL: Duration = Duration::from_secs(2);
/// A controller that has missed three renewals is gone.
const GONE: Duration = Duration::from_secs(7);

/// Keeps the list of controllers up to date until `stop` becomes true.
pub(crate) async fn run(store: Arc<StoreAccess>, mut stop: watch::Receiver<bool>) {
    if !store.is_shared() {
        return;
    }
    let mut renewed: Option<Instant> = None;
    let mut was_listed = false;
    loop {
        let records = store
            .run(|it| it.write_as_peer(Store::announce_controller))
            .await;
        // After an outage of the database, the others have had no chance to renew their rows either.
        let is_steady = renewed.map_or(!was_listed, |at| at.elapsed() < GONE - RENEWAL);
        renewed = records.is_ok().then(Instant::now);
        was_listed |= renewed.is_some();
        let records = records.ok().filter(|_| is_steady && store.leads());
        store.set_controllers(controllers(
            &records.unwrap_or_default(),
            &Store::controller_name(),
        ));
        if timeout(RENEWAL, stop.wait_for(|stop| *stop)).await.is_ok() {
            break;
        }
    }
    if renewed.is_some() {
        // If this fails, the controller counts as gone.
        let _ = store
            .run(|it| it.write_as_peer(Store::withdraw_controller))
            .await;
    }
}

/// A restarted controller has a new name. So each one that started after another's last renewal takes that one's place,
/// unless they started together.
fn controllers(records: &[ControllerRecord], leader: &str) -> Vec<Controller> {
    let (mut gone, live): (Vec<_>, Vec<_>) = records.iter().partition(|it| it.silence >= GONE);
    gone.sort_by_key(|it| it.silence);
    // Those that are gone themselves count too: a controller that crashes again and again is missed once.
    for successor in records {
        let replaced = gone
            .iter()
            .position(|it| it.age > successor.age + RENEWAL && it.silence >= successor.age);
        if let Some(position) = replaced {
            gone.remove(position);
        }
    }
    let live = live.into_iter().map(|it| match it.name == leader {
        true => (it, ControllerState::Leader),
        false => (it, ControllerState::Follower),
    });
    let all = live.chain(gone.into_iter().map(|it| (it, ControllerState::Gone)));
    all.map(|(record, state)| Controller {
        name: record.name.clone(),
        state,
        age_seconds: record.age.as_secs(),
        silent_seconds: record.silence.as_secs(),
    })
    .collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn controller_is_gone_until_a_new_one_starts() {
        for (name, others, expected) in [
            ("all run", &[("b", 100, 1)][..], "a leader, b follower"),
            (
                "crashed at the start",
                &[("b", 500, 500)],
                "a leader, b gone",
            ),
            ("crashed", &[("b", 100, 30)], "a leader, b gone"),
            (
                "restarted",
                &[("b", 100, 30), ("c", 25, 1)],
                "a leader, c follower",
            ),
            (
                "was there before",
                &[("b", 100, 30), ("c", 40, 1)],
                "a leader, c follower, b gone",
            ),
            (
                "one of two restarted",
                &[("b", 100, 30), ("c", 100, 20), ("d", 10, 0)],
                "a leader, d follower, b gone",
            ),
            (
                "crash loop",
                &[("b", 100, 60), ("c", 55, 40), ("d", 35, 20)],
                "a leader, d gone",
            ),
        ] {
            let records = [("a", 500, 0)]
                .iter()
                .chain(others)
                .map(|(name, age, silence)| ControllerRecord {
                    name: (*name).to_owned(),
                    age: Duration::from_secs(*age),
                    silence: Duration::from_secs(*silence),
                });
            let found = controllers(&Vec::from_iter(records), "a").into_iter();
            let found = Vec::from_iter(found.map(|it| format!("{} {}", it.name, it.state)));
            assert_eq!(found.join(", "), expected, "{name}");
        }
    }
}
