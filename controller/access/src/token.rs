//! Tokens: 256 random bits, of which the controller knows only the hash.

use std::fmt;

use hex::FromHex;
use serde::{Deserialize, Serialize};
use sha2::{Digest, Sha256};
use subtle::ConstantTimeEq;

/// Scanners for leaked secrets find tokens by it.
pub(crate) const PREFIX: &str = "ombre_";
const ALGORITHM: &str = "sha256:";

/// A new token. Its text is shown once and stored nowhere but in the file of the admin token.
pub struct Token(String);

/// The SHA-256 of a token. A token has so many bits that a fast hash is enough.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct TokenHash([u8; 32]);

impl Token {
    /// A random token.
    ///
    /// # Errors
    /// When the system has no random numbers.
    pub fn create() -> Result<Self, getrandom::Error> {
        let mut bits = [0; 32];
        getrandom::fill(&mut bits)?;
        Ok(Self(format!("{PREFIX}{}", hex::encode(bits))))
    }

    /// The secret itself.
    pub fn secret(&self) -> &str {
        &self.0
    }

    /// What the access file has of it.
    pub fn hash(&self) -> TokenHash {
        TokenHash::of(self.0.as_bytes())
    }
}

impl TokenHash {
    /// The hash of a token.
    pub fn of(token: &[u8]) -> Self {
        Self(Sha256::digest(token).into())
    }

    /// Reads `sha256:<hex>`. `None` for any other text.
    pub fn parse(text: &str) -> Option<Self> {
        let hash = FromHex::from_hex(text.strip_prefix(ALGORITHM)?);
        hash.ok().map(Self)
    }

    /// Compares in constant time, so that the time reveals no part of a hash.
    pub fn is(&self, other: &Self) -> bool {
        self.0.ct_eq(&other.0).into()
    }
}

/// As in the access file.
impl fmt::Display for TokenHash {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{ALGORITHM}{}", hex::encode(self.0))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn hash_is_read_as_it_is_written() {
        let hash = TokenHash::of(b"abc");
        let text = "sha256:ba7816bf8f01cfea414140de5dae2223b00361a396177a9cb410ff61f20015ad";
        assert_eq!(hash.to_string(), text);
        assert_eq!(TokenHash::parse(text), Some(hash));
        assert_eq!(TokenHash::parse(&text.replace("ba78", "BA78")), Some(hash));
        for (name, text) in [
            ("no algorithm", text.trim_start_matches("sha256:")),
            ("too short", text.trim_end_matches('d')),
            ("too long", &format!("{text}00")),
            ("no digit", &text.replace('f', "g")),
            ("empty", ""),
        ] {
            assert_eq!(TokenHash::parse(text), None, "{name}");
        }
    }

    #[test]
    fn tokens_have_256_random_bits() {
        let (one, other) = (Token::create().unwrap(), Token::create().unwrap());
        assert_eq!(one.secret().len(), PREFIX.len() + 64);
        assert_ne!(one.secret(), other.secret());
        assert!(one.hash().is(&TokenHash::of(one.secret().as_bytes())));
        assert!(!one.hash().is(&other.hash()));
    }
}
