//! The access file: as people write it, and its check.

use std::collections::BTreeSet;
use std::path::Path;
use std::sync::Arc;

use ombre_language::Field;
use ombre_language::load::{SourceFile, check_api_version, load_other};
use ombre_language::problem::{Problem, Problems};
use ombre_runtime::files::Reader;
use serde::Deserialize;

use super::oidc::{OidcSettings, RawJwt, WorkloadRule, secure_url};
use super::permission::Role;
use super::principal::{Principal, ServicePatterns, is_word};
use super::rules::{ADMIN_TOKEN, AccessRules, CertificateName, Member};
use super::token::{PREFIX, TokenHash};
use super::{ADMIN_SOCKET, LOCAL_SOCKET};

const LONGEST_NAME: usize = 64;

#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
struct RawAccess {
    #[serde(rename = "apiVersion")]
    api_version: String,
    #[serde(default = "PublicRoute::usual")]
    public: Vec<PublicRoute>,
    principals: Vec<RawPrincipal>,
    oidc: Option<OidcSettings>,
}

/// What is open without proof.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "snake_case")]
enum PublicRoute {
    Metrics,
    Readyz,
}

#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
struct RawPrincipal {
    name: String,
    role: Role,
    services: Option<Vec<String>>,
    #[serde(default)]
    tokens: Vec<String>,
    certificate: Option<RawCertificate>,
    jwt: Option<RawJwt>,
}

#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
struct RawCertificate {
    dns: Option<String>,
    spiffe: Option<String>,
}

impl PublicRoute {
    fn usual() -> Vec<Self> {
        vec![Self::Metrics, Self::Readyz]
    }
}

/// Reads an access file.
///
/// # Errors
/// Every mistake in it. No message contains a token.
pub fn load(path: &Path) -> Result<AccessRules, Problems> {
    let file = Reader::default().file(path);
    parse(SourceFile {
        name: file.path,
        text: file.text?,
    })
}

/// The same for a file that was read.
///
/// # Errors
/// As [`load`].
pub(crate) fn parse(source: SourceFile) -> Result<AccessRules, Problems> {
    load_other(source, check).map_err(|problems| without_tokens(&problems))
}

fn check(root: &Field<'_>, raw: RawAccess) -> AccessRules {
    check_api_version(root, &raw.api_version);
    let mut known = BTreeSet::new();
    let principals = root.key("principals");
    let (mut members, mut workloads) = (Vec::new(), Vec::new());
    for (at, principal) in principals.items(&raw.principals) {
        let member = member(&at, principal, &mut known);
        if let Some(jwt) = &principal.jwt {
            let (principal, people) = (Arc::clone(&member.principal), raw.oidc.as_ref());
            workloads.push(WorkloadRule::new(
                &at.key("jwt"),
                jwt,
                principal,
                people,
                &workloads,
            ));
        }
        members.push(member);
    }
    AccessRules {
        open_metrics: raw.public.contains(&PublicRoute::Metrics),
        open_readiness: raw.public.contains(&PublicRoute::Readyz),
        members,
        workloads: workloads.into(),
        oidc: raw
            .oidc
            .inspect(|oidc| check_oidc(&root.key("oidc"), oidc))
            .map(Arc::new),
    }
}

fn check_oidc(at: &Field<'_>, oidc: &OidcSettings) {
    if secure_url(&oidc.issuer).is_none() {
        at.key("issuer")
            .error("is not an `https://` address: write it as the provider does");
    }
    if !oidc.scopes.iter().any(|scope| scope == "openid") {
        at.key("scopes").error("lacks `openid`: add it");
    }
    for (at, group) in at.key("groups").items(&oidc.groups) {
        if !OidcSettings::ROLES.contains(&group.role) {
            at.key("role")
                .error("is not a role for a group: use `viewer`, `operator` or `admin`");
        }
        patterns(&at.key("services"), &group.services);
    }
}

/// Checks a principal. `known` has the names and proofs of those before it.
fn member(at: &Field<'_>, raw: &RawPrincipal, known: &mut BTreeSet<String>) -> Member {
    let mut only_once = |at: &Field<'_>, text: String| {
        if !known.insert(text) {
            at.error("is a duplicate: names and credentials must be unique across principals");
        }
    };
    let name = at.key("name");
    check_name(&name, &raw.name);
    only_once(&name, format!("name {}", raw.name));
    let mut tokens = Vec::new();
    for (at, text) in at.key("tokens").items(&raw.tokens) {
        let Some(hash) = TokenHash::parse(text) else {
            at.error("is not the hash of a token: write `sha256:` and 64 digits, as `ombre token create` prints them");
            continue;
        };
        only_once(&at, hash.to_string());
        tokens.push(hash);
    }
    let certificate = raw.certificate.as_ref().and_then(|raw| {
        let at = at.key("certificate");
        let name = certificate(&at, raw)?;
        only_once(&at, format!("certificate {name:?}"));
        Some(name)
    });
    if raw.tokens.is_empty() && raw.certificate.is_none() && raw.jwt.is_none() {
        at.error("has no credentials: add `tokens`, a `certificate` or a `jwt`");
    }
    if raw.jwt.is_some() && raw.role == Role::Envoy {
        at.key("jwt")
            .error("is not accepted from Envoys: use `tokens` or a `certificate`");
    }
    let principal = Principal {
        name: raw.name.clone(),
        role: raw.role,
        services: services(&at.key("services"), raw),
    };
    Member {
        principal: Arc::new(principal),
        tokens,
        certificate,
    }
}

fn check_name(at: &Field<'_>, name: &str) {
    if name.len() > LONGEST_NAME || !is_word(name, b"-_.@") {
        at.error(format!(
            "`{name}` is not a name: use 1 to {LONGEST_NAME} letters, digits, `-`, `_`, `.` and `@`"
        ));
    }
    if [ADMIN_TOKEN, ADMIN_SOCKET, LOCAL_SOCKET].contains(&name) {
        at.error(format!("`{name}` is reserved: use another name"));
    }
}

fn services(at: &Field<'_>, raw: &RawPrincipal) -> ServicePatterns {
    match (&raw.services, raw.role) {
        (None, Role::Envoy) => ServicePatterns::all(),
        (services, _) => patterns(at, services.as_deref().unwrap_or_default()),
    }
}

fn patterns(at: &Field<'_>, patterns: &[String]) -> ServicePatterns {
    if patterns.is_empty() {
        at.error("is missing: list the services, like `[\"shop-*\"]`, or `[\"*\"]` for all");
    }
    for (at, pattern) in at.items(patterns) {
        if !is_word(pattern, b"-_.*") {
            at.error(format!(
                "`{pattern}` is not the name of a service: use letters, digits, `-`, `_`, `.`, and `*` for any text"
            ));
        }
    }
    ServicePatterns::new(patterns.to_vec())
}

fn certificate(at: &Field<'_>, raw: &RawCertificate) -> Option<CertificateName> {
    match (&raw.dns, &raw.spiffe) {
        (Some(name), None) => {
            let is_label = |label: &str| label == "*" || is_word(label, b"-_");
            if !name.split('.').all(is_label) || name.split('.').all(|label| label == "*") {
                at.key("dns").error(format!(
                    "`{name}` is not a DNS name: write one like `edge-1.example.com`, or `*.edge.example.com`"
                ));
            }
            Some(CertificateName::Dns(name.to_ascii_lowercase()))
        }
        (None, Some(id)) => {
            let path = id
                .strip_prefix("spiffe://")
                .and_then(|id| id.split_once('/'));
            let is_id = path.is_some_and(|(domain, path)| {
                !domain.is_empty() && path.split('/').all(|part| is_word(part, b"-_."))
            });
            if !is_id {
                at.key("spiffe").error(format!(
                    "`{id}` is not a SPIFFE ID: write trust domain and whole path, like `spiffe://example.com/ns/edge/sa/envoy`"
                ));
            }
            Some(CertificateName::Spiffe(id.clone()))
        }
        _ => {
            at.error("give either `dns` or `spiffe`");
            None
        }
    }
}

/// The problems without the tokens in them: parsers quote what they do not expect, such as a token in place of its hash.
fn without_tokens(problems: &Problems) -> Problems {
    let hidden = |text: &str| {
        let mut parts = text.split(PREFIX);
        let mut shown = parts.next().unwrap_or_default().to_owned();
        for part in parts {
            shown.push_str(PREFIX);
            shown.push_str("..");
            shown.push_str(part.trim_start_matches(|c: char| c.is_ascii_alphanumeric()));
        }
        shown
    };
    let problems = problems.iter().map(|problem| Problem {
        path: hidden(&problem.path),
        message: hidden(&problem.message),
        ..problem.clone()
    });
    let problems = problems.collect();
    Problems::none_of(problems)
        .err()
        .unwrap_or_else(|| Problem::of_file(String::new(), "the access file cannot be read").into())
}

#[cfg(test)]
mod tests;
