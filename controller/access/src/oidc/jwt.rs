//! Checks a JWT with `jsonwebtoken`. The type of the provider's key decides the algorithm, RS256 or ES256, and a token
//! that names another one is refused.

use jsonwebtoken::errors::ErrorKind;
use jsonwebtoken::{Algorithm, DecodingKey, Validation};
use serde::Deserialize;
use serde_json::Value;

use super::claims::Claims;
use super::error::OidcError;
use super::ring_backend;

/// A JSON Web Key Set.
#[derive(Deserialize)]
pub(super) struct KeySet {
    keys: Vec<Value>,
}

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

impl KeySet {
    /// The keys that can be read. RFC 7517 has the others ignored.
    pub(super) fn usable(self) -> Vec<Jwk> {
        let keys = self.keys.into_iter().filter_map(|mut key| {
            key.as_object_mut()?.retain(|_, value| !value.is_null());
            serde_json::from_value(key).ok()
        });
        keys.collect()
    }
}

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

    /// The issuer that it names. This only selects the keys to verify it with.
    pub(super) fn claimed_issuer(&self) -> Option<String> {
        let decoded = jsonwebtoken::dangerous::insecure_decode::<Value>(self.token).ok()?;
        decoded.claims.get("iss")?.as_str().map(str::to_owned)
    }

    /// Its claims, if one of these keys has signed it as this issuer, for one of these audiences.
    pub(super) fn verify(
        &self,
        keys: &[Jwk],
        issuer: &str,
        audiences: &[&str],
    ) -> Result<Claims, OidcError> {
        ring_backend::install();
        let keys = keys.iter().filter(|key| key.is_named(self.key_id()));
        for (algorithm, key) in keys.filter_map(Jwk::decoding_key) {
            let mut validation = Validation::new(algorithm);
            validation.set_required_spec_claims(&["iss", "aud"]);
            validation.set_issuer(&[issuer]);
            validation.set_audience(audiences);
            // The library has one leeway for both ends, and an expired token gets none here.
            validation.validate_exp = false;
            let decoded = jsonwebtoken::decode::<Claims>(self.token, &key, &validation);
            let problem = match decoded.map_err(|error| error.into_kind()) {
                Ok(decoded) => return Ok(decoded.claims),
                Err(ErrorKind::InvalidSignature | ErrorKind::InvalidAlgorithm) => continue,
                Err(ErrorKind::MissingRequiredClaim(claim)) if claim == "aud" => {
                    "the audience does not match"
                }
                Err(ErrorKind::InvalidAudience) => "the audience does not match",
                Err(ErrorKind::InvalidIssuer | ErrorKind::MissingRequiredClaim(_)) => {
                    "the issuer does not match"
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
