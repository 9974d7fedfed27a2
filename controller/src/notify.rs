//! Tells other systems what happened: event streams, webhooks, Slack, and the export of the audit log.

pub(crate) mod audit_export;
mod event_bus;
pub(crate) mod signing;
pub(crate) mod webhooks;

pub(crate) use event_bus::{BusEvent, EventBus};
