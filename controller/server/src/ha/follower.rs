//! While another controller leads: publishes its decisions, and sends its history to this controller's subscribers.

use ombre_delivery::policies::publish::Publisher;
use ombre_runtime::event_bus::{BusEvent, EventBus};
use ombre_store::HistoryQuery;

/// The last history id that subscribers got.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Follower(Option<u64>);

impl Follower {
    /// Publishes what the leader has decided since the last call. Blocks.
    pub(super) fn follow(&mut self, publisher: &Publisher, events: &EventBus) {
        if publisher.follow() != Ok(true) {
            return;
        }
        let Some(last) = self.0 else {
            let newest = HistoryQuery {
                kind: None,
                service: None,
                before: None,
                limit: 1,
            };
            let newest = publisher.store().read(|store| store.history(&newest));
            self.0 = newest.ok().map(|it| it.first().map_or(0, |entry| entry.id));
            return;
        };
        let news = publisher.store().read(|store| store.history_after(last));
        for entry in news.unwrap_or_default() {
            self.0 = Some(entry.id);
            if let Ok(data) = serde_json::to_value(&entry) {
                events.send(BusEvent::heard(&entry.kind, data));
            }
        }
    }
}
