//! While another controller leads: this one publishes what that one decides, and sends what happens to those who watch.

use std::sync::Arc;

use super::{BusEvent, Engine, blocking};
use crate::store::HistoryQuery;

/// Up to where those who watch have the history.
#[derive(Debug, Default)]
pub(super) struct Following {
    last: Option<u64>,
}

impl Engine {
    /// Publishes what the leader has decided since the last call.
    pub(super) async fn follow(&self, following: &mut Following) {
        let publisher = Arc::clone(&self.publisher);
        if blocking(move || publisher.follow()).await != Ok(true) {
            return;
        }
        let Some(last) = following.last else {
            let newest = HistoryQuery {
                kind: None,
                service: None,
                before: None,
                limit: 1,
            };
            let newest = self.read_store(move |store| store.history(&newest)).await;
            following.last = newest.ok().map(|it| it.first().map_or(0, |entry| entry.id));
            return;
        };
        let news = self.read_store(move |store| store.history_after(last));
        for entry in news.await.unwrap_or_default() {
            following.last = Some(entry.id);
            if let Ok(data) = serde_json::to_value(&entry) {
                self.events.send(BusEvent::heard(&entry.kind, data));
            }
        }
    }
}
