//! The baggage member `ombre-context`, and its encryption.
//!
//! Layout, in base64url: the issuer's ID (4 bytes), the nonce (16), the tag (16) and the ciphertext of Ascon-AEAD128
//! (NIST SP 800-232). The plaintext is postcard, padded with zeros, so a later release can append optional fields.
//!
//! The nonce is a keyed hash of the plaintext. It repeats only together with the whole message, and needs no random
//! numbers, which a wasm host may refuse.

use std::fmt;

use ascon_aead::AsconAead128;
use ascon_aead::aead::{AeadInOut, KeyInit};
use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use serde::{Deserialize, Serialize};
use sha2::{Digest, Sha256};
use siphasher::sip128::SipHasher24;

use crate::measuring::{MintedCookie, UnitKey};
use crate::outcomes::build_tag;
use crate::pins::value::CarriedPin;

/// The key of the baggage member.
pub(crate) const CONTEXT_KEY: &[u8] = b"ombre-context";
/// The longest value of the member.
pub(crate) const MAX_TEXT: usize = MAX_SEALED.div_ceil(3) * 4;

/// A day covers jobs that wait in a queue, and any plausible clock skew.
const LIFETIME_MS: u64 = 24 * 60 * 60 * 1000;
/// One block holds a UUID and a few groups, so the length says nothing about an ordinary unit.
const PADDING_BLOCK: usize = 64;
/// Room for a unit of 256 bytes, 16 groups and a pin.
const MAX_PLAINTEXT: usize = 6 * PADDING_BLOCK;
const HEADER_LENGTH: usize = 4 + 16 + 16;
const MAX_SEALED: usize = HEADER_LENGTH + MAX_PLAINTEXT;

/// The secret of one issuer.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ContextKey {
    issuer: [u8; 4],
    cipher: [u8; 16],
    nonce: [u8; 16],
}

/// Why a request has no usable context.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ContextError {
    /// Its baggage has none.
    Missing,
    /// It is more than a day old.
    Expired,
    /// It is forged or damaged, or its issuer is not a caller of this service.
    Invalid,
}

/// An opened context. Requests reuse its memory.
#[derive(Debug, Default)]
pub(crate) struct Context {
    pub(crate) facts: ContextFacts,
    /// The number of the issuer in this plan.
    pub(crate) issuer: u32,
    unit: Vec<u8>,
    groups: Vec<u8>,
}

/// What the issuer knew of a request, beside its unit and its groups.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct ContextFacts {
    pub(crate) issued_ms: u64,
    pub(crate) client: ClientKind,
    /// Set if the unit is ombre's own cookie.
    pub(crate) cookie: Option<MintedCookie>,
    pub(crate) pin: Option<CarriedPin>,
}

/// Who sent the request to the issuer. Inner services see only the user agent of their caller.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum ClientKind {
    #[default]
    User,
    /// It counts for releases, but not for experiments.
    Robot,
    /// A health check, a monitor or a tester with `X-Stage`. Its successes prove nothing.
    Probe,
    /// It counts only for its own test.
    SmokeTest,
}

impl ContextKey {
    /// The key of a service. It reveals neither the secret nor the key of another service.
    pub fn derive(secret: UnitKey, issuer: &str) -> Self {
        let derive = |purpose: &str| {
            let digest = Sha256::new()
                .chain_update(secret.to_bytes())
                .chain_update(purpose)
                .chain_update(issuer)
                .finalize();
            digest.first_chunk().copied().unwrap_or_default()
        };
        Self {
            issuer: build_tag(Some(issuer)).to_le_bytes(),
            cipher: derive("context cipher\0"),
            nonce: derive("context nonce\0"),
        }
    }

    /// Writes a context to `text`. `unit` is empty if there is none, and `groups` has four bytes for each tag.
    pub(crate) fn seal<'t>(
        &self,
        facts: ContextFacts,
        unit: &[u8],
        groups: &[u8],
        text: &'t mut [u8; MAX_TEXT],
    ) -> Option<&'t [u8]> {
        let mut buffer = [0; MAX_SEALED];
        let plaintext =
            postcard::to_slice(&(facts, unit, groups), buffer.get_mut(HEADER_LENGTH..)?).ok()?;
        let length = HEADER_LENGTH + plaintext.len().next_multiple_of(PADDING_BLOCK);
        let sealed = buffer.get_mut(..length)?;

        let Parts {
            issuer,
            nonce,
            tag,
            body,
        } = Parts::of(sealed)?;
        *issuer = self.issuer;
        *nonce = SipHasher24::new_with_key(&self.nonce).hash(body).as_bytes();
        *tag = self
            .aead()
            .encrypt_inout_detached(&(*nonce).into(), b"", body.into())
            .ok()?
            .into();

        let length = URL_SAFE_NO_PAD.encode_slice(sealed, text).ok()?;
        text.get(..length)
    }

    fn aead(&self) -> AsconAead128 {
        AsconAead128::new(&self.cipher.into())
    }
}

impl fmt::Debug for ContextKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("ContextKey")
    }
}

impl Context {
    /// Replaces this context by the one in `text`, if one of these services has issued it.
    pub(crate) fn open<'k>(
        &mut self,
        text: &[u8],
        issuers: impl Iterator<Item = (u32, &'k ContextKey)>,
        now_ms: u64,
    ) -> Result<&Self, ContextError> {
        self.decrypt(text, issuers).ok_or(ContextError::Invalid)?;
        if now_ms.abs_diff(self.facts.issued_ms) >= LIFETIME_MS {
            return Err(ContextError::Expired);
        }
        Ok(self)
    }

    pub(crate) fn unit(&self) -> Option<&[u8]> {
        (!self.unit.is_empty()).then_some(&self.unit)
    }

    /// The tags of the user's groups at the issuer.
    pub(crate) fn groups(&self) -> impl Iterator<Item = u32> {
        let (tags, _) = self.groups.as_chunks();
        tags.iter().copied().map(u32::from_le_bytes)
    }

    fn decrypt<'k>(
        &mut self,
        text: &[u8],
        mut issuers: impl Iterator<Item = (u32, &'k ContextKey)>,
    ) -> Option<()> {
        let mut buffer = [0; MAX_SEALED];
        let length = URL_SAFE_NO_PAD.decode_slice(text, &mut buffer).ok()?;
        let Parts {
            issuer,
            nonce,
            tag,
            body,
        } = Parts::of(buffer.get_mut(..length)?)?;
        let (number, key) = issuers.find(|(_, key)| key.issuer == *issuer)?;
        key.aead()
            .decrypt_inout_detached(&(*nonce).into(), b"", body.into(), &(*tag).into())
            .ok()?;

        let (facts, unit, groups): (_, &[u8], &[u8]) = postcard::from_bytes(body).ok()?;
        self.facts = facts;
        self.issuer = number;
        unit.clone_into(&mut self.unit);
        groups.clone_into(&mut self.groups);
        Some(())
    }
}

/// The fields of a sealed context, in place.
struct Parts<'b> {
    issuer: &'b mut [u8; 4],
    nonce: &'b mut [u8; 16],
    tag: &'b mut [u8; 16],
    body: &'b mut [u8],
}

impl<'b> Parts<'b> {
    fn of(sealed: &'b mut [u8]) -> Option<Self> {
        let (issuer, rest) = sealed.split_first_chunk_mut()?;
        let (nonce, rest) = rest.split_first_chunk_mut()?;
        let (tag, body) = rest.split_first_chunk_mut()?;
        Some(Self {
            issuer,
            nonce,
            tag,
            body,
        })
    }
}

#[cfg(all(test, not(target_arch = "wasm32")))]
mod tests;
