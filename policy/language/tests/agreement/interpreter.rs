//! The policy language in the slowest way: every route is tried, every slot range is walked, and nothing is
//! compiled.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use serde_json::Value;
use xxhash_rust::xxh64::xxh64;

use super::audience::{Audience, Rule};
use super::model::{
    Decision, Experiment, Model, PATTERNS, Request, Route, Segment, Service, TOKEN, Unit,
    Verification, api,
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
    decide_minting(model, request, MINTED)
}

/// The same, with the unit that a new visitor gets.
pub(crate) fn decide_minting(model: &Model, request: &Request, new_unit: &str) -> Outcome {
    let unit = |sources: &[Unit], minted: &mut bool| unit(sources, request, new_unit, minted);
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
    let switched = model.switches.route_version.and_then(|text| {
        let number = text.split('-').next().and_then(parse);
        named(service, text).or_else(|| highest(service, number?))
    });
    let mut is_new = false;
    let own_unit = service.unit.iter().find_map(|source| {
        is_new = false;
        unit(&[*source], &mut is_new).filter(|_| !is_new)
    });
    let is_in = |audience: &Audience| audience.holds(request, own_unit.as_deref());
    let rules = (1..).zip(&service.rules);
    let rules: Vec<_> = rules.filter(|(_, rule)| is_in(&rule.audience)).collect();
    let kept: Vec<usize> = rules.iter().filter_map(|(_, rule)| rule.never).collect();
    let placing = |(number, rule): &(usize, &Rule)| {
        Some((*number, rule.version.filter(|it| !kept.contains(it))?))
    };
    let placed = rules.iter().find_map(placing);
    let color = color(service, request, on("baggage"));
    let mut minted = false;
    let mut by_rollout = None;
    let takes_part = on("rollout") && service.rollout_audience.as_ref().is_none_or(is_in);
    let mut rollout = || {
        *by_rollout.get_or_insert_with(|| {
            let (candidate, share) = service.rollout.filter(|_| takes_part)?;
            let share = service.decision.weight.unwrap_or(share);
            let is_given = match share {
                0 => false,
                100_000 => true,
                _ => {
                    let unit = unit(&service.unit, &mut minted);
                    let salt = format!("{}/{}", service.name, service.versions[candidate]);
                    unit.is_some_and(|unit| slot("rollout", &salt, &unit) < share)
                }
            };
            is_given.then_some(candidate)
        })
    };
    let verified = verified(service, request).filter(|_| on("verification"));
    let mut is_served = |asked| serving(service, asked, &kept, &mut rollout).is_some();
    let wanted = match verified {
        Some(_) => None,
        None => wanted(service, request, &service.routes[at], &path, &mut is_served),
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
            let takes_part = |it: &Experiment| it.audience.as_ref().is_none_or(is_in);
            let unit = match layer.iter().any(|it| takes_part(it)) {
                true => unit(sources, &mut minted_by_layer),
                false => None,
            };
            let Some((experiment, group)) = group(service, &layer, unit.as_deref()) else {
                continue;
            };
            let takes_part = takes_part(experiment);
            let group = &experiment.groups[if takes_part { group } else { 0 }];
            if unit.is_some() && takes_part {
                groups.push(format!("{}={}", experiment.name, group.name));
            }
            if let Some(value) = group.feature {
                let value = serde_json::from_str(value).expect("JSON");
                features.insert(experiment.feature(), value);
            }
            by_group = by_group.or(group.version.filter(|_| takes_part));
        }
    }
    let mut offers = Offers {
        service,
        wanted,
        takes_any: takes_any(request),
        by_color: service.colors.get(color.as_str()).copied(),
        by_rule: placed.map(|(_, version)| version),
        by_group,
        switched,
    };
    let has_default_number =
        |name: &&&str| number(name) == number(service.versions[service.default]);
    let is_unserved = service.versions.iter().filter(has_default_number).count() > 1
        && wanted.is_some_and(|(_, asked)| serving(service, asked, &[], &mut rollout).is_none())
        && offers.choose(&[], &mut rollout).is_ok();
    if is_unserved {
        offers.wanted = None;
    }
    let mut choice = match verified {
        Some(version) => Ok((version, "verification")),
        None if wanted.is_none() && is_unreadable(service, request) => Err(400),
        None => offers.choose(&[], &mut rollout),
    };
    let mut rule = placed.map(|(number, _)| number);
    let keeper = rules
        .iter()
        .find(|(_, it)| it.never.is_some() && it.never == choice.ok().map(|it| it.0));
    if let Some((number, _)) = keeper.filter(|_| verified.is_none()) {
        rule = Some(*number);
        choice = offers.choose(&kept, &mut rollout).map(|(version, _)| {
            (
                version,
                if kept.contains(&version) {
                    "default"
                } else {
                    "rule"
                },
            )
        });
    }
    let minted = minted || minted_by_layer;
    let is_split = takes_part && service.rollout.is_some() && by_rollout.is_some();
    let (chosen, reason) = match choice {
        Ok((version, "default" | "route_version")) if is_unserved && !is_split => {
            (version, "unknown_version")
        }
        Ok(choice) => choice,
        Err(status) => {
            return Outcome::Refuse {
                status,
                why: "unknown_version",
            };
        }
    };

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
    if let Some(number) = rule.filter(|_| reason == "rule") {
        decision.push_str(&format!(";rule={number}"));
    }
    if fallback.is_some() {
        decision.push_str(&format!(";degraded={}", service.versions[chosen]));
    }
    Outcome::Route {
        decision,
        cluster: format!("{}:{name}", service.name),
        color,
        groups: groups.join(","),
        features,
        minted: minted.then(|| new_unit.to_owned()),
    }
}

/// Major and minor.
type Asked = (u32, Option<u32>);

/// What each step of the choice has for a request, except the rollout, which is asked only when it matters.
struct Offers<'m> {
    service: &'m Service,
    wanted: Option<(&'static str, Asked)>,
    takes_any: bool,
    by_color: Option<usize>,
    by_rule: Option<usize>,
    by_group: Option<usize>,
    switched: Option<usize>,
}

impl Offers<'_> {
    /// The version and its reason, or the status of the refusal. The versions in `kept` are passed over.
    fn choose(
        &self,
        kept: &[usize],
        rollout: &mut impl FnMut() -> Option<usize>,
    ) -> Result<(usize, &'static str), u32> {
        let service = self.service;
        let Some((detector, asked)) = self.wanted else {
            return Ok(self.unasked(kept, rollout));
        };
        let Some(version) = serving(service, asked, kept, rollout) else {
            let default = (self.default(kept).0, "unknown_version");
            return match detector {
                "accept" if service.rejects_unknown && !self.takes_any => Err(406),
                "path" if service.rejects_unknown => Err(404),
                "header" | "query" if service.rejects_unknown => Err(400),
                _ => Ok(self.by_rule.map_or(default, |version| (version, "rule"))),
            };
        };
        let of = |at: usize| number(service.versions[at]);
        let mut equals = Vec::from_iter(0..service.versions.len());
        equals.retain(|at| of(*at) == of(version) && !kept.contains(at));
        if equals.len() > 1 {
            // Nothing that leads to another API hides this one's rollout.
            let has_rollout = service.rollout.is_some_and(|(it, _)| of(it) == of(version));
            let is_placed = |at| self.by_rule == Some(at) && fits(of(at), asked);
            let mut passed_over = Vec::from_iter(0..service.versions.len());
            passed_over.retain(|at| has_rollout && of(*at) != of(version) && !is_placed(*at));
            passed_over.extend(kept);
            let unasked = self.unasked(&passed_over, rollout);
            if of(unasked.0) == of(version) {
                return Ok(unasked);
            }
            equals.retain(|at| {
                service
                    .rollout
                    .is_none_or(|(candidate, _)| candidate != *at)
            });
        }
        equals.sort_by_key(|at| *at != service.default);
        Ok(match self.by_rule.filter(|at| fits(of(*at), asked)) {
            Some(version) => (version, "rule"),
            None => (equals[0], detector),
        })
    }

    fn unasked(
        &self,
        kept: &[usize],
        rollout: &mut impl FnMut() -> Option<usize>,
    ) -> (usize, &'static str) {
        let allowed = |(version, reason): (Option<usize>, _)| {
            Some((version.filter(|it| !kept.contains(it))?, reason))
        };
        let steps = [
            (self.by_color, "color"),
            (self.by_rule, "rule"),
            (self.by_group, "experiment"),
        ];
        let found = steps.into_iter().find_map(allowed);
        found
            .or_else(|| allowed((rollout(), "rollout")))
            .unwrap_or_else(|| self.default(kept))
    }

    fn default(&self, kept: &[usize]) -> (usize, &'static str) {
        let switched = self.switched.filter(|it| !kept.contains(it));
        switched.map_or((self.service.default, "default"), |it| {
            (it, "route_version")
        })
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
    let stage = only(&request.stage).filter(|_| open)?;
    named(service, stage).or_else(|| highest(service, parse(stage)?))
}

/// The version of this name, unless the name is a number that only it has.
fn named(service: &Service, name: &str) -> Option<usize> {
    let at = service.versions.iter().position(|it| *it == name)?;
    let is_shared = service
        .versions
        .iter()
        .filter(|it| number(it) == number(name))
        .count()
        > 1;
    (name.matches('.').count() == 2 || parse(name).is_none() || is_shared).then_some(at)
}

/// The first detector with an answer, and the number that it found.
fn wanted(
    service: &Service,
    request: &Request,
    route: &Route,
    path: &[&str],
    is_served: &mut impl FnMut(Asked) -> bool,
) -> Option<(&'static str, Asked)> {
    let order = ["accept", "path", "header", "query"];
    let detectors = service.detect.as_deref().unwrap_or(&order);
    detectors.iter().find_map(|detector| {
        let asked = match *detector {
            "accept" => accepted(request, is_served),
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
        Some((*detector, asked?))
    })
}

/// Whether a request from which no version was read is refused for its version header.
fn is_unreadable(service: &Service, request: &Request) -> bool {
    let detectors = service.detect.as_deref().unwrap_or(&["header"]);
    let is_sent = request.api_version.iter().any(|it| !it.is_empty());
    service.rejects_unknown && detectors.contains(&"header") && is_sent
}

/// Whether `Accept` has a range without a version too.
fn takes_any(request: &Request) -> bool {
    let is_accepted = |weight: u32| (1..=1000).contains(&weight);
    let mut ranges = request.accept.iter();
    ranges.any(|range| range.version.is_none() && is_accepted(range.weight.unwrap_or(1000)))
}

/// The best range that is served, else the best one.
fn accepted(request: &Request, is_served: &mut impl FnMut(Asked) -> bool) -> Option<Asked> {
    let mut ranges = Vec::new();
    for range in &request.accept {
        let weight = range.weight.unwrap_or(1000);
        if let Some(version) = range.version.filter(|_| (1..=1000).contains(&weight)) {
            ranges.push((is_served(version), weight, version));
        }
    }
    // A stable sort: the first of equal ranges stays first.
    ranges.sort_by_key(|(is_served, weight, _)| Reverse((*is_served, *weight)));
    ranges.first().map(|(.., version)| *version)
}

/// The version that serves a request for these numbers: the very same; else, of its major, the candidate for those in
/// its share, and for others the lowest that is not below the minor, or else the highest.
fn serving(
    service: &Service,
    asked: Asked,
    kept: &[usize],
    rollout: &mut impl FnMut() -> Option<usize>,
) -> Option<usize> {
    let (major, minor) = asked;
    let numbers = service.versions.iter().enumerate();
    let numbers: Vec<_> = numbers
        .filter_map(|(at, name)| Some((at, number(name)?)))
        .collect();
    let is_shared = numbers.iter().filter(|(_, it)| it.0 == major).count() > 1;
    let numbers = numbers.into_iter().filter(|(at, _)| !kept.contains(at));
    if let Some((exact, _)) = numbers
        .clone()
        .find(|(_, it)| Some(*it) == minor.map(|minor| (major, minor)))
    {
        return Some(exact);
    }
    let release_decides = is_shared || service.new_major_by_share;
    let mut found: Vec<(u32, usize)> = Vec::new();
    for (at, (own_major, own_minor)) in numbers {
        let is_lower = minor.is_some_and(|minor| own_minor < minor);
        if own_major != major || is_lower && service.rejects_unknown {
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
    let later = minor.and_then(|minor| found.iter().find(|it| it.0 >= minor));
    later.or(found.last()).map(|(_, at)| *at)
}

/// A third number does not count.
fn parse(text: &str) -> Option<Asked> {
    let numbers = text.strip_prefix(['v', 'V']).unwrap_or(text).split('.');
    let numbers: Vec<u32> = numbers.map(|it| it.parse().ok()).collect::<Option<_>>()?;
    Some((numbers[0], numbers.get(1).copied()))
}

/// The API number of a version.
fn number(name: &str) -> Option<(u32, u32)> {
    let text = api(name).unwrap_or(name);
    let (major, minor) = parse(text).filter(|_| text.matches('.').count() < 2)?;
    Some((major, minor.unwrap_or(0)))
}

fn fits(number: Option<(u32, u32)>, (major, minor): Asked) -> bool {
    number.is_some_and(|own| own.0 == major && minor.is_none_or(|minor| minor == own.1))
}

/// Of equal ones the last.
fn highest(service: &Service, asked: Asked) -> Option<usize> {
    let numbers = service.versions.iter().map(|name| number(name)).enumerate();
    let fitting = numbers.filter(|(_, number)| fits(*number, asked));
    fitting.max_by_key(|(_, number)| *number).map(|(at, _)| at)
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

fn unit(sources: &[Unit], request: &Request, new_unit: &str, minted: &mut bool) -> Option<String> {
    let users: Vec<&str> = request.user.iter().map(String::as_str).collect();
    let is_unit = |value: &&str| (1..=256).contains(&value.len());
    let cookie = |name| all(&request.cookies, name).find(is_unit);
    let host = request
        .host
        .split(':')
        .next()
        .unwrap_or_default()
        .to_lowercase();
    let parameters: Vec<&str> = all(&request.query, "user").collect();
    let found = sources.iter().find_map(|source| match source {
        Unit::Query => only(&parameters)
            .filter(is_unit)
            .map(|it| if it == "7" { it } else { "a b" }),
        Unit::Host => Some(host.as_str()),
        Unit::User => only(&users).filter(is_unit),
        Unit::Cookie(name) => cookie(name),
        Unit::Mint => {
            let known = cookie("ombre_uid");
            *minted |= known.is_none();
            known.or(Some(new_unit))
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
