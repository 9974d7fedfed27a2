//! Routes: the hosts, methods and paths of a service.

use ombre_plan::version::RequestedVersion;
use ombre_plan::vocabulary::{Caching, Methods, Writes};
use ombre_release::duration::Millis;

use super::critical;
use super::life_cycle::api_number;
use super::listener::time_limit;
use super::names::{KnownNames, is_name_byte, is_token_byte};
use super::rewrite::{PathPart, rewrite};
use crate::pattern;
use crate::raw::{Hint, RawRoute, RawService, RawWrites, WritesWord};
use crate::report::{Field, Place};
use crate::template::{SegmentKind, Template};

const MAX_HOST: usize = 253;
const MAX_METHOD: usize = 32;

/// A validated route.
#[derive(Clone, Debug)]
pub(crate) struct Route {
    pub(crate) name: String,
    pub(crate) place: Place,
    /// At least one.
    pub(crate) hosts: Vec<Host>,
    pub(crate) methods: Methods,
    pub(crate) template: Template,
    /// The version that its requests ask for.
    pub(crate) api: Option<RequestedVersion>,
    pub(crate) rewrite: Option<Vec<PathPart>>,
    pub(crate) writes: Writes,
    pub(crate) caching: Caching,
    /// Whether the candidate is also judged by this route alone.
    pub(crate) critical: bool,
    pub(crate) timeout: Option<RouteTimeout>,
}

/// A route's own timeout, for the listeners that ombre serves.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RouteTimeout {
    /// What the `x-ombre-decision` of its requests begins with.
    pub decision: String,
    /// `None` for no limit.
    pub limit: Option<Millis>,
}

/// A host of a route, in lower case.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(crate) enum Host {
    Any,
    /// `*.example.com`, stored as `example.com`.
    Below(String),
    Exact(String),
}

impl Route {
    pub(crate) fn validate(
        at: &Field<'_>,
        raw: &RawRoute,
        service: &RawService,
        known: &mut KnownNames,
    ) -> Option<Self> {
        known.routes.check_name(&at.key("name"), &raw.name);
        if raw.critical {
            critical::check_name(&at.key("name"), &raw.name, &mut known.critical);
        }
        let hosts = hosts(&at.key("hosts"), &raw.hosts);
        let matched = match raw.methods.as_slice() {
            [] => Methods::ANY,
            named => methods(&at.key("methods"), named, known),
        };
        let writes = match &raw.writes {
            None => Writes::Unsafe,
            Some(RawWrites::All(WritesWord::Always)) => Writes::Always,
            Some(RawWrites::All(WritesWord::Never)) => Writes::Never,
            Some(RawWrites::Methods(named)) => {
                Writes::Methods(methods(&at.key("writes"), named, known))
            }
        };
        let path_at = at.key("path");
        let template = path_at.take(Template::parse(&raw.path))?;
        warn_of_foreign_parameters(&path_at, &raw.path, &service.allow);
        for segment in template.segments() {
            if let SegmentKind::Pattern(regex) = &segment.kind
                && !known.patterns.contains(regex)
                && path_at.take(pattern::compile(regex)).is_some()
            {
                known.patterns.insert(regex.clone());
            }
        }
        let paths = [(&template, raw.path.as_str())];
        Some(Self {
            name: raw.name.clone(),
            place: at.place.clone(),
            hosts,
            methods: matched,
            api: raw
                .api
                .as_ref()
                .and_then(|it| api_number(&at.key("api"), it)),
            rewrite: rewrite(&at.key("rewrite"), raw.rewrite.as_deref(), paths),
            writes,
            caching: raw.caching.unwrap_or(service.caching),
            critical: raw.critical,
            timeout: raw.timeout.map(|it| RouteTimeout {
                decision: format!("route={};", raw.name),
                limit: time_limit(&at.key("timeout"), it),
            }),
            template,
        })
    }
}

/// Other routers write parameters as `:id` or `*`. Here both are plain text, and such a route would match no
/// request.
fn warn_of_foreign_parameters(at: &Field<'_>, path: &str, allowed: &[Hint]) {
    for segment in path.split('/') {
        let fix = match segment.strip_prefix(':') {
            Some(name) if !name.is_empty() => {
                format!("`{{{name}}}` to match any segment, or `%3A{name}`")
            }
            None if matches!(segment, "*" | "**") => {
                "`{*rest}` to match the rest of the path, `{name}` to match one segment, or `%2A`"
                    .to_owned()
            }
            _ => continue,
        };
        let message =
            format!("`{segment}` matches only this text: write {fix} to match exactly this text");
        at.hint(allowed, Hint::ForeignParameter, message);
    }
}

fn hosts(at: &Field<'_>, raw: &[String]) -> Vec<Host> {
    let mut hosts: Vec<Host> = Vec::new();
    for (at, written) in at.items(raw) {
        let lower = written.to_ascii_lowercase();
        let lower = lower.strip_suffix('.').unwrap_or(&lower);
        let (host, name) = match lower.strip_prefix("*.") {
            Some(below) => (Host::Below(below.to_owned()), below),
            None => (Host::Exact(lower.to_owned()), lower),
        };
        if !(1..=MAX_HOST).contains(&name.len()) || !name.bytes().all(is_name_byte) {
            at.error(format!("`{written}` is not a host: write `shop.example.com` or `*.example.com`, without a port"));
        } else if hosts.contains(&host) {
            at.error(format!("`{written}` is listed twice"));
        } else {
            hosts.push(host);
        }
    }
    if hosts.is_empty() {
        hosts.push(Host::Any);
    }
    hosts
}

fn methods(at: &Field<'_>, raw: &[String], known: &mut KnownNames) -> Methods {
    let mut methods = Methods::NONE;
    for (at, name) in at.items(raw) {
        let upper = name.to_ascii_uppercase();
        if name.is_empty() || name.len() > MAX_METHOD || !name.bytes().all(is_token_byte) {
            at.error(format!(
                "`{name}` is not a method: write it like `GET` or `PROPFIND`"
            ));
        } else if *name != upper {
            at.error(format!(
                "`{name}` is not the same method as `{upper}`: write that"
            ));
        } else if let Some(method) = known.method(name) {
            methods = methods.union(method);
        } else {
            let most = Methods::MOST;
            at.error(format!(
                "`{name}` is one method too many: all routes together name at most {most}"
            ));
        }
    }
    methods
}
