//! Principals that prove themselves with a JWT of their platform: a GitHub Actions workflow, or a Kubernetes service account.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::Arc;

use ombre_language::Field;
use serde::Deserialize;

use super::settings::{OidcSettings, secure_url};
use crate::identity::Workload;
use crate::principal::{Principal, is_word};

/// The block `jwt` of a principal.
#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct RawJwt {
    issuer: String,
    audience: String,
    repository: Option<String>,
    service_account: Option<String>,
    #[serde(default)]
    claims: BTreeMap<String, String>,
    keys_file: Option<PathBuf>,
}

/// The tokens that prove a principal.
#[derive(Clone, Debug)]
pub struct WorkloadRule {
    pub principal: Arc<Principal>,
    pub(super) issuer: String,
    pub(super) audience: String,
    /// INVARIANT: has `repository` or `sub`. These issuers sign tokens for anybody, with any audience.
    claims: BTreeMap<String, String>,
    /// The issuer's keys, if they cannot be discovered.
    pub(super) keys_file: Option<PathBuf>,
}

impl WorkloadRule {
    /// Checks a rule against the people's provider and the rules before it.
    pub fn new(
        at: &Field<'_>,
        raw: &RawJwt,
        principal: Arc<Principal>,
        people: Option<&OidcSettings>,
        earlier: &[Self],
    ) -> Self {
        let issuer = at.key("issuer");
        if raw.keys_file.is_none() && secure_url(&raw.issuer).is_none() {
            issuer.error("is not an `https://` address: write it as in the token's `iss` claim");
        }
        if people.is_some_and(|people| people.issuer == raw.issuer) {
            issuer.error("is also `oidc.issuer`: an issuer serves either people or workloads");
        }
        if raw.audience.is_empty() {
            at.key("audience")
                .error("is empty: write the token's `aud` claim, such as `ombre`");
        }
        let mut claims = raw.claims.clone();
        if let Some((claim, value)) = subject(at, raw)
            && claims.insert(claim.to_owned(), value).is_some()
        {
            at.key("claims").error(format!(
                "has `{claim}`, which the rule sets itself: remove it"
            ));
        }
        let rule = Self {
            principal,
            issuer: raw.issuer.clone(),
            audience: raw.audience.clone(),
            claims,
            keys_file: raw.keys_file.clone(),
        };
        for other in earlier.iter().filter(|other| other.issuer == rule.issuer) {
            let name = &other.principal.name;
            if other.keys_file != rule.keys_file {
                at.error(format!(
                    "has the issuer of `{name}` with other keys: give both the same `keys_file`"
                ));
            } else if other.audience == rule.audience && other.accepts(&rule.claims) {
                at.error(format!("never applies, because `{name}` matches its tokens first: put the narrower rule first"));
            }
        }
        rule
    }

    /// Whether a verified token is one of them.
    pub fn matches(&self, workload: &Workload) -> bool {
        workload.issuer == self.issuer
            && workload.audiences.contains(&self.audience)
            && self.accepts(&workload.claims)
    }

    fn accepts(&self, claims: &BTreeMap<String, String>) -> bool {
        self.claims
            .iter()
            .all(|(name, value)| claims.get(name) == Some(value))
    }
}

/// The claim that names the repository or the service account.
fn subject(at: &Field<'_>, raw: &RawJwt) -> Option<(&'static str, String)> {
    let pair = |key: &str, text: &str, form: &str| {
        let parts = text.split_once('/');
        if !parts.is_some_and(|(first, second)| is_word(first, b"-_.") && is_word(second, b"-_.")) {
            at.key(key).error(format!(
                "`{text}` is not of the form `{form}`: write the exact name, without wildcards"
            ));
        }
    };
    match (&raw.repository, &raw.service_account) {
        (Some(repository), None) => {
            pair("repository", repository, "owner/name");
            Some(("repository", repository.clone()))
        }
        (None, Some(account)) => {
            pair("service_account", account, "namespace/name");
            Some((
                "sub",
                format!("system:serviceaccount:{}", account.replace('/', ":")),
            ))
        }
        _ => {
            at.error("give either `repository` or `service_account`: the issuer signs tokens for everybody else too");
            None
        }
    }
}
