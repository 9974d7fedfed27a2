//! Who may do what. [`Access`] turns a connection and its token into a [`Principal`] or a refusal. It knows no route:
//! each one names the [`Permission`] that it needs.

pub mod admin_token;
pub(crate) mod file;
pub mod identity;
pub mod oidc;
pub(crate) mod permission;
pub(crate) mod principal;
pub mod raw;
pub mod rules;
pub mod sessions;
mod shared;
pub mod token;

use std::path::{Path, PathBuf};
use std::sync::Arc;

use ombre_listen::{CertificateNames, Peer};
use ombre_runtime::audit::Audit;
use ombre_runtime::store::access::StoreAccess;
use tokio::sync::{mpsc, watch};
use tracing::{error, info};

use file::AccessFile;
use identity::Identity;
use oidc::{OidcSettings, WorkloadRule};
pub use permission::{Permission, Role};
pub use principal::{Principal, ServicePatterns};
use rules::AccessRules;
use shared::SharedAccess;

/// The name of Envoys that use the local socket.
pub(crate) const LOCAL_SOCKET: &str = "local-socket";
/// The name of people who use the admin socket, before their user id.
pub(crate) const ADMIN_SOCKET: &str = "admin-socket";

/// Who has access now. Replaced when the access file changes.
#[derive(Debug, Default)]
pub struct Access {
    /// `None`: there are no valid rules, and only the sockets of this machine have access.
    rules: watch::Sender<Option<Arc<AccessRules>>>,
    problem: watch::Sender<Option<String>>,
}

/// Why a client is no principal. The messages say what to do, and never contain the token.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum AccessError {
    /// No token and no certificate.
    #[error("authentication required: send `Authorization: Bearer <token>`")]
    NoProof,
    /// The header has something else.
    #[error("`Authorization` must be `Bearer <token>`")]
    NoBearer,
    /// No principal has this token.
    #[error("this token is not valid, or has been revoked")]
    UnknownToken,
    /// No principal has a name of the certificate.
    #[error("this client certificate matches no principal in the access file: {0}")]
    UnknownCertificate(CertificateNames),
    /// A user of the OIDC provider has no role.
    #[error("`{0}` is in no group that has a role in the access file")]
    NoGroup(String),
    /// No principal has a `jwt` that matches the token of a workload.
    #[error(
        "no `jwt` rule of the access file matches this token of `{0}`: compare its audience and claims with the rule"
    )]
    NoWorkloadRule(String),
    /// There are no rules.
    #[error(
        "the controller has no valid access file, see its log: only `--admin-socket` on its machine has access"
    )]
    NoRules,
}

impl Access {
    /// Access by a file, which is followed until `stop` becomes true, or else by the token in the state directory.
    pub fn open(
        file: Option<PathBuf>,
        store: &Arc<StoreAccess>,
        audit: &Audit,
        stop: watch::Receiver<bool>,
    ) -> Arc<Self> {
        let access = Arc::new(Self::default());
        let (shared, texts) = store.is_shared().then(mpsc::unbounded_channel).unzip();
        match file.clone() {
            Some(path) => {
                let file = AccessFile::open(path, Arc::clone(&access), audit.clone(), shared);
                tokio::spawn(file.run(stop.clone()));
            }
            None => access.admit_admin_token(store.dir()),
        }
        if let Some(texts) = texts {
            SharedAccess::start(
                Arc::clone(store),
                Arc::clone(&access),
                audit.clone(),
                file,
                texts,
                stop,
            );
        }
        access
    }

    fn admit_admin_token(&self, state_dir: &Path) {
        let path = state_dir.join(admin_token::FILE);
        match admin_token::open(state_dir) {
            Ok(hash) => {
                info!(file = %path.display(), "no --access file: using the admin token");
                self.replace(AccessRules::of_admin_token(hash));
            }
            Err(error) => {
                error!(file = %path.display(), %error, "no admin token: only local sockets have access");
            }
        }
    }

    /// Why the access file of this machine is not the one in force, if that is so.
    pub fn problem(&self) -> Option<String> {
        self.problem.borrow().clone()
    }

    /// Access by these rules.
    #[cfg(any(test, feature = "testing"))]
    pub fn new(rules: AccessRules) -> Self {
        let rules = watch::Sender::new(Some(Arc::new(rules)));
        Self {
            rules,
            ..Self::default()
        }
    }

    /// From now on these rules hold.
    pub fn replace(&self, rules: AccessRules) {
        self.rules.send_replace(Some(Arc::new(rules)));
    }

    /// Tells a connection that stays open when it has to be checked again.
    pub fn subscribe(&self) -> watch::Receiver<Option<Arc<AccessRules>>> {
        self.rules.subscribe()
    }

    /// Whether everybody has this permission.
    pub fn is_open_for(&self, permission: Permission) -> bool {
        match self.rules() {
            Some(rules) => rules.are_open_for(permission),
            None => permission == Permission::Open,
        }
    }

    /// Who asks. `authorization` is the value of the header, or of the xDS metadata, with this name. A token counts
    /// before a certificate. The sockets of this machine need neither.
    ///
    /// # Errors
    /// When nothing proves who asks, or the proof is not valid.
    pub fn identify(
        &self,
        peer: &Peer,
        authorization: Option<&[u8]>,
    ) -> Result<Arc<Principal>, AccessError> {
        let certificate = match peer {
            Peer::LocalSocket => return Ok(built_in(LOCAL_SOCKET.to_owned(), Role::Envoy)),
            Peer::AdminSocket { uid } => {
                return Ok(built_in(format!("{ADMIN_SOCKET}:{uid}"), Role::Admin));
            }
            Peer::Network { certificate } => certificate,
        };
        let rules = self.rules().ok_or(AccessError::NoRules)?;
        if let Some(authorization) = authorization {
            let token = bearer(authorization).ok_or(AccessError::NoBearer)?;
            let principal = rules.with_token(token).cloned();
            return principal.ok_or(AccessError::UnknownToken);
        }
        let names = certificate.as_ref().ok_or(AccessError::NoProof)?;
        let principal = rules.with_certificate(names).cloned();
        principal.ok_or_else(|| AccessError::UnknownCertificate(CertificateNames::clone(names)))
    }

    /// The principal that an identity is now.
    ///
    /// # Errors
    /// When the rules do not have its token or one of its groups.
    pub fn principal_of(&self, identity: &Identity) -> Result<Arc<Principal>, AccessError> {
        let rules = self.rules().ok_or(AccessError::NoRules)?;
        match identity {
            Identity::Token(hash) => rules
                .with_hash(hash)
                .cloned()
                .ok_or(AccessError::UnknownToken),
            Identity::User(user) => {
                let principal = rules.oidc.as_ref().and_then(|oidc| oidc.principal(user));
                principal
                    .map(Arc::new)
                    .ok_or_else(|| AccessError::NoGroup(user.name.clone()))
            }
            Identity::Workload(workload) => {
                let rule = rules.workloads.iter().find(|rule| rule.matches(workload));
                let subject = || {
                    workload
                        .claims
                        .get("sub")
                        .unwrap_or(&workload.issuer)
                        .clone()
                };
                rule.map(|rule| Arc::clone(&rule.principal))
                    .ok_or_else(|| AccessError::NoWorkloadRule(subject()))
            }
        }
    }

    /// The OIDC provider, if the rules have one.
    pub fn oidc(&self) -> Option<Arc<OidcSettings>> {
        self.rules()?.oidc.clone()
    }

    /// The rules for tokens of workloads.
    pub fn workloads(&self) -> Arc<[WorkloadRule]> {
        self.rules()
            .map(|it| Arc::clone(&it.workloads))
            .unwrap_or_default()
    }

    /// Whether there has been a valid access file or an admin token.
    pub(crate) fn has_rules(&self) -> bool {
        self.rules().is_some()
    }

    fn rules(&self) -> Option<Arc<AccessRules>> {
        self.rules.borrow().clone()
    }
}

fn built_in(name: String, role: Role) -> Arc<Principal> {
    Arc::new(Principal::of_all_services(name, role))
}

/// The token in `Bearer <token>`. The scheme may be in any case.
pub fn bearer(authorization: &[u8]) -> Option<&[u8]> {
    let (scheme, token) = authorization.split_at_checked("bearer ".len())?;
    let token = token.trim_ascii();
    (scheme.eq_ignore_ascii_case(b"bearer ") && !token.is_empty()).then_some(token)
}

#[cfg(test)]
mod tests;
