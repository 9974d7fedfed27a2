//! Tells other systems what happened: webhooks, Slack, and the export of the audit log.

pub mod audit_export;
pub mod webhooks;
