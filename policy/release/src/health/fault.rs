//! The rules that find a fault in a version's recent requests. None of them fires for one client while others succeed.

use serde::{Deserialize, Serialize};

use super::background::{Background, Symptom};
use super::counts::Counts;
use super::window::{Bucket, Span, evidence};
use crate::duration::{Millis, Moment};
use crate::finding::Count;
use crate::samples::Sum;
use crate::settings::{Outage, Score, Settings, Sustained};
use crate::triggers::{outage, score};
use crate::wilson;

/// The evidence that rules chance out, in nats. The rules look every second for years, and chance reaches `x` nats at most
/// once in `e^x` looks.
const CERTAIN: f64 = 15.0;
/// The evidence that a part of a span shares the fault of the whole.
const SHARED: f64 = 2.0;
/// The same for the score, which has fewer parts and needs no certainty beside its threshold.
const SCORED: f64 = 3.5;
/// A quiet version needs a multiple of the sustained span.
const STRETCHES: [u64; 3] = [1, 3, 8];
/// An error ratio is far above another when it surely exceeds it by this much.
const MARGIN: f64 = 0.04;
const LEAST_FAILURES: u64 = 5;
/// Many errors are looked for in at least this span and this many requests.
const MANY_SPAN: Millis = Millis::from_secs(10);
const MANY_REQUESTS: u64 = 20;
/// For the score, a request is late at this multiple of the version's usual P95.
const LATE: f64 = 1.5;

/// What a trigger has found.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Fault {
    /// The trigger.
    pub cause: Cause,
    /// The failed requests among the newest ones.
    pub errors: Count,
    /// The slow ones.
    pub slow: Count,
    /// The time that those requests cover.
    pub(super) span: Millis,
}

/// The trigger of a [`Fault`].
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Cause {
    /// `outage`.
    Outage,
    /// `sustained`, by its errors.
    Errors,
    /// `sustained`, by its slow requests.
    Slowness,
    /// `score`.
    Score,
}

/// The requests of a version, and what they are judged against.
#[derive(Clone, Copy)]
pub(super) struct Rules<'a> {
    pub(super) requests: Span<'a>,
    pub(super) background: &'a Background,
    pub(super) settings: &'a Settings,
    pub(super) now: Moment,
}

impl Fault {
    /// The symptom that a move has to relieve.
    pub(super) fn symptom(&self) -> Symptom {
        match self.cause {
            Cause::Outage | Cause::Errors => Symptom::Errors,
            Cause::Score if self.errors.hits >= self.slow.hits => Symptom::Errors,
            Cause::Slowness | Cause::Score => Symptom::Slowness,
        }
    }

    pub(super) fn ratio(&self) -> f64 {
        match self.symptom() {
            Symptom::Errors => self.errors.ratio(),
            Symptom::Slowness => self.slow.ratio(),
        }
    }
}

impl<'a> Rules<'a> {
    /// Most of the newest requests fail, in more than one second.
    pub(super) fn outage(self, outage: &Outage) -> Option<Fault> {
        let spans = [outage.all_failed, outage.window_requests].map(|requests| {
            let mut seconds = 0;
            self.requests.newest(|sum, bucket| {
                seconds += u32::from(bucket.counts().requests > 0);
                sum.requests >= requests && seconds >= outage.ticks
            })
        });
        let span = spans.into_iter().find(|it| self.is_out(*it, outage))?;
        let is_confirmed = span
            .suspect(Counts::errors)
            .is_none_or(|client| self.are_others_out(client, outage));
        is_confirmed.then(|| self.fault(Cause::Outage, span))
    }

    /// Far more requests fail than `usual` and the limit allow. It makes a version failing sooner than
    /// [`Self::sustained`], and moves no request.
    pub(super) fn many_errors(self, usual: f64) -> Option<Count> {
        let begin = self.now.before(MANY_SPAN);
        let recent = self.requests.since(begin);
        let span = match recent.counts().requests >= MANY_REQUESTS {
            true => recent,
            false => self.requests.newest(|sum, _| sum.requests >= MANY_REQUESTS),
        };
        let are_many =
            |counts: Counts| is_far_above(counts.failures(), usual + self.settings.limits.errors);
        let is_found = are_many(span.counts())
            && span
                .suspect(Counts::failures)
                .is_none_or(|client| are_many(span.without(client)));
        is_found.then(|| span.counts().errors())
    }

    /// A ratio is above the limit and the background, in each third of the span. A restart fills one or two of them.
    pub(super) fn sustained(self, sustained: &Sustained, symptom: Symptom) -> Option<Fault> {
        let limits = &self.settings.limits;
        let bar = self.background.bar(symptom, limits);
        // A long span would still show a fault that is over.
        let enough = self.settings.evidence.enough;
        let present = self.requests.newest(|sum, _| sum.requests >= enough);
        if symptom.of(&present.counts()).ratio() <= bar {
            return None;
        }
        let newest = STRETCHES.into_iter().find_map(|stretch| {
            let third = sustained_third(self.settings, sustained).saturating_mul(stretch);
            let span = self
                .requests
                .since(self.now.before(third.saturating_mul(3)));
            let (first, rest) = span.split(self.now.before(third.saturating_mul(2)));
            let (second, last) = rest.split(self.now.before(third));
            let is_found = [last, second, first]
                .iter()
                .all(|part| part.exceeds(|it| symptom.of(it), bar, SHARED))
                && span.counts().requests >= self.settings.guards.min_requests
                && self.background.is_exceeded(span, symptom, limits, CERTAIN);
            is_found.then_some(last)
        });
        let cause = match symptom {
            Symptom::Errors => Cause::Errors,
            Symptom::Slowness => Cause::Slowness,
        };
        Some(self.fault(cause, newest?))
    }

    /// The score is above its threshold, and in each judgement the version is worse than it usually is.
    pub(super) fn score(self, settings: &Score) -> Option<Fault> {
        let judge = self.settings.evidence.judge;
        let length = judge.saturating_mul(settings.ticks.max(1).into());
        let span = self.requests.since(self.now.before(length));
        let counts = span.counts();
        let qps = span.arrived() as f64 / length.as_secs_f64();
        let is_above = |p95| score::score(settings, qps, p95, counts.errors().ratio()).above;
        let is_worse = |back: u32| {
            let end = self.now.before(judge.saturating_mul(back.into()));
            let (part, _) = span.since(end.before(judge)).split(end);
            let limits = &self.settings.limits;
            self.background
                .is_exceeded(part, Symptom::Errors, limits, SCORED)
                || self.is_late(part)
        };
        // The first look spares the histograms.
        let is_found = counts.requests >= self.settings.guards.min_requests
            && is_above(f64::INFINITY)
            && is_above(span.latency().quantile(0.95).unwrap_or(0.0))
            && (0..settings.ticks.max(1)).all(is_worse);
        is_found.then(|| self.fault(Cause::Score, span))
    }

    fn is_out(self, span: Span<'_>, outage: &Outage) -> bool {
        let counts = span.counts();
        let sum = |errors| Sum {
            requests: counts.requests,
            errors,
            ..Sum::default()
        };
        let is_out = |errors| outage::in_window(outage, &sum(errors)).out;
        let failing = span.buckets.iter().map(|it| it.counts().errors());
        let seconds = failing.filter(|errors| errors.hits > 0).count();
        // Where clients usually give up, as with long polls, that is no outage.
        let are_hangs_new = || match self.background.is_known() {
            true => evidence(counts.errors(), self.bar()) >= CERTAIN,
            false => counts.answered() == 0,
        };
        seconds >= outage.ticks as usize
            && (is_out(counts.failed) || is_out(counts.errors().hits) && are_hangs_new())
    }

    /// Whether the newest requests of all other clients show the outage too, however few they are beside this one's.
    fn are_others_out(self, client: u32, outage: &Outage) -> bool {
        // A background that an outage has spoilt must not hide the next one.
        let bar = self.bar().min(outage.errors / 5.0);
        // What went wrong before this client's first error, perhaps for another bad client, confirms nothing.
        let has_error = |it: &&Bucket| {
            it.of_client(client)
                .is_some_and(|own| own.errors().hits > 0)
        };
        let mut beginnings = self.requests.buckets.iter().skip_while(|it| !has_error(it));
        beginnings.any(|bucket| {
            let span = self.requests.since(bucket.at.before(Millis::new(1)));
            let errors = span.without(client).errors();
            errors.ratio() >= outage.errors && evidence(errors, bar) >= CERTAIN
        })
    }

    /// Whether clearly more requests than usual take far longer than usual, and not only those of one client.
    fn is_late(self, span: Span<'_>) -> bool {
        let usual = self.background.latency();
        let Some(p95) = usual.quantile(0.95).filter(|_| self.background.is_known()) else {
            return false;
        };
        let (late_us, seen) = (p95 * LATE * 1000.0, span.latency());
        let bar = Count::from((usual.above(late_us), usual.total())).ratio() * 2.0;
        let suspect = span.suspect(Counts::slowness);
        let own = suspect.map_or(0, |client| span.counts().slow - span.without(client).slow);
        let late = (seen.above(late_us).saturating_sub(own), seen.total());
        evidence(late.into(), bar.max(self.settings.limits.slow)) >= SCORED
    }

    fn bar(self) -> f64 {
        self.background.bar(Symptom::Errors, &self.settings.limits)
    }

    fn fault(self, cause: Cause, span: Span<'a>) -> Fault {
        let (counts, first) = (span.counts(), span.buckets.first());
        let age = first.map_or(Millis::ZERO, |bucket| self.now.since(bucket.at));
        Fault {
            cause,
            errors: counts.errors(),
            slow: counts.slowness(),
            span: age.saturating_add(Millis::new(500)),
        }
    }
}

/// A third of the span of `sustained`. Two thirds are the time for which the policy wants the breach to show.
pub(super) fn sustained_third(settings: &Settings, sustained: &Sustained) -> Millis {
    let lasting = settings
        .evidence
        .judge
        .saturating_mul(sustained.need.into());
    Millis::new((lasting.get() / 2).max(1000))
}

/// Whether a ratio surely exceeds another by a wide margin.
pub(crate) fn is_far_above(count: Count, ratio: f64) -> bool {
    count.hits >= LEAST_FAILURES && wilson::lower(count.hits, count.trials) > ratio + MARGIN
}
