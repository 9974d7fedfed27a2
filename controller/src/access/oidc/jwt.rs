//! Checks a JWT with `jsonwebtoken`, and reads the user from its claims. The type of the provider's key decides the
//! algorithm, RS256 or ES256, and a token that names another one is refused.

use jsonwebtoken::errors::ErrorKind;
use jsonwebtoken::{Algorithm, DecodingKey, Validation};
use ombre_release::duration::Moment;
use serde::Deserialize;
use serde_json::{Map, Value};

use super::error::OidcError;
use super::ring_backend;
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
    token: &'a str,
    key_id: Option<String>,
}

/// What the claims must say.
pub(super) struct Expectation<'a> {
    pub(super) settings: &'a OidcSettings,
    pub(super) audience: &'a str,
    pub(super) nonce: Option<&'a str>,
    pub(super) now: Moment,
}

/// The claims of a JWT whose signature, issuer and audience are verified.
#[derive(Deserialize)]
struct Claims(Map<String, Value>);

impl Jwk {
    /// Whether a JWT with this `kid` may mean this key.
    pub(super) fn is_named(&self, id: Option<&str>) -> bool {
        let signs = self.r#use.as_ref().is_none_or(|it| it == "sig");
        signs && (id.is_none() || id == self.kid.as_deref())
    }

    fn decoding_key(&self) -> Option<(Algorithm, DecodingKey)> {
        // Some providers pad them.
        let [n, e, x, y] = [&self.n, &self.e, &self.x, &self.y].map(|it| it.trim_end_matches('='));
        match (&*self.kty, &*self.crv) {
            ("RSA", _) => Some((
                Algorithm::RS256,
                DecodingKey::from_rsa_components(n, e).ok()?,
            )),
            ("EC", "P-256") => Some((
                Algorithm::ES256,
                DecodingKey::from_ec_components(x, y).ok()?,
            )),
            _ => None,
        }
    }
}

impl<'a> Jwt<'a> {
    pub(super) fn parse(token: &'a str) -> Result<Self, OidcError> {
        let header = jsonwebtoken::decode_header(token);
        let key_id = header
            .map_err(|_| OidcError::Invalid("it cannot be read"))?
            .kid;
        Ok(Self { token, key_id })
    }

    pub(super) fn key_id(&self) -> Option<&str> {
        self.key_id.as_deref()
    }

    /// The user, if one of these keys has signed it and its claims are as expected.
    pub(super) fn verify(
        &self,
        keys: &[Jwk],
        expected: &Expectation<'_>,
    ) -> Result<Proven, OidcError> {
        ring_backend::install();
        let keys = keys.iter().filter(|key| key.is_named(self.key_id()));
        for (algorithm, key) in keys.filter_map(Jwk::decoding_key) {
            let mut validation = Validation::new(algorithm);
            validation.set_required_spec_claims(&["iss", "aud"]);
            validation.set_issuer(&[&expected.settings.issuer]);
            validation.set_audience(&[expected.audience]);
            // The library has one leeway for both ends, and an expired token gets none here.
            validation.validate_exp = false;
            let decoded = jsonwebtoken::decode::<Claims>(self.token, &key, &validation);
            let problem = match decoded.map_err(|error| error.into_kind()) {
                Ok(decoded) => return decoded.claims.user(expected),
                Err(ErrorKind::InvalidSignature | ErrorKind::InvalidAlgorithm) => continue,
                Err(ErrorKind::MissingRequiredClaim(claim)) if claim == "aud" => {
                    "it has another audience"
                }
                Err(ErrorKind::InvalidAudience) => "it has another audience",
                Err(ErrorKind::InvalidIssuer | ErrorKind::MissingRequiredClaim(_)) => {
                    "it has another issuer"
                }
                Err(_) => "it cannot be read",
            };
            return Err(OidcError::Invalid(problem));
        }
        Err(OidcError::Invalid(
            "no key of the provider has signed it with RS256 or ES256",
        ))
    }
}

impl Claims {
    fn user(&self, expected: &Expectation<'_>) -> Result<Proven, OidcError> {
        let Expectation {
            settings,
            audience,
            nonce,
            now,
        } = *expected;
        let require = |holds: bool, problem| holds.then_some(()).ok_or(OidcError::Invalid(problem));
        let is_own =
            self.text("nonce") == nonce && self.text("azp").is_none_or(|it| it == audience);
        require(nonce.is_none() || is_own, "it belongs to another sign-in")?;
        let seconds = |claim| {
            self.0
                .get(claim)
                .and_then(Value::as_f64)
                .unwrap_or_default()
        };
        let now = now.unix_millis() as f64 / 1000.0;
        require(seconds("nbf") <= now + LEEWAY, "it is not valid yet")?;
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
        let verified = self.0.get("email_verified");
        let is_trusted = claim != "email" || verified.is_none_or(|it| it == true || it == "true");
        let names = [self.text(claim).filter(|_| is_trusted), self.text("sub")];
        names.into_iter().flatten().find(|name| {
            let is_odd = |letter: char| letter.is_whitespace() || is_invisible(letter);
            (1..=LONGEST_NAME).contains(&name.len()) && !name.contains(is_odd)
        })
    }

    fn text(&self, claim: &str) -> Option<&str> {
        self.0.get(claim)?.as_str()
    }

    /// A claim that is one text or a list of them.
    fn texts(&self, claim: &str) -> impl Iterator<Item = &str> {
        let list = self.0.get(claim).and_then(Value::as_array);
        list.into_iter()
            .flatten()
            .filter_map(Value::as_str)
            .chain(self.text(claim))
    }
}
