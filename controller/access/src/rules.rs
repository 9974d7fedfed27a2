//! Who has access: the content of an access file, or what holds without one.

use std::sync::Arc;

use ombre_listen::CertificateNames;

use super::oidc::{OidcSettings, WorkloadRule};
use super::permission::{Permission, Role};
use super::principal::Principal;
use super::token::TokenHash;

/// The name of the principal with the token in the state directory.
pub(crate) const ADMIN_TOKEN: &str = "admin-token";

/// Who has access, by which proof.
#[derive(Clone, Debug, Default)]
pub struct AccessRules {
    /// Whether `/metrics` is open.
    pub open_metrics: bool,
    /// Whether `/readyz` is open.
    pub open_readiness: bool,
    /// All principals, in the order of the file.
    pub members: Vec<Member>,
    /// The OIDC provider, and the roles of its groups.
    pub oidc: Option<Arc<OidcSettings>>,
    /// The principals that a JWT of their platform proves, in the order of the file.
    pub workloads: Arc<[WorkloadRule]>,
}

/// A principal and its proofs, each of which is enough.
#[derive(Clone, Debug)]
pub struct Member {
    /// The principal.
    pub principal: Arc<Principal>,
    /// The hashes of its tokens. Two are valid while one is being replaced.
    pub tokens: Vec<TokenHash>,
    /// The name that its client certificate must have.
    pub certificate: Option<CertificateName>,
}

/// A name in a client certificate.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum CertificateName {
    /// A DNS name, without regard to case. `*` stands for one label.
    Dns(String),
    /// A SPIFFE ID: trust domain and whole path.
    Spiffe(String),
}

impl AccessRules {
    /// Without an access file: the token in the state directory allows everything.
    pub(crate) fn of_admin_token(hash: TokenHash) -> Self {
        let principal = Principal::of_all_services(ADMIN_TOKEN, Role::Admin);
        Self {
            open_metrics: true,
            open_readiness: true,
            members: vec![Member {
                principal: Arc::new(principal),
                tokens: vec![hash],
                certificate: None,
            }],
            ..Self::default()
        }
    }

    /// Whether a route with this permission is open to everybody.
    pub(crate) const fn are_open_for(&self, permission: Permission) -> bool {
        match permission {
            Permission::Open => true,
            Permission::Metrics => self.open_metrics,
            Permission::Readiness => self.open_readiness,
            _ => false,
        }
    }

    /// The principal with this token.
    pub fn with_token(&self, token: &[u8]) -> Option<&Arc<Principal>> {
        self.with_hash(&TokenHash::of(token))
    }

    /// The principal whose token has this hash. All are compared, so that the time does not show which one matches.
    pub(crate) fn with_hash(&self, hash: &TokenHash) -> Option<&Arc<Principal>> {
        let tokens = self.members.iter().flat_map(|member| {
            let tokens = member.tokens.iter();
            tokens.map(|known| (known, &member.principal))
        });
        tokens.fold(None, |found, (known, principal)| {
            if known.is(hash) {
                Some(principal)
            } else {
                found
            }
        })
    }

    /// The first principal with a name of this certificate.
    pub(crate) fn with_certificate(&self, names: &CertificateNames) -> Option<&Arc<Principal>> {
        let mut members = self.members.iter();
        let found = members.find(|member| {
            let expected = member.certificate.as_ref();
            expected.is_some_and(|expected| names.iter().any(|name| expected.is(name)))
        });
        found.map(|member| &member.principal)
    }
}

impl CertificateName {
    /// Whether this is the name, as it is in the certificate.
    pub fn is(&self, name: &str) -> bool {
        match self {
            Self::Spiffe(id) => id == name,
            // A URI is no DNS name, whatever the pattern is.
            Self::Dns(_) if name.contains(['/', ':']) => false,
            Self::Dns(pattern) => {
                let same = |(expected, found): (&str, &str)| {
                    expected == "*" || expected.eq_ignore_ascii_case(found)
                };
                let (expected, found) = (pattern.split('.'), name.split('.'));
                expected.clone().count() == found.clone().count() && expected.zip(found).all(same)
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn certificate_name_must_match_as_a_whole() {
        let dns = |name: &str| CertificateName::Dns(name.to_owned());
        let spiffe = |id: &str| CertificateName::Spiffe(id.to_owned());
        for (expected, name, result) in [
            (dns("e1.example.com"), "E1.example.com", true),
            (dns("e1.example.com"), "e1", false),
            (dns("e1.example.com"), "e1.example.com.evil.org", false),
            (dns("*.example.com"), "e1.example.com", true),
            (dns("*.example.com"), "a.e1.example.com", false),
            (dns("*.example.com"), "example.com", false),
            (dns("*.*"), "spiffe://mesh.example/e1", false),
            (
                spiffe("spiffe://mesh/ns/x/e1"),
                "spiffe://mesh/ns/x/e1",
                true,
            ),
            (
                spiffe("spiffe://mesh/ns/x/e1"),
                "spiffe://other/ns/x/e1",
                false,
            ),
            (
                spiffe("spiffe://mesh/ns/x/e1"),
                "spiffe://mesh/ns/y/e1",
                false,
            ),
            (spiffe("spiffe://mesh/ns/x/e1"), "e1", false),
        ] {
            assert_eq!(expected.is(name), result, "{expected:?} {name}");
        }
    }
}
