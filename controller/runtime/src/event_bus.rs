//! What subscribers of the release loop receive. The recording of its input, which grows with every tick, has a
//! channel of its own: a slow subscriber loses no transition and no alert by it.

use std::sync::{Arc, OnceLock};

use serde_json::Value;
use tokio::sync::broadcast::{Receiver, Sender, channel};

/// Events that a slow subscriber can be behind before it misses one.
const CAPACITY: usize = 1024;

/// Something that happened.
#[derive(Clone, Debug)]
pub struct BusEvent {
    /// The kind: `breaker`, `takeover`, `recording`, or that of a history entry.
    pub kind: String,
    /// What happened. It contains the kind too, for receivers of webhooks; a recording does not.
    pub data: Value,
    /// Whether another controller did it, and tells everybody outside.
    pub is_heard: bool,
    text: OnceLock<String>,
}

/// Both channels.
#[derive(Clone, Debug)]
pub struct EventBus {
    events: Sender<Arc<BusEvent>>,
    recording: Sender<Arc<BusEvent>>,
}

impl BusEvent {
    /// An event of any kind but `recording`.
    pub fn event(kind: &str, mut data: Value) -> Self {
        if let Value::Object(fields) = &mut data {
            fields.insert("kind".to_owned(), kind.into());
        }
        Self::new(kind, data)
    }

    /// An event of the controller that leads, on one that follows.
    pub fn heard(kind: &str, data: Value) -> Self {
        Self {
            is_heard: true,
            ..Self::event(kind, data)
        }
    }

    /// A line of a recording.
    pub fn recording(data: Value) -> Self {
        Self::new("recording", data)
    }

    /// `data` as JSON. The first call renders it, however many thousand clients get it.
    pub fn text(&self) -> &str {
        self.text.get_or_init(|| self.data.to_string())
    }

    fn new(kind: &str, data: Value) -> Self {
        Self {
            kind: kind.to_owned(),
            data,
            is_heard: false,
            text: OnceLock::new(),
        }
    }
}

impl EventBus {
    /// A bus on which a subscriber can be this many events behind.
    pub fn with_capacity(capacity: usize) -> Self {
        let ((events, _), (recording, _)) = (channel(capacity), channel(capacity));
        Self { events, recording }
    }

    /// Sends an event to all subscribers.
    pub fn send(&self, event: BusEvent) {
        let _ = self.events.send(Arc::new(event));
    }

    /// Sends a line of the recording. It is made only if somebody records.
    pub fn send_recording(&self, data: impl FnOnce() -> Value) {
        if self.recording.receiver_count() > 0 {
            let _ = self.recording.send(Arc::new(BusEvent::recording(data())));
        }
    }

    /// Everything but the recording, from now on.
    pub fn subscribe(&self) -> Receiver<Arc<BusEvent>> {
        self.events.subscribe()
    }

    /// The recording, from now on.
    pub fn subscribe_recording(&self) -> Receiver<Arc<BusEvent>> {
        self.recording.subscribe()
    }

    /// The number of subscribers of events.
    #[cfg(any(test, feature = "testing"))]
    pub fn subscribers(&self) -> usize {
        self.events.receiver_count()
    }
}

impl Default for EventBus {
    fn default() -> Self {
        Self::with_capacity(CAPACITY)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn recording_displaces_no_event() {
        let bus = EventBus::default();
        let (mut events, recording) = (bus.subscribe(), bus.subscribe_recording());
        bus.send(BusEvent::event("transition", json!({ "id": 1 })));
        // A delivery to a webhook that hangs takes up to 90 s.
        for at in 0..2 * 90 * 12 {
            bus.send_recording(|| json!({ "at": at }));
        }
        bus.send(BusEvent::event("alert", json!({ "id": 2 })));
        let received = [(); 2].map(|()| events.try_recv().unwrap().kind.clone());
        assert_eq!(received, ["transition", "alert"]);
        assert!(events.is_empty());
        assert_eq!(recording.len(), 2 * 90 * 12);
    }

    #[test]
    fn event_data_contains_the_kind() {
        let breaker = BusEvent::event("breaker", json!({ "cluster_name": "canary" }));
        let expected = json!({ "kind": "breaker", "cluster_name": "canary" });
        assert_eq!(breaker.data, expected);
    }
}
