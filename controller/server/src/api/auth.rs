//! Who sends a request, and whether it may reach its handler: tokens, sessions, origins and scopes.

mod browser;
pub(super) mod guard;
mod host;
pub(super) mod permissions;
pub(super) mod proof;
pub(super) mod scoped;
pub(super) mod session;
mod session_secret;
pub(super) mod session_start;
pub(super) mod verbs;
