//! What a mesh's routes must know of a Release: its Services.

use crate::names::{Key, Proxy, ServiceRef, is_label};
use crate::spec::Spec;

/// The Services of one Release.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Binding {
    /// The Release.
    pub key: Key,
    /// The name and the Service of each version.
    pub versions: Vec<(String, ServiceRef)>,
    /// The Service of the default version.
    pub default: Option<ServiceRef>,
    /// The Services whose rules it takes. Empty if its `routes` say which requests it takes.
    pub bound: Vec<ServiceRef>,
    /// The rules that it leaves alone, as `ROUTE/RULE`, or `ROUTE` for all of one.
    pub except_rules: Vec<String>,
}

impl Binding {
    /// Reads a spec in JSON, without checking the fields of the policy language.
    ///
    /// # Errors
    /// The first mistake, with its place.
    pub fn parse(key: Key, spec: &str, proxy: Proxy) -> Result<Self, InvalidSpec> {
        let spec = Spec::parse(&key, spec, proxy)
            .map_err(|(path, message)| InvalidSpec { path, message })?;
        Ok(Self::of(key, &spec))
    }

    pub(crate) fn of(key: Key, spec: &Spec) -> Self {
        // Names become part of the names of rules.
        let name = |(at, name): (usize, &str)| {
            let is_usable = is_label(name) && !name.ends_with('-');
            if is_usable {
                name.to_owned()
            } else {
                at.to_string()
            }
        };
        let names = spec.version_names().enumerate().map(name);
        let default = spec.default_backend().cloned();
        let mut bound = spec.bind.clone();
        if let Some(default) = default
            .as_ref()
            .filter(|own| !bound.is_empty() && !bound.contains(own))
        {
            bound.push(default.clone());
        }
        Self {
            key,
            versions: names.zip(spec.backends.iter().cloned()).collect(),
            default,
            bound,
            except_rules: spec.except_rules.clone(),
        }
    }
}

/// A mistake in a spec.
#[derive(Debug, thiserror::Error)]
#[error("spec{path}: {message}")]
pub struct InvalidSpec {
    path: String,
    message: String,
}
