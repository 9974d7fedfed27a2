//! Reads who a verified JWT is about.

use ombre_release::duration::Moment;
use ombre_runtime::terminal::is_invisible;
use serde::Deserialize;
use serde_json::{Map, Value};

use super::error::OidcError;
use super::settings::OidcSettings;
use crate::identity::{OidcUser, Workload};

/// How far the provider's clock may be ahead, in seconds.
const LEEWAY: f64 = 60.0;
const LONGEST_NAME: usize = 255;

/// The claims of a JWT whose signature, issuer and audience are verified, or the provider's answer at `userinfo`.
#[derive(Deserialize)]
pub(super) struct Claims(Map<String, Value>);

impl Claims {
    /// When the token expires, if it is valid now.
    pub(super) fn expiry(&self, now: Moment) -> Result<Moment, OidcError> {
        let seconds = |claim| {
            self.0
                .get(claim)
                .and_then(Value::as_f64)
                .unwrap_or_default()
        };
        let now = now.unix_millis() as f64 / 1000.0;
        require(seconds("nbf") <= now + LEEWAY, "it is not valid yet")?;
        require(seconds("exp") > now, "it has expired")?;
        Ok(Moment::from_unix_millis((seconds("exp") * 1000.0) as u64))
    }

    /// Checks that an ID token answers this sign-in.
    pub(super) fn check_sign_in(&self, client_id: &str, nonce: &str) -> Result<(), OidcError> {
        let is_own =
            self.text("nonce") == Some(nonce) && self.text("azp").is_none_or(|it| it == client_id);
        require(is_own, "it belongs to another sign-in")
    }

    /// Adds what `userinfo` says of the same user. A mark that only the ID token has, such as `xms_edov`, still counts.
    pub(super) fn with_userinfo(mut self, userinfo: Self) -> Result<Self, OidcError> {
        let is_same_user = self
            .text("sub")
            .is_some_and(|it| userinfo.text("sub") == Some(it));
        require(is_same_user, "its `sub` differs from that of `userinfo`")?;
        let known = userinfo.0.into_iter().filter(|(_, value)| !value.is_null());
        self.0.extend(known);
        Ok(self)
    }

    pub(super) fn user(&self, settings: &OidcSettings) -> Result<OidcUser, OidcError> {
        let name = self.name(settings.name_claim.as_deref().unwrap_or("email"));
        Ok(OidcUser {
            issuer: settings.issuer.clone(),
            name: name
                .ok_or(OidcError::Invalid("it names no user"))?
                .to_owned(),
            groups: self.groups(settings.groups_claim.as_deref().unwrap_or("groups"))?,
        })
    }

    pub(super) fn workload(&self, issuer: &str) -> Workload {
        let texts = self.0.iter().filter_map(|(name, value)| match value {
            Value::String(text) => Some((name.clone(), text.clone())),
            Value::Number(_) | Value::Bool(_) => Some((name.clone(), value.to_string())),
            _ => None,
        });
        Workload {
            issuer: issuer.to_owned(),
            audiences: self.texts("aud").map(str::to_owned).collect(),
            claims: texts.collect(),
        }
    }

    /// The name for the history, where a blank or a control character could forge an actor. `sub` replaces such a name, and
    /// one that is not verified.
    fn name(&self, claim: &str) -> Option<&str> {
        let preferred = self
            .text(claim)
            .filter(|name| self.is_verified(claim, name));
        preferred.into_iter().chain(self.text("sub")).find(|name| {
            let is_odd = |letter: char| letter.is_whitespace() || is_invisible(letter);
            (1..=LONGEST_NAME).contains(&name.len()) && !name.contains(is_odd)
        })
    }

    fn groups(&self, claim: &str) -> Result<Vec<String>, OidcError> {
        if self.get(claim).is_none() {
            // Entra ID leaves out more than 200 groups, and sets one of these instead.
            let is_elsewhere = self.get(&format!("_claim_names.{claim}")).is_some();
            return Err(match is_elsewhere || self.get("hasgroups").is_some() {
                true => OidcError::TooManyGroups(claim.to_owned()),
                false => OidcError::NoGroupsClaim(claim.to_owned()),
            });
        }
        let (verified, claimed): (Vec<_>, Vec<_>) = self
            .texts(claim)
            .partition(|it| self.is_verified(claim, it));
        match verified.is_empty() && !claimed.is_empty() {
            true => Err(OidcError::Unverified(claim.to_owned())),
            false => Ok(verified.into_iter().map(str::to_owned).collect()),
        }
    }

    /// Users choose their own address at many providers, which then mark it: `email_verified`, `phone_number_verified`, or
    /// Entra ID's `xms_edov`. The mark also counts where another claim repeats the address.
    fn is_verified(&self, claim: &str, value: &str) -> bool {
        let is_email = claim.ends_with("mail")
            || claim.ends_with("emails")
            || self.texts("email").any(|it| it.eq_ignore_ascii_case(value));
        let own = format!("{claim}_verified");
        let of_email = ["email_verified", "xms_edov"]
            .into_iter()
            .filter(|_| is_email);
        let mut marks = of_email
            .chain([&*own])
            .filter_map(|mark| find(&self.0, mark));
        marks.all(|it| it == true || it == "true" || it == 1 || it == "1")
    }

    fn get(&self, claim: &str) -> Option<&Value> {
        find(&self.0, claim).filter(|value| !value.is_null())
    }

    fn text(&self, claim: &str) -> Option<&str> {
        self.get(claim)?.as_str()
    }

    /// A claim that is one text or a list of them.
    fn texts(&self, claim: &str) -> impl Iterator<Item = &str> + use<'_> {
        let list = self.get(claim).and_then(Value::as_array);
        list.into_iter()
            .flatten()
            .filter_map(Value::as_str)
            .chain(self.text(claim))
    }
}

/// The claim with this name, or else at this path, such as `realm_access.roles`. A name in the path may have dots itself.
fn find<'a>(claims: &'a Map<String, Value>, path: &str) -> Option<&'a Value> {
    claims.get(path).or_else(|| {
        path.match_indices('.').find_map(|(dot, _)| {
            let inner = claims.get(path.get(..dot)?)?.as_object()?;
            find(inner, path.get(dot + 1..)?)
        })
    })
}

fn require(holds: bool, problem: &'static str) -> Result<(), OidcError> {
    holds.then_some(()).ok_or(OidcError::Invalid(problem))
}
