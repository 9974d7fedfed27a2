//! The client side of TLS, for HTTP and PostgreSQL alike: which servers are trusted, and what to do about one that is not.

mod authorities;
mod cause;

pub use authorities::{Authorities, Requirements, TrustError, read_pem};
pub use cause::cause;

/// The keys that ombre can sign and verify with.
pub const KEY_TYPES: &str = "ECDSA P-256 or P-384, RSA of 2048 to 4096 bits, or Ed25519";
