//! What a session or a JWT proves. It has no role: each request gets that from the access file as it is then.

use std::collections::BTreeMap;

use ombre_release::duration::Moment;
use ombre_runtime::terminal::escaped;
use serde::{Deserialize, Serialize};

use super::token::TokenHash;

/// A user may have hundreds of groups, and a message must stay readable.
const MAX_LISTED_GROUPS: usize = 30;

/// Who has signed in.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Identity {
    /// The holder of this token.
    Token(TokenHash),
    /// A user of an OIDC provider.
    User(OidcUser),
    /// A pipeline or a pod with a token of its platform.
    Workload(Workload),
}

/// A workload as its issuer describes it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Workload {
    /// The issuer.
    pub issuer: String,
    /// Whom the token is for.
    pub audiences: Vec<String>,
    /// The claims that have a single value.
    pub claims: BTreeMap<String, String>,
}

/// A user as the provider describes it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct OidcUser {
    /// The provider.
    pub issuer: String,
    /// The name for the history.
    pub name: String,
    /// Its groups.
    pub groups: Vec<String>,
}

/// An identity, for a limited time.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Proven {
    /// Who it is.
    pub identity: Identity,
    /// When the session or the JWT ends.
    pub expires: Moment,
}

impl OidcUser {
    /// The groups, for a message.
    pub fn listed_groups(&self) -> String {
        let listed = self.groups.iter().take(MAX_LISTED_GROUPS);
        let listed = Vec::from_iter(listed.map(|it| format!("`{}`", escaped(it)))).join(", ");
        match self.groups.len() {
            0 => "no groups".to_owned(),
            1..=MAX_LISTED_GROUPS => listed,
            count => format!("{listed} and {} more", count - MAX_LISTED_GROUPS),
        }
    }
}
