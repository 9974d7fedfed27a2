//! What tests of several folders share.

pub(crate) mod log;
pub(crate) mod policies;
pub(crate) mod redirecting;
pub(crate) mod stores;
pub(crate) mod tls_server;
