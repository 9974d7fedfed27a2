//! `migrate`, `deprecated` and `retired`: how the clients of one API version move to the next.

use std::collections::BTreeMap;

use ombre_plan::share::Share;
use ombre_plan::version::{RequestedVersion, VersionNumber};
use ombre_release::calendar::Zone;
use ombre_release::duration::Moment;

use super::{Policy, Service};
use crate::problem::Problem;
use crate::raw::{RawDeprecation, RawMigration, RawService};
use crate::report::Field;

/// Every response of the version carries it.
const MAX_LINK_BYTES: usize = 512;
/// A request is compared with each of them.
const MAX_RETIRED: usize = 64;

/// What a service says about the succession of its API versions.
#[derive(Clone, Debug, Default)]
pub(crate) struct LifeCycle {
    pub(crate) migration: Option<Migration>,
    pub(crate) deprecated: Vec<Deprecation>,
    pub(crate) retired: Vec<RequestedVersion>,
    pub(crate) rewrites_version: bool,
}

#[derive(Clone, Copy, Debug)]
pub(crate) struct Migration {
    pub(crate) to: u8,
    pub(crate) weight: Share,
}

#[derive(Clone, Debug)]
pub(crate) struct Deprecation {
    pub(crate) number: RequestedVersion,
    pub(crate) since: Moment,
    pub(crate) sunset: Option<Moment>,
    pub(crate) link: Option<String>,
}

impl LifeCycle {
    /// `at` is the service.
    pub(super) fn validate(at: &Field<'_>, raw: &RawService, service: &Service) -> Self {
        let migration = raw.migrate.as_ref();
        let migration =
            migration.and_then(|it| Migration::validate(&at.key("migrate"), it, raw, service));
        let deprecated = raw.deprecated.iter().filter_map(|(number, raw)| {
            Deprecation::validate(&at.key("deprecated").key(number), number, raw, service)
        });
        check_spellings(&at.key("deprecated"), raw.deprecated.keys());
        let retired_at = at.key("retired");
        if raw.retired.len() > MAX_RETIRED {
            retired_at.error(format!(
                "has {} numbers: list at most {MAX_RETIRED}",
                raw.retired.len()
            ));
        }
        let retired = retired_at.items(&raw.retired).take(MAX_RETIRED);
        let retired = retired.filter_map(|(at, number)| retired_number(&at, number, service));
        let has_segment = service
            .routes
            .iter()
            .any(|it| it.template.position("version").is_some());
        if raw.rewrite_version && !has_segment {
            at.key("rewrite_version").error("needs a route with the parameter `{version}`, such as `/api/{version}/{*rest}`: add one, or remove this field");
        }
        let mut life_cycle = Self {
            migration,
            deprecated: deprecated.collect(),
            retired: retired.collect(),
            rewrites_version: raw.rewrite_version,
        };
        // The first entry that fits applies, and a minor is more specific than its major.
        life_cycle
            .deprecated
            .sort_by_key(|it| it.number.minor.is_none());
        life_cycle
    }

    /// Whether users get different defaults.
    pub(crate) fn splits_users(&self) -> bool {
        self.migration
            .is_some_and(|it| it.weight != Share::ZERO && it.weight != Share::FULL)
    }
}

impl Migration {
    fn validate(
        at: &Field<'_>,
        raw: &RawMigration,
        written: &RawService,
        service: &Service,
    ) -> Option<Self> {
        let to_at = at.key("to");
        let weight = at.key("weight").take(Share::percent(raw.weight.0));
        let slots = written.rollout.iter().flat_map(|it| &it.slots).flatten();
        if Vec::from_iter(slots).contains(&&raw.to) {
            to_at
                .error("names a slot, whose users `ombre release` moves: name another API version");
            return None;
        }
        let mut versions = (0..=u8::MAX).zip(&service.versions);
        let Some((to, version)) = versions.find(|(_, it)| it.name == raw.to) else {
            to_at.error(format!(
                "`{}` is not a version of this service: {}",
                raw.to,
                destinations(service)
            ));
            return None;
        };
        if to == service.default {
            to_at.error("is the `default` already: remove `migrate`");
        } else if service
            .rollout
            .as_ref()
            .is_some_and(|it| it.candidate == to)
        {
            to_at.error("is the rollout's candidate, whose share the release decides: remove one of the two");
        } else if version.degrade_to.is_none() {
            to_at.warning(format!(
                "if `{}` fails, so do the clients that were moved to it: give it `degrade_to: stable`",
                version.name
            ));
        }
        Some(Self {
            to,
            weight: weight?,
        })
    }
}

impl Deprecation {
    fn validate(
        at: &Field<'_>,
        number: &str,
        raw: &RawDeprecation,
        service: &Service,
    ) -> Option<Self> {
        let number = api_number(at, number)?;
        if !service.versions.iter().any(|it| it.has_number(number)) {
            at.error(format!(
                "no version has this API number: give one `api: {number}`, or remove this entry"
            ));
        }
        let moment = |key, text: &str| date(&at.key(key), text);
        let since = moment("since", &raw.since);
        let sunset = raw.sunset.as_ref().and_then(|text| moment("sunset", text));
        if sunset
            .zip(since)
            .is_some_and(|(sunset, since)| sunset < since)
        {
            at.key("sunset")
                .error("is before `since`: write a later date");
        }
        if let Some(link) = &raw.link {
            check_link(&at.key("link"), link);
        }
        Some(Self {
            number,
            since: since?,
            sunset,
            link: raw.link.clone(),
        })
    }
}

/// Names the versions that users can be migrated to.
fn destinations(service: &Service) -> String {
    let candidate = service.rollout.as_ref().map(|it| it.candidate);
    let versions = (0..=u8::MAX).zip(&service.versions);
    let others = versions.filter(|(it, _)| *it != service.default && Some(*it) != candidate);
    match Vec::from_iter(others.map(|(_, it)| it.name.as_str())).as_slice() {
        [] => "add it to `versions`".to_owned(),
        names => format!("write `{}`", names.join("` or `")),
    }
}

/// `v1`, `V1` and `1` are one API number.
fn check_spellings<'k>(at: &Field<'_>, keys: impl Iterator<Item = &'k String>) {
    let mut known = BTreeMap::new();
    for key in keys {
        if let Some(number) = RequestedVersion::parse_short(key.as_bytes())
            && let Some(other) = known.insert(number.to_string(), key)
        {
            at.key(key).error(format!(
                "is the same API number as `{other}`: keep one of the two"
            ));
        }
    }
}

/// A [`Moment`] cannot be earlier than 1970, and would read such a date as its beginning.
fn date(at: &Field<'_>, text: &str) -> Option<Moment> {
    let (moment, _) = at.take(Zone::UTC.moment(text))?;
    if moment.unix_millis() == 0 && !text.starts_with("1970") {
        at.error(format!("`{text}` is before 1970: write a later date"));
        return None;
    }
    Some(moment)
}

fn check_link(at: &Field<'_>, link: &str) {
    let is_url = ["https://", "http://", "/"]
        .iter()
        .any(|it| link.starts_with(it));
    let is_safe = |byte: u8| byte.is_ascii_graphic() && !b"<>\"".contains(&byte);
    if !is_url || !link.bytes().all(is_safe) {
        at.error("is not a URL: write it like `https://example.com/v2`, and percent-encode spaces, quotes and other characters");
    } else if link.len() > MAX_LINK_BYTES {
        at.error(format!(
            "takes {} bytes: use at most {MAX_LINK_BYTES}",
            link.len()
        ));
    }
}

pub(super) fn api_number(at: &Field<'_>, text: &str) -> Option<RequestedVersion> {
    at.take(VersionNumber::parse(text))?;
    RequestedVersion::parse_short(text.as_bytes())
}

/// Refuses the number of a version, to which colors, rules and groups could still lead.
fn retired_number(at: &Field<'_>, text: &str, service: &Service) -> Option<RequestedVersion> {
    let number = api_number(at, text)?;
    if service
        .version(service.default)
        .is_some_and(|it| it.has_number(number))
    {
        at.error("is the API number of the `default`, which serves other clients and failovers: first make another version the default");
    } else if let Some(version) = service.versions.iter().find(|it| it.has_number(number)) {
        at.error(format!(
            "is the API number of `{}`: remove that version in the same edit",
            version.name
        ));
    }
    Some(number)
}

impl Policy {
    /// The deprecated API numbers of a service, each with the names of its versions.
    pub fn deprecated_versions(&self, service: &str) -> Vec<(String, Vec<&str>)> {
        let Some(service) = self.service(service) else {
            return Vec::new();
        };
        let versions = |number| {
            let versions = service.versions.iter().filter(|it| it.has_number(number));
            versions.map(|it| it.name.as_str()).collect()
        };
        let numbers = service.life_cycle.deprecated.iter().map(|it| it.number);
        numbers.map(|it| (it.to_string(), versions(it))).collect()
    }

    /// Whether a service has `rewrite_version`.
    pub fn rewrites_version(&self, service: &str) -> bool {
        self.service(service)
            .is_some_and(|it| it.life_cycle.rewrites_version)
    }

    /// Whether a service lacks `rewrite_version`, and could use it: that is refused between routes with marks.
    pub fn may_rewrite_version(&self, service: &str) -> bool {
        self.service(service)
            .is_some_and(|it| !it.life_cycle.rewrites_version && it.marks.is_none())
    }

    /// One problem for each member that an Envoy would lack, although it has the front.
    pub fn members_hidden_from(&self, envoy: &str, has: impl Fn(&str) -> bool) -> Vec<Problem> {
        let mut problems = Vec::new();
        for front in self.services.iter().filter(|it| has(&it.name)) {
            for (_, member) in front.members().filter(|(_, it)| !has(&it.name)) {
                let message = format!(
                    "the Envoy {envoy} has no access to the member `{}`: add it to the `services` of its principal first",
                    member.name
                );
                let path = format!("{}.versions", front.place.path);
                problems.push(Problem::of_field(&front.place.file, path, message));
            }
        }
        problems
    }
}
