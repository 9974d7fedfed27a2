//! Warns of what a valid policy probably does not mean.

use ombre_plan::plan::VerificationPlan;
use ombre_plan::share::Share;
use ombre_plan::version::VersionNumber;
use ombre_plan::vocabulary::{ColorSource, VersionSource};

use super::Service;
use super::experiment::Experiment;
use super::protection::obstacle;
use crate::raw::{Hint, RawService, RawUnit};
use crate::report::Field;
use crate::template::{SegmentKind, Template};

/// Reports everything that looks like a mistake in a service.
pub(super) fn check(at: &Field<'_>, raw: &RawService, service: &Service) {
    underscores(at, raw, service);
    unread_units(at, raw, service);
    colors_without_rollout(at, raw, service);
    trailing_slashes(at, raw, service);
    unreachable_versions(at, raw, service);
    idle_detection(at, raw, service);
}

/// Notes the features that load together and do not work together, and returns the same for the status.
pub(super) fn conflicts(at: &Field<'_>, raw: &RawService, service: &Service) -> Vec<String> {
    let mut found = Vec::new();
    let mut note = |key, message: &str| {
        at.key(key).note(message);
        found.push(format!("`{key}` {message}"));
    };
    let degrade = raw.degrade.as_ref();
    if raw.local_breaker
        && let Some(obstacle) = degrade.and_then(|it| obstacle(it, raw))
    {
        note(
            "local_breaker",
            &format!("has no effect with {obstacle}: remove it"),
        );
    }
    let groups_have_versions = service.tested_versions().next().is_some();
    if groups_have_versions && service.group().is_some() {
        note(
            "rollout.group",
            "does not cover the versions that an experiment chooses: give each member the same experiment and `salt`, or remove its `version`",
        );
    }
    let log = degrade.and_then(|it| it.sync_log.as_ref());
    if log.is_some_and(|it| it.apply_urls.is_none()) && groups_have_versions {
        note(
            "degrade.sync_log",
            "is not applied when an experiment moves users to another version: write `apply_urls` to sync both directions",
        );
    }
    let mut errors = degrade.iter().flat_map(|it| &it.errors);
    let fails_over = raw.fails_over || raw.versions.iter().any(|it| it.degrade_to.is_some());
    if fails_over && errors.any(|it| it.json.is_some()) {
        note(
            "degrade.errors",
            "has a `json` entry, which counts only in a release: the health that `degrade_to` follows reads no bodies, so mark these errors with a status or a `header` too",
        );
    }
    let life_cycle = &service.life_cycle;
    let mut routes = service.routes.iter().filter(|it| has_version_segment(it));
    let has_rewrite = service.versions.iter().any(|it| it.rewrite.is_some())
        || routes.any(|it| it.rewrite.is_some());
    if life_cycle.rewrites_version && has_rewrite {
        note(
            "rewrite_version",
            "has no effect on requests that a `rewrite` gives their path: write the version's number into that `rewrite`, or remove it",
        );
    }
    if let Some(migration) = life_cycle.migration.filter(|it| it.weight != Share::ZERO)
        && let Some(experiment) = service.experiments().find(|it| mixes(it, migration.to))
    {
        let name = &experiment.name;
        note(
            "migrate",
            &format!(
                "also moves the users of the experiment `{name}` whose group has no `version`, so its groups do not differ as intended: give each group a `version`, or migrate after the experiment"
            ),
        );
    }
    if let Some(lane) = unnumbered_lane(service) {
        note(
            "marks",
            &format!(
                "keep the requests of marked routes from `{lane}`, which has no API number: give it the `api` of the version that it replaces"
            ),
        );
    }
    found
}

/// Whether an experiment compares this version with whichever its other users get.
fn mixes(experiment: &Experiment, version: u8) -> bool {
    let mut versions = experiment.groups.iter().map(|it| it.version);
    versions.clone().any(|it| it == Some(version)) && versions.any(|it| it.is_none())
}

/// A version that a color leads to, and that no marked route can ask for.
fn unnumbered_lane(service: &Service) -> Option<&str> {
    service.marks.as_ref().filter(|it| !it.is_empty())?;
    let mut lanes = service
        .colors
        .iter()
        .filter_map(|(_, it)| service.version(*it));
    Some(&lanes.find(|it| it.api.is_none())?.name)
}

/// Envoy drops headers with a `_` in their name by default, because some servers take them for one with a `-`.
fn underscores(at: &Field<'_>, raw: &RawService, service: &Service) {
    let check = |at: Field<'_>, name: &str| {
        if name.contains('_') {
            at.key("header")
                .hint(&raw.allow, Hint::Underscore, dropped(name));
        }
    };
    for (at, unit) in at.key("unit").items(&raw.unit) {
        if let RawUnit::Header(name) = unit {
            check(at, name);
        }
    }
    for (at, source) in at.key("detect").items(&service.detect) {
        if let VersionSource::Header(name) = source {
            check(at, name);
        }
    }
    for (at, source) in at.key("color_sources").items(&service.color_sources) {
        if let ColorSource::Header(name) = source {
            check(at, name);
        }
    }
    if let VerificationPlan::Token(token) = &service.verification {
        check(at.key("verification"), token.header());
    }
}

/// Why a header with a `_` in its name never arrives.
pub(crate) fn dropped(name: &str) -> String {
    let other = name.replace('_', "-");
    format!(
        "Envoy drops the header `{name}`, as every one with a `_`, unless `headers_with_underscores_action` is `ALLOW`: name it `{other}`"
    )
}

/// `mint` always answers, so nothing after it is read.
fn unread_units(at: &Field<'_>, raw: &RawService, service: &Service) {
    let mut units = raw.unit.iter();
    let mint = units.position(|unit| matches!(unit, RawUnit::Mint));
    // Experiments with goals link the user id to the minted one.
    let is_linked = service
        .experiments()
        .any(|experiment| !experiment.evaluation.goals.is_empty());
    if let (Some(index), Some(_)) = (mint, units.next())
        && !is_linked
    {
        let at = at.key("unit").item(index.saturating_add(1));
        at.hint(
            &raw.allow,
            Hint::UnreadUnit,
            "is never read, because `mint` before it always has a unit: move `mint` to the end",
        );
    }
}

/// Who has a color that leads to a version takes no part in the release.
fn colors_without_rollout(at: &Field<'_>, raw: &RawService, service: &Service) {
    let is_released = service.rollout.is_some();
    for (color, version) in &service.colors {
        if is_released && *version == service.default {
            let at = at.key("colors").key(color);
            at.hint(&raw.allow, Hint::ColorWithoutRollout, format!(
                "users with the color `{color}` never get the candidate, because the default version serves them: remove it to let them take part"
            ));
        }
    }
}

/// `/a/` is another path than `/a`. Only hints at names like `cart`, because clients send `app.js` and ids as they are.
fn trailing_slashes(at: &Field<'_>, raw: &RawService, service: &Service) {
    // A bound service also takes the requests that match none of its routes.
    let routes = service.routes.iter().filter(|_| !service.has_own_scope());
    let is_missing = |route: &&super::Route| {
        let end = route.template.segments().last().map(|end| &end.kind);
        let is_name = matches!(end, Some(SegmentKind::Static(name)) if !name.is_empty() && !name.contains('.'));
        let mut others = service.routes.iter();
        is_name && !others.any(|other| takes_slash(&other.template, &route.template))
    };
    let missing: Vec<_> = routes.filter(is_missing).collect();
    if let Some(first) = missing.first() {
        let mut written = raw.routes.iter();
        let written = written.find(|route| route.name == first.name);
        let path = written.map_or("", |route| &route.path);
        let more = match missing.len() {
            1 => String::new(),
            count => format!(" (and {} more)", count.saturating_sub(1)),
        };
        let at = at.report.at(first.place.clone()).key("path");
        at.hint(&raw.allow, Hint::TrailingSlash, format!(
            "`{path}/` is another path, and no route of this service has it{more}: add a route for it if clients may send it"
        ));
    }
}

/// Whether a template matches what another one does, with a slash at the end.
fn takes_slash(template: &Template, other: &Template) -> bool {
    let mut segments = template.segments().iter();
    for wanted in other.segments() {
        match (segments.next().map(|segment| &segment.kind), &wanted.kind) {
            (Some(SegmentKind::Rest), _) => return true,
            (Some(SegmentKind::Param), _) => {}
            (Some(found), wanted) if found == wanted => {}
            _ => return false,
        }
    }
    match segments.next().map(|segment| &segment.kind) {
        Some(SegmentKind::Rest) => true,
        Some(SegmentKind::Static(text)) => text.is_empty(),
        _ => false,
    }
}

fn unreachable_versions(at: &Field<'_>, raw: &RawService, service: &Service) {
    let is_asked_for = service.reads_path()
        || service.detect.iter().any(|it| *it != VersionSource::Path)
        || service.marks.is_some()
        || service.routes.iter().any(|it| it.api.is_some());
    let is_staged = service.verification != VerificationPlan::Off;
    let groups = service.experiments().flat_map(|it| &it.groups);
    let mut reached: Vec<u8> = groups.filter_map(|group| group.version).collect();
    reached.extend(service.colors.iter().map(|(_, version)| *version));
    let uses = service.audiences.targeting.uses.iter();
    reached.extend(uses.filter_map(|used| used.effect.version()));
    reached.push(service.default);
    reached.extend(service.life_cycle.migration.map(|it| it.to));
    reached.extend(service.rollout.iter().map(|rollout| rollout.candidate));
    reached.extend(
        service
            .degrade
            .iter()
            .filter_map(|degrade| degrade.fallback),
    );
    for (number, version) in (0..).zip(&service.versions) {
        let can_be_named = version.api.map_or(is_staged, |_| is_asked_for);
        if !can_be_named && !reached.contains(&number) {
            let unasked = version
                .api
                .map_or("it has no `api` number", |_| "`detect` finds no version");
            let at = at.key("versions").item(usize::from(number));
            let name = &version.name;
            at.hint(&raw.allow, Hint::UnreachableVersion, format!(
                "no request reaches `{name}`: it is neither the default nor the candidate, no color, rule or group has it, and {unasked}"
            ));
        }
    }
}

fn has_version_segment(route: &super::Route) -> bool {
    route.template.position("version").is_some()
}

/// Notes the sources that `detect` lists in vain. These are no warnings, which would fail `validate --strict` for a
/// policy that passed it in 0.3.0.
fn idle_detection(at: &Field<'_>, raw: &RawService, service: &Service) {
    if raw.detect.as_ref().is_none_or(Vec::is_empty) {
        return;
    }
    let at = at.key("detect");
    if service.versions.iter().all(|version| version.api.is_none()) {
        at.note("selects no version, because none has an API number: give each version one, such as `api: v1`");
    }
    let mut sources = at.items(&service.detect);
    let Some((at, _)) = sources.find(|(_, source)| **source == VersionSource::Path) else {
        return;
    };
    let mut has_literal = false;
    let neutral = service.routes.iter().filter(|it| it.api.is_none());
    for route in neutral.filter(|it| !has_version_segment(it)) {
        if let Some(number) = literal_version(route, service) {
            has_literal = true;
            at.report.at(route.place.clone()).key("path").note(format!(
                "`{number}` is plain text here, so `detect` does not send these requests to that version: write `{{version}}` instead, or add `api: {number}`"
            ));
        }
    }
    if !has_literal && !service.routes.iter().any(has_version_segment) {
        at.note("`path` finds no version, because no route has the parameter `{version}`: add `{ name: api, path: \"/api/{version}/{*rest}\" }` to `routes`");
    }
}

/// A segment such as `v2` in a route's path, if that is the number of another version than the default one.
fn literal_version<'r>(route: &'r super::Route, service: &Service) -> Option<&'r str> {
    let major = |version: &super::Version| Some(version.api?.major);
    let default = service.version(service.default).and_then(major);
    route.template.segments().iter().find_map(|segment| {
        let SegmentKind::Static(text) = &segment.kind else {
            return None;
        };
        let named = Some(VersionNumber::parse(text).ok()?.major);
        let is_served = service.versions.iter().any(|it| major(it) == named);
        (text.starts_with('v') && is_served && named != default).then_some(text.as_str())
    })
}
