//! The words of paths that may be shown. One that few users share may be a name or a token.

use std::collections::BTreeSet;

use ombre_plan::outcomes::{Endpoint, build_tag};

use crate::finding::Scope;

const MOST_WORDS: usize = 4096;
/// These identify nobody. Clients without an identity count as one user, so their paths would have no words otherwise.
const COMMON: &str = "account admin api app asset auth callback cart chat checkout comment config create dashboard delete \
    doc download edit event export feed file graphql health healthz home image index info invite issue item job list login \
    logout mcp me message metric new oauth order page password pay payment ping post product profile project query ready \
    register report reset rpc save search session setting shop signup static status task token update upload user v1 v2 v3 \
    verify version webhook";

/// The hashes of the words in paths that several users have requested.
#[derive(Debug, Clone, Default)]
pub(crate) struct PublicWords(BTreeSet<u32>);

impl PublicWords {
    pub(super) fn add(&mut self, endpoint: Endpoint<'_>) {
        if self.0.len() < MOST_WORDS {
            self.0
                .extend(endpoint.name().split('/').map(|word| build_tag(Some(word))));
        }
    }

    /// The endpoint with a hash in place of each other word.
    pub(super) fn mask(&self, endpoint: Endpoint<'_>) -> String {
        endpoint.masked_unless(&|word| {
            self.0.contains(&build_tag(Some(word)))
                || COMMON
                    .split(' ')
                    .any(|common| matches!(word.strip_prefix(common), Some("" | "s")))
        })
    }

    /// A scope as findings name it.
    pub(crate) fn shown(&self, scope: &Scope) -> Scope {
        scope
            .endpoint()
            .map_or_else(|| scope.clone(), |it| Scope::Route(self.mask(it)))
    }
}
