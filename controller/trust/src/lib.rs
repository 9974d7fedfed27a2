//! The client side of TLS, for HTTP and PostgreSQL alike: which servers are trusted, and what to do about one that is not.

mod authorities;
mod cause;

use rustls::crypto::CryptoProvider;

pub use authorities::{Authorities, Requirements, TrustError, read_pem};
pub use cause::cause;

/// The keys that ombre can sign and verify with.
pub const KEY_TYPES: &str = "ECDSA P-256 or P-384, RSA of 2048 to 4096 bits, or Ed25519";

/// The cryptography of every TLS connection, for clients and servers alike.
#[expect(
    deprecated,
    reason = "ring has no post-quantum key exchange, but builds in a fraction of the time of aws-lc"
)]
pub fn crypto_provider() -> CryptoProvider {
    rustls::crypto::ring::default_provider()
}
