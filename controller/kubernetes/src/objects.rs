//! What the API server has, as far as it is known.

use std::collections::BTreeMap;
use std::sync::Arc;

use crate::deployment::Deployment;
use crate::names::Key;
use crate::service::Service;

/// All objects of one kind.
#[derive(Clone, Debug)]
pub struct Listing<T> {
    /// `None` until a list has been read to its end. A later list replaces it only then.
    pub items: Option<BTreeMap<Key, Arc<T>>>,
    /// Why it does not follow the API server now.
    pub failure: Option<String>,
}

/// The objects that Releases depend on.
#[derive(Clone, Debug, Default)]
pub struct Objects {
    /// The Releases.
    pub releases: Listing<Release>,
    /// The Deployments.
    pub deployments: Listing<Deployment>,
    /// The Services.
    pub services: Listing<Service>,
}

/// A Release.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Release {
    /// Identifies its spec.
    pub edition: Edition,
    /// For writes that must not replace a newer status.
    pub resource_version: String,
    /// Its spec as JSON, which may have any mistake.
    pub spec: String,
    /// Its status as JSON.
    pub status: String,
    /// The text of its [`ANNOTATION`](crate::command::ANNOTATION).
    pub command: Option<String>,
}

/// One generation of one object.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Edition {
    /// `metadata.uid`.
    pub uid: String,
    /// `metadata.generation`.
    pub generation: i64,
}

impl<T> Listing<T> {
    /// One object.
    pub fn get(&self, key: &Key) -> Option<&T> {
        self.items.as_ref()?.get(key).map(Arc::as_ref)
    }
}

impl<T> Default for Listing<T> {
    fn default() -> Self {
        Self {
            items: None,
            failure: None,
        }
    }
}

impl Objects {
    /// The Releases, once every kind has been listed: an object that is missing before that has not been deleted.
    pub fn complete(&self) -> Option<&BTreeMap<Key, Arc<Release>>> {
        let is_listed = self.deployments.items.is_some() && self.services.items.is_some();
        self.releases.items.as_ref().filter(|_| is_listed)
    }

    /// Why some objects may be outdated.
    pub fn failure(&self) -> Option<&str> {
        let all = [
            &self.releases.failure,
            &self.deployments.failure,
            &self.services.failure,
        ];
        all.into_iter().find_map(Option::as_deref)
    }
}
