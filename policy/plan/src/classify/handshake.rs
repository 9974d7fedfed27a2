//! Recognizes the requests that open a WebSocket or an event stream.

use std::sync::Arc;

use crate::outcomes::{Handshake, StreamKind};
use crate::request::Field;
use crate::verdict::{Reason, Routed};

const EVENTS: &[u8] = b"text/event-stream";

impl Routed<'_> {
    /// What to remember of a request for a stream, if a release can move its user. A client without a unit gets one from
    /// `entropy`, as it would when it reconnects.
    #[inline]
    pub fn handshake(&self, entropy: impl FnOnce() -> [u8; 16]) -> Option<Handshake> {
        let kind = self.stream_kind()?;
        let server = self.server();
        let service = Arc::clone(server.plan.monitored(server.route.service)?);
        let (choice, units) = (&server.choice, server.units());
        let follows_share = matches!(choice.reason, Reason::Default | Reason::Rollout)
            && choice.degraded.is_none()
            && choice.smoke.is_none();
        follows_share.then(|| {
            let sent = units.user(|| None);
            let unit = choice.unit.bytes().or(sent.bytes());
            let unit = unit.map_or_else(|| entropy().into(), Box::from);
            Handshake::new(kind, (service, choice.version), unit, self.request.path)
        })
    }

    /// Other upgrades and other methods may carry work that a new connection would lose.
    fn stream_kind(&self) -> Option<StreamKind> {
        let has = |field, value: &[u8]| self.request.first(field).eq_ignore_ascii_case(value);
        let accepted = self.request.first(Field::Accept);
        let kind = if has(Field::Upgrade, b"websocket") {
            StreamKind::WebSocket
        } else if accepted.starts_with(EVENTS) || accepted.ends_with(EVENTS) {
            StreamKind::Events
        } else {
            return None;
        };
        has(Field::Method, b"GET").then_some(kind)
    }
}
