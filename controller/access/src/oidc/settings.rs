//! The block `oidc` of the access file: the provider, and the roles of its groups.

use std::path::PathBuf;

use ombre_runtime::http_clients::address::is_loopback;
use reqwest::Url;
use serde::Deserialize;

use crate::identity::OidcUser;
use crate::permission::Role;
use crate::principal::{Principal, ServicePatterns};

/// The provider, and what its users may do.
#[derive(Clone, Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct OidcSettings {
    /// The provider, exactly as in the claim `iss`.
    pub issuer: String,
    /// The console's name at the provider.
    pub client_id: String,
    /// The file with its secret. A public client has none.
    pub client_secret_file: Option<PathBuf>,
    /// The claim `aud` of JWTs for the API, if it is not the `client_id`.
    pub audience: Option<String>,
    /// What the console asks for.
    #[serde(default = "usual_scopes")]
    pub scopes: Vec<String>,
    /// The claim with the name for the history, if it is not `email`.
    pub name_claim: Option<String>,
    /// The claim with the groups, if it is not `groups`.
    pub groups_claim: Option<String>,
    /// The roles of groups.
    pub groups: Vec<GroupRole>,
}

/// What the users of a group may do.
#[derive(Clone, Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct GroupRole {
    /// The group's name at the provider.
    pub group: String,
    /// Their role.
    pub role: Role,
    /// For which services.
    pub services: Vec<String>,
}

impl OidcSettings {
    /// The roles that a group can have, the strongest first.
    pub(crate) const ROLES: [Role; 3] = [Role::Admin, Role::Operator, Role::Viewer];

    /// A user has the strongest role of its groups, for the services of the groups with that role.
    pub fn principal(&self, user: &OidcUser) -> Option<Principal> {
        if user.issuer != self.issuer {
            return None;
        }
        Self::ROLES.into_iter().find_map(|role| {
            let own = self
                .groups
                .iter()
                .filter(|it| it.role == role && user.groups.contains(&it.group));
            let services: Vec<String> = own.flat_map(|it| it.services.clone()).collect();
            (!services.is_empty()).then(|| Principal {
                // No name in the access file has a colon, so a user cannot pass for one of its principals.
                name: format!("oidc:{}", user.name),
                role,
                services: ServicePatterns::new(services),
            })
        })
    }
}

/// The address, if it has TLS or stays on this machine.
pub(crate) fn secure_url(text: &str) -> Option<Url> {
    let url = Url::parse(text).ok()?;
    (url.scheme() == "https" || url.scheme() == "http" && is_loopback(&url)).then_some(url)
}

fn usual_scopes() -> Vec<String> {
    ["openid", "email", "profile"].map(str::to_owned).to_vec()
}
