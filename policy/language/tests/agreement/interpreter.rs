//! The policy language in the slowest way: every route is tried, every slot range is walked, and nothing is
//! compiled.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use serde_json::Value;
use xxhash_rust::xxh64::xxh64;

use super::model::{
    Decision, Experiment, Model, PATTERNS, Request, Route, Segment, Service, TOKEN, Unit,
    Verification,
};

/// The decision about a request, as far as it is compared.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Outcome {
    Pass,
    Refuse {
        status: u32,
        why: &'static str,
    },
    Route {
        /// The value of `x-ombre-decision`.
        decision: String,
        cluster: String,
        color: String,
        groups: String,
        features: BTreeMap<String, Value>,
        minted: Option<String>,
    },
}

/// The entropy of every request, and the unit that is minted from it.
pub(crate) const ENTROPY: [u8; 16] = [0xa7; 16];
const MINTED: &str = "a7a7a7a7a7a7a7a7a7a7a7a7a7a7a7a7";

pub(crate) fn decide(model: &Model, request: &Request) -> Outcome {
    let readings = readings(request);
    let path = readings[0].clone();
    let disabled = |why| Outcome::Refuse { status: 404, why };
    let is_off = |found: Option<(&Service, usize)>| {
        found.is_some_and(|(service, at)| service.decision.disabled.contains(&at))
    };
    for path in &readings {
        let is_first = |prefix: &str| {
            path.first()
                .is_some_and(|first| first.eq_ignore_ascii_case(prefix))
        };
        if model.switches.disabled.is_some_and(is_first) {
            return disabled("disabled_path");
        }
        if is_off(route(model, request, path, true)) {
            return disabled("disabled_route");
        }
    }
    let exact = route(model, request, &path, false);
    if is_off(exact) {
        return disabled("disabled_route");
    }
    let Some((service, at)) = exact else {
        return Outcome::Pass;
    };
    let on = |feature: &str| {
        model
            .switches
            .features
            .as_ref()
            .is_none_or(|on| on.contains(&feature))
    };
    let switched = model
        .switches
        .route_version
        .and_then(parse)
        .and_then(|wanted| highest(service, wanted));
    let color = color(service, request, on("baggage"));
    let mut minted = false;
    let mut by_rollout = None;
    let mut rollout = || {
        *by_rollout.get_or_insert_with(|| {
            let (candidate, share) = service.rollout.filter(|_| on("rollout"))?;
            let share = service.decision.weight.unwrap_or(share);
            let is_given = match share {
                0 => false,
                100_000 => true,
                _ => {
                    let unit = unit(&service.unit, request, &mut minted);
                    let salt = format!("{}/{}", service.name, service.versions[candidate]);
                    unit.is_some_and(|unit| slot("rollout", &salt, &unit) < share)
                }
            };
            is_given.then_some(candidate)
        })
    };
    let pinned = if let Some(version) = verified(service, request).filter(|_| on("verification")) {
        Some((version, "verification"))
    } else if let Some((detector, wanted)) =
        wanted(service, request, &service.routes[at], &path, &mut rollout)
    {
        match wanted {
            Some(version) => Some((version, detector)),
            None if service.rejects_unknown && !(detector == "accept" && takes_any(request)) => {
                let status = match detector {
                    "accept" => 406,
                    "path" => 404,
                    _ => 400,
                };
                return Outcome::Refuse {
                    status,
                    why: "unknown_version",
                };
            }
            None => Some((switched.unwrap_or(service.default), "unknown_version")),
        }
    } else {
        service
            .colors
            .get(color.as_str())
            .map(|version| (*version, "color"))
    };

    let mut groups = Vec::new();
    let mut features = BTreeMap::new();
    let mut by_group = None;
    let mut minted_by_layer = false;
    if on("experiments") {
        for layer in layers(service) {
            let sources = if layer[0].unit.is_empty() {
                &service.unit
            } else {
                &layer[0].unit
            };
            let unit = unit(sources, request, &mut minted_by_layer);
            let Some((experiment, group)) = group(service, &layer, unit.as_deref()) else {
                continue;
            };
            let group = &experiment.groups[group];
            if unit.is_some() {
                groups.push(format!("{}={}", experiment.name, group.name));
            }
            if let Some(value) = group.feature {
                let value = serde_json::from_str(value).expect("JSON");
                features.insert(experiment.feature(), value);
            }
            by_group = by_group.or(group.version);
        }
    }
    let by_rollout = match pinned.or(by_group.map(|version| (version, ""))) {
        None => rollout(),
        Some(_) => None,
    };
    let minted = minted || minted_by_layer;
    let (chosen, reason) = pinned
        .or(by_group.map(|version| (version, "experiment")))
        .or(by_rollout.map(|version| (version, "rollout")))
        .or(switched.map(|version| (version, "route_version")))
        .unwrap_or((service.default, "default"));

    let Decision {
        degraded, frozen, ..
    } = &service.decision;
    let fallback = degraded.get(&chosen).filter(|_| reason != "verification");
    let version = *fallback.unwrap_or(&chosen);
    if frozen.contains(&version) && !["GET", "HEAD", "OPTIONS", "TRACE"].contains(&request.method) {
        return Outcome::Refuse {
            status: 503,
            why: "frozen_writes",
        };
    }
    let (name, route) = (service.versions[version], &service.routes[at].name);
    let mut decision = format!("route={route};version={name};reason={reason}");
    if fallback.is_some() {
        decision.push_str(&format!(";degraded={}", service.versions[chosen]));
    }
    Outcome::Route {
        decision,
        cluster: format!("{}:{name}", service.name),
        color,
        groups: groups.join(","),
        features,
        minted: minted.then(|| MINTED.to_owned()),
    }
}

/// What servers may read in the path: a `%2F` inside its segment or between two, parameters as parts of the name, and
/// the name after `//` in the path or before it. The first is what routes match.
fn readings(request: &Request) -> Vec<Vec<&'static str>> {
    let sent = request.path.iter().map(|word| word.meant);
    let whole = request.path.iter().map(|word| {
        let has_parameters = word.sent.contains(';');
        if has_parameters {
            word.sent
        } else {
            word.meant
        }
    });
    let split = |text: &'static str| text.split('/');
    let readings = [
        merged(sent.clone().collect()),
        merged(sent.clone().flat_map(split).collect()),
        merged(sent.collect()),
        merged(whole.clone().flat_map(split).collect()),
        merged(whole.collect()),
    ];
    let begins_with_host = request.path.len() > 1 && request.path[0].sent.is_empty();
    let behind_host = |path: &Vec<&'static str>| begins_with_host.then(|| path[1..].to_vec());
    let both = readings
        .iter()
        .map(|path| [Some(path.clone()), behind_host(path)]);
    both.flatten().flatten().collect()
}

/// Slashes in a row are one.
fn merged(path: Vec<&'static str>) -> Vec<&'static str> {
    let last = path.len() - 1;
    let kept = path.into_iter().enumerate();
    kept.filter(|(at, text)| *at == last || !text.is_empty())
        .map(|(_, text)| text)
        .collect()
}

/// The most specific of the routes that match. A lenient match ignores case and a slash at the end.
fn route<'m>(
    model: &'m Model,
    request: &Request,
    path: &[&str],
    lenient: bool,
) -> Option<(&'m Service, usize)> {
    let mut best = None;
    for service in &model.services {
        for (at, route) in service.routes.iter().enumerate() {
            let methods = &route.methods;
            let (mut template, mut path) = (route.path.as_slice(), path);
            let other_slash =
                (template.last() == Some(&Segment::Static(""))) != (path.last() == Some(&""));
            if lenient {
                template = template
                    .strip_suffix(&[Segment::Static("")])
                    .unwrap_or(template);
                path = path.strip_suffix(&[""]).unwrap_or(path);
            }
            let method_rank = match methods.as_slice() {
                [] => 2,
                named if named.contains(&request.method) => 0,
                // What HEAD asks about is what GET has.
                named if request.method == "HEAD" && named.contains(&"GET") => 1,
                _ => continue,
            };
            if !matches(template, path, lenient) {
                continue;
            }
            let hosts = if route.hosts.is_empty() {
                &["*"][..]
            } else {
                &route.hosts
            };
            for host in hosts {
                let Some(host_rank) = host_rank(host, request.host) else {
                    continue;
                };
                let mut path_rank = path_rank(model, host, template);
                for ((rank, segment), text) in path_rank.iter_mut().zip(template).zip(path) {
                    if let Segment::Static(label) = segment {
                        rank.1 = usize::from(label != text);
                    }
                }
                let rank = (host_rank, path_rank, other_slash, method_rank);
                if best.as_ref().is_none_or(|(known, _)| rank < *known) {
                    best = Some((rank, (service, at)));
                }
            }
        }
    }
    best.map(|(_, found)| found)
}

fn matches(template: &[Segment], path: &[&str], lenient: bool) -> bool {
    match (template, path) {
        ([Segment::Rest], _) | ([], []) => true,
        ([segment, template @ ..], [text, path @ ..]) => {
            let fits = match segment {
                Segment::Static(label) if lenient => label.eq_ignore_ascii_case(text),
                Segment::Static(label) => label == text,
                Segment::Param(_) => !text.is_empty(),
                Segment::Pattern(_, pattern) => {
                    let fits = PATTERNS[*pattern].1;
                    fits(text) || lenient && fits(&text.to_lowercase())
                }
                Segment::Rest => false,
            };
            fits && matches(template, path, lenient)
        }
        _ => false,
    }
}

/// An exact name before the longest `*.` before any.
fn host_rank(host: &str, sent: &str) -> Option<(u8, Reverse<usize>)> {
    let sent = sent.split(':').next().unwrap_or_default().to_lowercase();
    match host.strip_prefix('*') {
        Some("") => Some((2, Reverse(0))),
        Some(suffix) => sent.ends_with(suffix).then_some((1, Reverse(suffix.len()))),
        None => (host.to_lowercase() == sent).then_some((0, Reverse(0))),
    }
}

/// Segment by segment static text before patterns before parameters before the rest; of patterns
/// the one that the files name first at this place.
fn path_rank(model: &Model, host: &str, path: &[Segment]) -> Vec<(u8, usize)> {
    let rank = |(at, segment): (usize, &Segment)| match segment {
        Segment::Static(_) => (0, 0),
        Segment::Pattern(..) => {
            let all = model.services.iter().flat_map(|service| &service.routes);
            let here = |route: &Route| {
                let on_host = if host == "*" {
                    route.hosts.is_empty()
                } else {
                    route.hosts.contains(&host)
                };
                on_host
                    && route.path.len() > at
                    && (0..=at).all(|index| same(route.path[index], path[index]))
            };
            (1, all.into_iter().position(here).unwrap_or(usize::MAX))
        }
        Segment::Param(_) => (2, 0),
        Segment::Rest => (3, 0),
    };
    path.iter().enumerate().map(rank).collect()
}

/// Whether two segments match the same, whatever their parameters are called.
pub(crate) fn same(one: Segment, other: Segment) -> bool {
    match (one, other) {
        (Segment::Param(_), Segment::Param(_)) => true,
        (Segment::Pattern(_, one), Segment::Pattern(_, other)) => one == other,
        (one, other) => one == other,
    }
}

fn color(service: &Service, request: &Request, with_baggage: bool) -> String {
    let order = ["header", "baggage", "cookie", "query"];
    let sources = service.color_sources.as_deref().unwrap_or(&order);
    let allowed =
        |letter: char| letter.is_ascii_lowercase() || letter.is_ascii_digit() || letter == '-';
    let is_color = |value: &&str| (1..=32).contains(&value.len()) && value.chars().all(allowed);
    let found = sources.iter().find_map(|source| match *source {
        "header" => only(&request.color).filter(is_color),
        "baggage" => {
            let first = request.baggage.first().copied();
            first.filter(|_| with_baggage).filter(is_color)
        }
        "cookie" => all(&request.cookies, "traffic_color").find(is_color),
        _ => all(&request.query, "traffic_color").find(is_color),
    });
    let is_lane =
        |value: &&str| service.colors.contains_key(*value) && !["blue", "green"].contains(value);
    let last = all(&request.query, "color").find(is_lane);
    let found = found.or(last.filter(|_| sources.contains(&"query")));
    found.unwrap_or("prod").to_owned()
}

fn verified(service: &Service, request: &Request) -> Option<usize> {
    let open = match service.verification {
        Verification::Off => false,
        Verification::Open => true,
        Verification::Token => only(&request.token) == Some(TOKEN),
    };
    only(&request.stage)
        .filter(|_| open)
        .and_then(parse)
        .and_then(|wanted| highest(service, wanted))
}

/// The first detector with an answer, and the version that serves it. `rollout` gives the candidate, if this request is
/// in its share.
fn wanted(
    service: &Service,
    request: &Request,
    route: &Route,
    path: &[&str],
    rollout: &mut impl FnMut() -> Option<usize>,
) -> Option<(&'static str, Option<usize>)> {
    let order = ["accept", "path", "header", "query"];
    let detectors = service.detect.as_deref().unwrap_or(&order);
    detectors.iter().find_map(|detector| {
        let asked = match *detector {
            "accept" => {
                return accepted(service, request, rollout).map(|found| (*detector, found));
            }
            "path" => {
                let named = |segment: &Segment| {
                    matches!(
                        segment,
                        Segment::Param("version") | Segment::Pattern("version", _)
                    )
                };
                let at = route.path.iter().position(named)?;
                parse(path[at])
            }
            "header" => parse(only(&request.api_version)?),
            // The parameter may be the application's own.
            _ => all(&request.query, "version")
                .filter(|text| text.starts_with('v'))
                .find_map(parse),
        };
        Some((*detector, serving(service, asked?, rollout)))
    })
}

/// Whether `Accept` has a range without a version too.
fn takes_any(request: &Request) -> bool {
    let is_accepted = |weight: u32| (1..=1000).contains(&weight);
    let mut ranges = request.accept.iter();
    ranges.any(|range| range.version.is_none() && is_accepted(range.weight.unwrap_or(1000)))
}

/// `None`: no range asks for a version. `Some(None)`: no requested version is served.
fn accepted(
    service: &Service,
    request: &Request,
    rollout: &mut impl FnMut() -> Option<usize>,
) -> Option<Option<usize>> {
    let mut ranges: Vec<(u32, Option<usize>)> = Vec::new();
    for range in &request.accept {
        let weight = range.weight.unwrap_or(1000);
        if let Some(version) = range.version.filter(|_| (1..=1000).contains(&weight)) {
            ranges.push((weight, serving(service, version, rollout)));
        }
    }
    // A stable sort: the first of equal ranges stays first.
    ranges.sort_by_key(|(weight, _)| Reverse(*weight));
    let found = ranges.iter().find_map(|(_, version)| *version);
    (!ranges.is_empty()).then_some(found)
}

/// The version that serves a request for these numbers: the very same; else, of its major, the candidate for those in
/// its share, and for others the highest, or the lowest that is not below the minor.
fn serving(
    service: &Service,
    asked: (u32, Option<u32>),
    rollout: &mut impl FnMut() -> Option<usize>,
) -> Option<usize> {
    let (major, minor) = asked;
    if let Some(exact) = minor.and_then(|_| highest(service, asked)) {
        return Some(exact);
    }
    let numbers = service.versions.iter().filter_map(|name| parse(name));
    let is_shared = numbers.filter(|number| number.0 == major).count() > 1;
    let release_decides = is_shared || service.new_major_by_share;
    let mut found: Vec<(u32, usize)> = Vec::new();
    for (at, name) in service.versions.iter().enumerate() {
        let (own_major, own_minor) = parse(name)?;
        let own_minor = own_minor.unwrap_or(0);
        if own_major != major || minor.is_some_and(|minor| own_minor < minor) {
            continue;
        }
        if service
            .rollout
            .is_some_and(|(candidate, _)| candidate == at && release_decides)
        {
            let is_given = rollout().is_some() && !service.decision.degraded.contains_key(&at);
            if !is_given {
                continue;
            }
            if minor.is_none() {
                return Some(at);
            }
        }
        found.push((own_minor, at));
    }
    found.sort_unstable();
    let best = if minor.is_none() {
        found.last()
    } else {
        found.first()
    };
    best.map(|(_, at)| *at)
}

fn parse(text: &str) -> Option<(u32, Option<u32>)> {
    let text = text.strip_prefix(['v', 'V']).unwrap_or(text);
    match text.split_once('.') {
        None => Some((text.parse().ok()?, None)),
        Some((major, minor)) => Some((major.parse().ok()?, Some(minor.parse().ok()?))),
    }
}

fn highest(service: &Service, (major, minor): (u32, Option<u32>)) -> Option<usize> {
    let mut found: Option<(u32, usize)> = None;
    for (at, name) in service.versions.iter().enumerate() {
        let (own_major, own_minor) = parse(name)?;
        let own_minor = own_minor.unwrap_or(0);
        let fits = own_major == major && minor.is_none_or(|minor| minor == own_minor);
        if fits && found.is_none_or(|(best, _)| own_minor > best) {
            found = Some((own_minor, at));
        }
    }
    found.map(|(_, at)| at)
}

/// The experiments by layer. The order is that of the first experiment in each layer.
fn layers(service: &Service) -> Vec<Vec<&Experiment>> {
    let mut layers: Vec<(&str, Vec<&Experiment>)> = Vec::new();
    for experiment in &service.experiments {
        let name = experiment.layer.as_ref().unwrap_or(&experiment.name);
        match layers.iter_mut().find(|(known, _)| known == name) {
            Some((_, layer)) => layer.push(experiment),
            None => layers.push((name, vec![experiment])),
        }
    }
    layers.into_iter().map(|(_, layer)| layer).collect()
}

fn group<'m>(
    service: &Service,
    layer: &[&'m Experiment],
    unit: Option<&str>,
) -> Option<(&'m Experiment, usize)> {
    let Some(unit) = unit else {
        return Some((layer[0], 0));
    };
    let name = layer[0].layer.as_ref().unwrap_or(&layer[0].name);
    let shares = layer.iter().map(|experiment| experiment.share);
    let experiment = layer[walk(
        shares,
        slot("layer", &format!("{}/{name}", service.name), unit),
    )?];
    let own = format!("{}/{}", service.name, experiment.name);
    let salt = experiment.salt.unwrap_or(&own);
    let weights = experiment.groups.iter().map(|group| group.weight * 1000);
    Some((experiment, walk(weights, slot("arm", salt, unit))?))
}

/// The owner of a slot when all slots are assigned in order.
fn walk(sizes: impl Iterator<Item = u32>, slot: u32) -> Option<usize> {
    let mut behind = 0;
    for (at, size) in sizes.enumerate() {
        behind += size;
        if slot < behind {
            return Some(at);
        }
    }
    None
}

fn slot(purpose: &str, salt: &str, unit: &str) -> u32 {
    let seed = xxh64(format!("{purpose}\u{1f}{salt}").as_bytes(), 0);
    let upper = xxh64(unit.as_bytes(), seed) >> 32;
    u32::try_from((upper * 100_000) >> 32).expect("below 100,000")
}

fn unit(sources: &[Unit], request: &Request, minted: &mut bool) -> Option<String> {
    let users: Vec<&str> = request.user.iter().map(String::as_str).collect();
    let is_unit = |value: &&str| (1..=256).contains(&value.len());
    let cookie = |name| all(&request.cookies, name).find(is_unit);
    let found = sources.iter().find_map(|source| match source {
        Unit::User => only(&users).filter(is_unit),
        Unit::Cookie(name) => cookie(name),
        Unit::Mint => {
            let known = cookie("ombre_uid");
            *minted |= known.is_none();
            known.or(Some(MINTED))
        }
    });
    found.map(str::to_owned)
}

/// The value of a header, unless it was sent with several.
fn only<'r>(values: &[&'r str]) -> Option<&'r str> {
    let first = *values.first()?;
    values.iter().all(|value| *value == first).then_some(first)
}

fn all<'r>(
    pairs: &'r [(&'static str, &'static str)],
    name: &'static str,
) -> impl Iterator<Item = &'static str> + use<'r> {
    let named = pairs.iter().filter(move |(known, _)| *known == name);
    named.map(|(_, value)| *value)
}
