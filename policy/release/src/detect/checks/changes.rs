//! The declarations with which a refused build would pass.
//!
//! A release ends at its first proven difference, when other changes of the same commit have met only a few users. So
//! an endpoint is named on much less evidence than a finding needs.

use std::collections::{BTreeMap, BTreeSet};

use ombre_plan::outcomes::{Endpoint, ExpectedChange};

use super::ordinary::{is_ordinary, is_slower_overall};
use super::{Budget, Part, Situation, parts, shape};
use crate::finding::{Check, Count, Finding, Level, Measure, Scope};
use crate::table::{Answer, Table};
use crate::tick::Side;
use crate::wilson;

/// The evidence, in nats, from which a difference is named.
const NOTABLE: f64 = 3.5;
/// A section stands for this many changed endpoints or more, if none of its others is as before.
const SEVERAL: usize = 3;

/// The name of an endpoint or a section, and its new answer.
type Changes = BTreeSet<(String, Answer)>;

/// At most `room` values of `--expect`. There are none for a build that is refused for its errors.
pub(crate) fn changes(
    table: &Table,
    situation: Situation<'_>,
    findings: &[Finding],
    room: usize,
) -> Vec<String> {
    let is_error = |it: &Finding| {
        matches!(
            it.measure,
            Measure::Failed | Measure::Unfinished | Measure::Misrouted
        ) || it.check == Check::Guardrail
    };
    let (errors, differences): (Vec<_>, Vec<_>) = findings
        .iter()
        .filter(|it| it.level > Level::Clear)
        .partition(|it| is_error(it));
    if differences.is_empty() || errors.iter().any(|it| it.level >= Level::Hold) {
        return Vec::new();
    }

    let slow = differences.iter().filter_map(|it| match it.measure {
        Measure::Above(latency) => Some(latency.get() as f64),
        _ => None,
    });
    let slow = slow.reduce(f64::min);
    let is_all_slow = slow.is_some() && is_slower_overall(table);
    // CORS is usually one setting for all endpoints.
    let lacks_cors = differences
        .iter()
        .any(|it| (it.check, it.measure) == (Check::Shape, Measure::Other));
    let mut changes = Changes::new();
    let mut served = Vec::new();
    for mut part in parts(table, situation) {
        let Some(endpoint) = part.scope.endpoint().filter(|it| !it.is_section()) else {
            continue;
        };
        part.budget = Budget {
            watch: NOTABLE,
            ..part.budget
        };
        let successes = Side::BOTH.map(|side| part.entry.totals.successes(side).hits);
        let mut answers = part.new_answers(&differences);
        let is_slow = is_all_slow && successes != [0, 0] || slow.is_some_and(|it| part.is_slow(it));
        let is_unseen = matches!(successes, [0, stable] if stable > 0);
        if answers.is_empty() && (is_slow || lacks_cors && is_unseen || part.has_new_shape()) {
            answers.push(Answer::Ok);
        }
        if answers.is_empty()
            && part
                .entry
                .totals
                .count(Side::Candidate, |it| it == Answer::Ok)
                .hits
                > 0
        {
            served.push(endpoint);
        }
        changes.extend(answers.into_iter().map(|it| {
            (
                endpoint.name().to_owned(),
                if it == Answer::NoCors { Answer::Ok } else { it },
            )
        }));
    }
    if changes.is_empty() {
        changes = requested_differently(table);
    }

    changes = in_sections(&changes, SEVERAL, &served);
    if changes.len() > room {
        changes = in_sections(&changes, 2, &[]);
    }
    let texts = changes
        .into_iter()
        .filter_map(|(name, answer)| text(table, name, answer));
    texts.take(room).collect()
}

impl Part<'_> {
    /// The statuses and missing headers that the candidate has more often.
    fn new_answers(&self, differences: &[&Finding]) -> Vec<Answer> {
        let totals = &self.entry.totals;
        let new = totals.episodes().filter(|(answer, episode)| {
            let measure = answer.measure(&self.release.settings.limits);
            let mut found = differences.iter().filter(|it| it.measure == measure);
            let usual = totals.count(Side::Stable, |it| it == *answer);
            let is_unheard_of = usual.hits == 0
                && (usual.trials > 0
                    || self.has_changed_section(*answer)
                    || answer.is_refusal() && episode.requests.candidate.hits > 2);
            match answer {
                _ if !answer.is_status() && *answer != Answer::NoCors => false,
                _ if found
                    .clone()
                    .any(|it| it.scope == self.table.words.shown(self.scope)) =>
                {
                    true
                }
                // More successes are a change only where they replace a form's redirect.
                Answer::Ok => false,
                _ => episode.contrast() > NOTABLE || is_unheard_of && found.next().is_some(),
            }
        });
        new.map(|(answer, _)| answer).collect()
    }

    /// Whether the pages around it have that answer too. The stable version may not have had a request for this one.
    fn has_changed_section(&self, answer: Answer) -> bool {
        let sections = self
            .scope
            .endpoint()
            .into_iter()
            .flat_map(Endpoint::sections);
        let entries = sections.filter_map(|name| self.table.entries.get(&Scope::Route(name)));
        entries
            .flat_map(|it| it.totals.episodes())
            .any(|(own, episode)| {
                own == answer
                    && episode.requests.candidate.ratio() > 0.5
                    && episode.contrast() > NOTABLE
            })
    }

    fn has_new_shape(&self) -> bool {
        let findings = [shape::empty(self), shape::content(self), shape::size(self)];
        findings
            .into_iter()
            .flatten()
            .any(|it| !is_ordinary(&it.within(self.scope.clone()), self.table, self.release))
    }

    fn is_slow(&self, millis: f64) -> bool {
        let [own, usual] = Side::BOTH.map(|side| self.entry.slower_than(side, millis));
        wilson::contrast(own.pair(), usual.pair()) > NOTABLE || own.ratio() > 0.5 && usual.hits == 0
    }
}

/// The endpoints that the candidate's clients call at least twice, or at most half as often.
fn requested_differently(table: &Table) -> Changes {
    let endpoints = || table.single_endpoints(&Scope::All);
    let all = Side::BOTH.map(|side| {
        (
            side,
            endpoints().fold(0, |sum, (_, it)| {
                it.totals.requests[side].saturating_add(sum)
            }),
        )
    });
    let exceeds = |one: Count, other: Count| {
        one.ratio() > 2.0 * other.ratio()
            && wilson::contrast(one.pair(), other.pair()) > 2.0 * NOTABLE
    };
    let changed = endpoints().filter(|(_, entry)| {
        let [own, usual] = all.map(|(side, all)| Count::from((entry.totals.requests[side], all)));
        exceeds(own, usual) || exceeds(usual, own)
    });
    changed
        .map(|(endpoint, _)| (endpoint.name().to_owned(), Answer::Ok))
        .collect()
}

/// Replaces each change by the narrowest section that has `least` of its kind, and no `unchanged` endpoint. That also
/// covers the pages which nobody has asked for yet. A change that another one covers is dropped.
fn in_sections(changes: &Changes, least: usize, unchanged: &[Endpoint<'_>]) -> Changes {
    let sections = |name: &str| {
        Vec::from_iter(
            Endpoint::parse(name)
                .into_iter()
                .flat_map(Endpoint::sections),
        )
    };
    let mut counts = BTreeMap::<_, usize>::new();
    for (name, answer) in changes {
        for section in sections(name) {
            *counts.entry((section, *answer)).or_default() += 1;
        }
    }
    counts.retain(|(section, _), count| {
        *count >= least && !unchanged.iter().any(|it| covers(section, it.name()))
    });
    let widened = Changes::from_iter(changes.iter().map(|(name, answer)| {
        let mut sections = sections(name).into_iter().map(|it| (it, *answer));
        sections
            .rfind(|it| counts.contains_key(it))
            .unwrap_or_else(|| (name.clone(), *answer))
    }));
    let is_covered = |own: &(String, Answer)| {
        widened
            .iter()
            .any(|it| it != own && it.1 == own.1 && covers(&it.0, &own.0))
    };
    widened
        .iter()
        .filter(|it| !is_covered(it))
        .cloned()
        .collect()
}

fn covers(wide: &str, narrow: &str) -> bool {
    let both = Endpoint::parse(wide).zip(Endpoint::parse(narrow));
    both.is_some_and(|(wide, narrow)| wide.contains(narrow))
}

/// `None` for a change that a commit could not declare.
fn text(table: &Table, name: String, answer: Answer) -> Option<String> {
    let status = match answer {
        Answer::Unauthorized => " 401",
        Answer::Forbidden => " 403",
        Answer::NotFound => " 404",
        Answer::TooMany => " 429",
        // Reports do not tell the other client errors apart.
        Answer::ClientError => "",
        Answer::Redirect => " 3xx",
        _ => " 200",
    };
    let text = table.words.shown(&Scope::Route(name)).endpoint()?.pattern() + status;
    ExpectedChange::parse_lines(&text).is_ok().then_some(text)
}
