//! The declarations with which a refused build would pass.
//!
//! A release ends at its first proven difference, when other changes of the same commit have met only a few users. So
//! an endpoint is named on much less evidence than a finding needs.

mod patterns;

use ombre_plan::outcomes::{Endpoint, ExpectedChange};

use super::ordinary::Ordinary;
use super::{Budget, Part, Situation, parts, shape};
use crate::finding::{Check, Count, Defect, Finding, Level, Measure, Scope};
use crate::table::{Answer, Table};
use crate::tick::{Side, Sides};
use crate::wilson;
use patterns::{Changes, NewAnswer};

/// The evidence, in nats, from which a difference is named.
const NOTABLE: f64 = 3.5;
/// More slow endpoints would be declared as their section.
const MOST_SLOWED: usize = 2;

/// At most `room` values of `--expect`. There are none for a build that is refused for its errors.
pub(crate) fn changes(
    table: &Table,
    situation: Situation<'_>,
    findings: &[Finding],
    room: usize,
) -> Vec<String> {
    let open = findings.iter().filter(|it| it.level > Level::Clear);
    let differences = Vec::from_iter(open.filter(|it| !is_error(it)));
    if differences.is_empty() || is_refused_for_errors(findings) {
        return Vec::new();
    }

    let slow = differences.iter().filter_map(|it| match it.measure {
        Measure::Above(latency) => Some(latency.get() as f64),
        _ => None,
    });
    let limit = situation.settings.limits.latency.get() as f64;
    let is_within_limit = slow.clone().all(|it| it < limit);
    let slow = slow.reduce(f64::min);
    let is_all_slow = slow.is_some() && Ordinary::new(table, situation).is_slower_overall();
    let mut slowed = Changes::new();
    // CORS is usually one setting for all endpoints.
    let lacks_cors = differences
        .iter()
        .any(|it| it.measure == Measure::Other(Defect::NoCors));
    let mut changes = Changes::new();
    let mut served = Vec::<Endpoint<'_>>::new();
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
        if answers.is_empty() && (lacks_cors && is_unseen || part.has_new_shape()) {
            answers.push(Answer::Ok);
        }
        if answers.is_empty() && is_slow {
            slowed.insert((endpoint.name().to_owned(), NewAnswer::of(Answer::Ok)));
        } else if answers.is_empty()
            && part
                .entry
                .totals
                .count(Side::Candidate, |it| it == Answer::Ok)
                .hits
                > 0
        {
            served.push(endpoint);
        }
        let answers = part.with_statuses(&answers, &differences);
        changes.extend(
            answers
                .into_iter()
                .map(|it| (endpoint.name().to_owned(), it)),
        );
    }
    // A declared endpoint loses all its checks, and this only those of latency.
    if is_within_limit && (is_all_slow || slowed.len() > MOST_SLOWED) && room > 0 {
        let mut texts = patterns::texts(table, changes, &served, room - 1);
        texts.push(ExpectedChange::SLOWER.to_string());
        return texts;
    }
    changes.extend(slowed);
    if changes.is_empty() {
        changes = requested_differently(table);
    }
    patterns::texts(table, changes, &served, room)
}

/// Whether no declaration would let the build pass.
pub(crate) fn is_refused_for_errors(findings: &[Finding]) -> bool {
    findings
        .iter()
        .any(|it| is_error(it) && it.level >= Level::Hold)
}

fn is_error(finding: &Finding) -> bool {
    matches!(
        finding.measure,
        Measure::Failed | Measure::Unfinished | Measure::Misrouted
    ) || finding.check == Check::Guardrail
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

    /// These answers as they are declared. Each status of a client error is a change of its own, even where the stable
    /// version gives other ones so often that the sum does not stand out.
    fn with_statuses(&self, answers: &[Answer], differences: &[&Finding]) -> Vec<NewAnswer> {
        let others = answers.iter().filter(|it| **it != Answer::ClientError);
        let mut new = Vec::from_iter(others.map(|it| NewAnswer::of(*it)));
        let has_more_refusals = answers.contains(&Answer::ClientError);
        if has_more_refusals && self.all.statuses.is_empty() {
            // Earlier filters report no statuses.
            new.push(NewAnswer::of(Answer::ClientError));
        }
        let measure = Answer::ClientError.measure(&self.release.settings.limits);
        let is_found = differences
            .iter()
            .any(|it| it.measure == measure || it.measure == Measure::Refused);
        if has_more_refusals || is_found {
            let statuses = self.entry.statuses.iter();
            let excess = statuses
                .filter(|(status, hits)| self.is_new_status(**status, **hits, has_more_refusals));
            new.extend(excess.map(|(status, _)| NewAnswer::client_error(*status)));
        }
        new
    }

    /// Whether the candidate gives a status more often here. One that has not been seen here may be new to the service.
    fn is_new_status(&self, status: u16, hits: Sides<u64>, has_more_refusals: bool) -> bool {
        let requests = self.all.totals.requests;
        let is_excess = |hits: Sides<u64>| {
            let [own, usual] = Side::BOTH.map(|side| (hits[side], requests[side].max(hits[side])));
            wilson::contrast(own, usual) > NOTABLE
        };
        let everywhere = self.all.statuses.get(&status).copied().unwrap_or_default();
        let is_unheard_of = has_more_refusals && everywhere.stable == 0 && everywhere.candidate > 1;
        is_excess(hits)
            || hits.candidate > 0 && hits.stable == 0 && (is_unheard_of || is_excess(everywhere))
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
        let ordinary = Ordinary::new(self.table, self.release);
        findings
            .into_iter()
            .flatten()
            .any(|it| !ordinary.covers(&it.within(self.scope.clone())))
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
        .map(|(endpoint, _)| (endpoint.name().to_owned(), NewAnswer::of(Answer::Ok)))
        .collect()
}
