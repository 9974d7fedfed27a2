//! Checks a JWT: its signature by a key of the provider, and then its claims. The type of the key decides the algorithm,
//! RS256 or ES256, and a token that names another one is refused.

use base64::prelude::{BASE64_URL_SAFE_NO_PAD, Engine as _};
use ombre_release::duration::Moment;
use ring::signature::{
    ECDSA_P256_SHA256_FIXED, RSA_PKCS1_2048_8192_SHA256, RsaPublicKeyComponents, UnparsedPublicKey,
};
use serde::Deserialize;
use serde_json::{Map, Value};

use super::error::OidcError;
use super::settings::OidcSettings;
use crate::access::identity::{Identity, OidcUser, Proven};
use crate::terminal::is_invisible;

/// How far the provider's clock may be ahead, in seconds.
const LEEWAY: f64 = 60.0;
const LONGEST_NAME: usize = 255;

/// A public key of the provider (RFC 7517).
#[derive(Default, Deserialize)]
#[serde(default)]
pub(super) struct Jwk {
    kid: Option<String>,
    r#use: Option<String>,
    kty: String,
    crv: String,
    n: String,
    e: String,
    x: String,
    y: String,
}

/// A JWT that is not checked yet.
pub(super) struct Jwt<'a> {
    header: Header,
    claims: Map<String, Value>,
    signed: &'a str,
    signature: Vec<u8>,
}

/// What the claims must say.
pub(super) struct Expectation<'a> {
    pub(super) settings: &'a OidcSettings,
    pub(super) audience: &'a str,
    pub(super) nonce: Option<&'a str>,
    pub(super) now: Moment,
}

#[derive(Deserialize)]
struct Header {
    alg: String,
    kid: Option<String>,
    crit: Option<Value>,
}

impl Jwk {
    /// Whether a JWT with this `kid` may mean this key.
    pub(super) fn is_named(&self, id: Option<&str>) -> bool {
        let signs = self.r#use.as_ref().is_none_or(|it| it == "sig");
        signs && (id.is_none() || id == self.kid.as_deref())
    }

    fn verify(&self, jwt: &Jwt<'_>) -> Option<()> {
        let (message, signature) = (jwt.signed.as_bytes(), &jwt.signature);
        match (&*self.kty, &*self.crv, &*jwt.header.alg) {
            ("RSA", _, "RS256") => {
                let (mut n, e) = (decode(&self.n)?, decode(&self.e)?);
                // Some providers write a sign byte, which ring refuses.
                n.drain(..n.iter().position(|byte| *byte != 0)?);
                RsaPublicKeyComponents { n, e }
                    .verify(&RSA_PKCS1_2048_8192_SHA256, message, signature)
                    .ok()
            }
            ("EC", "P-256", "ES256") => {
                let uncompressed = [vec![4], decode(&self.x)?, decode(&self.y)?].concat();
                UnparsedPublicKey::new(&ECDSA_P256_SHA256_FIXED, uncompressed)
                    .verify(message, signature)
                    .ok()
            }
            _ => None,
        }
    }
}

impl<'a> Jwt<'a> {
    pub(super) fn parse(token: &'a str) -> Result<Self, OidcError> {
        let parse = || {
            let (signed, signature) = token.rsplit_once('.')?;
            let (header, claims) = signed.split_once('.')?;
            Some(Self {
                header: serde_json::from_slice(&decode(header)?).ok()?,
                claims: serde_json::from_slice(&decode(claims)?).ok()?,
                signed,
                signature: decode(signature)?,
            })
        };
        parse().ok_or(OidcError::Invalid("it cannot be read"))
    }

    pub(super) fn key_id(&self) -> Option<&str> {
        self.header.kid.as_deref()
    }

    /// The user, if one of these keys has signed it and its claims are as expected.
    pub(super) fn verify(
        &self,
        keys: &[Jwk],
        expected: &Expectation<'_>,
    ) -> Result<Proven, OidcError> {
        let Expectation {
            settings,
            audience,
            nonce,
            now,
        } = *expected;
        let require = |holds: bool, problem| holds.then_some(()).ok_or(OidcError::Invalid(problem));
        let mut keys = keys.iter().filter(|key| key.is_named(self.key_id()));
        let is_signed = keys.any(|key| key.verify(self).is_some());
        require(
            is_signed,
            "no key of the provider has signed it with RS256 or ES256",
        )?;
        require(self.header.crit.is_none(), "it needs an extension")?;
        require(
            self.text("iss") == Some(&settings.issuer),
            "it has another issuer",
        )?;
        require(
            self.texts("aud").any(|it| it == audience),
            "it has another audience",
        )?;
        let is_own =
            self.text("nonce") == nonce && self.text("azp").is_none_or(|it| it == audience);
        require(nonce.is_none() || is_own, "it belongs to another sign-in")?;
        let seconds = |claim| {
            self.claims
                .get(claim)
                .and_then(Value::as_f64)
                .unwrap_or_default()
        };
        let now = now.unix_millis() as f64 / 1000.0;
        require(seconds("nbf") <= now + LEEWAY, "its time has not come")?;
        require(seconds("exp") > now, "it has expired")?;
        let name = self
            .name(settings)
            .ok_or(OidcError::Invalid("it names no user"))?;
        let groups = self.texts(settings.groups_claim.as_deref().unwrap_or("groups"));
        Ok(Proven {
            identity: Identity::User(OidcUser {
                issuer: settings.issuer.clone(),
                name: name.to_owned(),
                groups: groups.map(str::to_owned).collect(),
            }),
            expires: Moment::from_unix_millis((seconds("exp") * 1000.0) as u64),
        })
    }

    /// The name for the history, where a blank or a control character could forge an actor. `sub` replaces such a name, and
    /// an address that the user has only claimed.
    fn name(&self, settings: &OidcSettings) -> Option<&str> {
        let claim = settings.name_claim.as_deref().unwrap_or("email");
        let verified = self.claims.get("email_verified");
        let is_trusted = claim != "email" || verified.is_none_or(|it| it == true || it == "true");
        let names = [self.text(claim).filter(|_| is_trusted), self.text("sub")];
        names.into_iter().flatten().find(|name| {
            let is_odd = |letter: char| letter.is_whitespace() || is_invisible(letter);
            (1..=LONGEST_NAME).contains(&name.len()) && !name.contains(is_odd)
        })
    }

    fn text(&self, claim: &str) -> Option<&str> {
        self.claims.get(claim)?.as_str()
    }

    /// A claim that is one text or a list of them.
    fn texts(&self, claim: &str) -> impl Iterator<Item = &str> {
        let list = self.claims.get(claim).and_then(Value::as_array);
        list.into_iter()
            .flatten()
            .filter_map(Value::as_str)
            .chain(self.text(claim))
    }
}

fn decode(text: &str) -> Option<Vec<u8>> {
    BASE64_URL_SAFE_NO_PAD
        .decode(text.trim_end_matches('='))
        .ok()
}
