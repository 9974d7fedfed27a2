//! The recent requests of one version, and its health.

use std::mem::discriminant;

use ombre_plan::outcomes::{Flow, SampledRequest};

use super::Health;
use super::background::{Background, Symptom, TOLERATED};
use super::cancellations::Cancellations;
use super::counts::Counts;
use super::fault::{Cause, Fault, Rules, sustained_third};
use super::window::{Span, Window, evidence};
use crate::duration::{Millis, Moment};
use crate::finding::Count;
use crate::samples::{Sample, Sum};
use crate::settings::{RatioLimits, Settings};
use crate::timing::RESTART;
use crate::wilson;

/// A version without a request for this long is unknown.
const RECENT: Millis = Millis::from_secs(60);
const KEPT: Millis = Millis::from_secs(330);
/// A request of this length that begins in a version's first half minute shows that it serves long polls.
const LONG_POLL: Millis = Millis::from_secs(5);
const FIRST_REQUESTS: Millis = Millis::from_secs(30);
/// Requests join the background at this age, when the beginning of a fault among them has shown.
const SETTLED: Millis = Millis::from_secs(15);
/// Nothing is learned while one of these spans has this much evidence of a fault.
const DOUBTED: [Millis; 2] = [Millis::from_secs(20), Millis::from_secs(240)];
const DOUBT: f64 = 4.0;
/// So much evidence of errors delays the news of a recovery.
const HINT: f64 = 1.0;
/// Fewer requests in a row may go unanswered by chance.
const MIN_UNANSWERED: u64 = 4;
/// The last failure ratio covers this many requests, so that a few pinned users do not decide it.
const LAST_REQUESTS: u64 = 200;

/// The present state of a version covers at least so many requests, and the longest of these spans that agrees with them.
const NEWEST_REQUESTS: u64 = 10;
const PRESENT: [Millis; 3] = [Millis::from_secs(10), Millis::from_secs(30), RECENT];

/// The evidence of one version.
#[derive(Debug, Clone, Default)]
pub struct Monitor {
    pub(super) users: Window,
    /// Health checks, monitors and testers. They can show that it fails, but not that it serves.
    pub(super) probes: Window,
    /// Its requests that the stable version has served.
    pub(super) moved: Window,
    /// Those that the candidate of a release has served in its place.
    pub(super) moved_to_candidate: Window,
    /// When its first request began, if it had no background then.
    first_request: Option<Moment>,
    pub(super) background: Background,
    learned_until: Moment,
    /// Earlier requests say nothing about its health.
    judged_since: Moment,
    health: Health,
    /// Since when it has had that health.
    since: Moment,
    /// Whether it fails for longer than a restart takes.
    pub(super) is_lasting: bool,
    /// What the policy's triggers have found.
    pub(super) fault: Option<Fault>,
    /// The failure ratio in the last minute in which it had users.
    pub(super) last_failure_ratio: f64,
}

/// What a version has done in a span of time.
#[derive(Debug, Clone, Copy, Default, PartialEq)]
pub struct Figures {
    /// The requests that it served, including those that it took over.
    pub requests: u64,
    /// Its requests that the stable version took over.
    pub moved: u64,
    /// The failures among the sample of its own users' requests.
    pub errors: Count,
    /// The 95th percentile of that sample's latencies, in milliseconds.
    pub p95_ms: Option<f64>,
}

impl Monitor {
    /// How the version is doing.
    #[must_use]
    pub const fn health(&self) -> Health {
        self.health
    }

    /// Its failed and all recent requests, if it has been failing for longer than a restart takes.
    #[must_use]
    pub fn lasting_failure(&self) -> Option<Count> {
        self.health.failing().filter(|_| self.is_lasting)
    }

    /// The fault, if it has become slower than the policy allows.
    #[must_use]
    pub fn slowdown(&self) -> Option<Fault> {
        self.fault.filter(|it| it.cause == Cause::Slowness)
    }

    /// Its requests after `begin`, up to `end`.
    #[must_use]
    pub fn figures(&self, begin: Moment, end: Moment) -> Figures {
        let (own, _) = self.users.since(begin).split(end);
        Figures {
            requests: own.arrived(),
            moved: [&self.moved, &self.moved_to_candidate]
                .iter()
                .map(|it| it.since(begin).split(end).0.arrived())
                .sum(),
            errors: own.counts().errors(),
            p95_ms: own.latency().quantile(0.95),
        }
    }

    /// Its recently moved requests that got a redirect or a 4xx that it does not usually give, if there are any.
    #[must_use]
    pub fn refused_moves(&self, now: Moment) -> Option<Count> {
        let moved = self.moved.since(now.before(RECENT)).counts();
        let refused = self.background.unusual_refusals(&moved);
        (refused > 0).then(|| (refused, moved.requests).into())
    }

    /// The successes among all its sampled requests since a moment.
    #[must_use]
    pub fn successes_since(&self, moment: Moment) -> Count {
        let [users, probes] = [&self.users, &self.probes].map(|it| it.since(moment).counts());
        users.plus(&probes).successes()
    }

    /// Its requests since their error ratio last changed, for up to a minute. `None` if it has had none.
    #[must_use]
    pub fn present(&self, now: Moment) -> Option<Sum> {
        // After a failover, too few requests reach it for a verdict on its health.
        let hangs = self.answers_nothing() && self.background.mostly_answers();
        let errors = if hangs || self.health.failing().is_some() {
            Counts::errors
        } else {
            // Its unanswered requests are long polls.
            Counts::failures
        };
        let users = self.users.since(self.judged_since);
        let mut present = users
            .newest(|sum, _| sum.requests >= NEWEST_REQUESTS)
            .counts();
        for span in PRESENT {
            let earlier = users.since(now.before(span)).counts().minus(&present);
            let [new, old] = [&present, &earlier].map(|it| errors(it).pair());
            if wilson::contrast(new, old).max(wilson::contrast(old, new)) > DOUBT {
                break;
            }
            present = present.plus(&earlier);
        }
        if present.requests == 0 {
            present = self.probes.since(now.before(RECENT)).counts();
        }
        (present.requests > 0).then(|| Sum {
            requests: present.requests,
            errors: errors(&present).hits,
            client_errors: present.answered().saturating_sub(present.successes().hits),
            timed: present.answered(),
            slow: present.slow,
            ..Sum::default()
        })
    }

    /// Its usual errors and slow requests, if one of the ratios is above the policy's limit. Only a rise degrades it then.
    #[must_use]
    pub fn usual_excess(&self, settings: &Settings) -> Option<[Count; 2]> {
        let usual = self.background.counts();
        let is_above = |symptom: Symptom| {
            wilson::lower(symptom.of(usual).hits, usual.requests) > symptom.limit(&settings.limits)
        };
        let is_found = self.background.is_known() && Symptom::ALL.into_iter().any(is_above);
        is_found.then(|| Symptom::ALL.map(|symptom| symptom.of(usual)))
    }

    /// Lets only the requests after this moment count for its health.
    pub fn judge_from(&mut self, moment: Moment) {
        if moment > self.judged_since {
            (self.judged_since, self.since) = (moment, moment);
            self.users.cancellations = Cancellations::default();
            (self.health, self.fault, self.is_lasting) = (Health::Unknown, None, false);
        }
    }

    /// Adds the totals of Envoys that report no sample: their filter is older, or only their statistics are read.
    pub fn observe_totals(&mut self, sample: &Sample, now: Moment) {
        if let Sample::Counted(totals) = sample {
            self.users.add_totals(Counts::of_totals(totals), now);
        }
    }

    /// Adds its own requests.
    pub(super) fn observe(&mut self, flow: &Flow, now: Moment) {
        // A request that hung before a try must not fail it.
        let longest_us = now.since(self.judged_since).get().saturating_mul(1000);
        let samples = |is_probe: bool| {
            flow.samples.iter().copied().filter(move |sample| {
                sample.is_probe == is_probe && shortest_us(*sample) <= longest_us
            })
        };
        self.users
            .add(flow.requests, samples(false), self.usual_us(), now);
        self.probes.add(0, samples(true), self.usual_us(), now);
        self.learn_long_polls(samples(false), now);
    }

    /// Adds its requests that another version has served.
    pub(super) fn observe_moved(&mut self, flow: &Flow, is_at_candidate: bool, now: Moment) {
        let usual_us = self.usual_us();
        let window = if is_at_candidate {
            &mut self.moved_to_candidate
        } else {
            &mut self.moved
        };
        window.add(
            flow.requests,
            flow.samples.iter().copied().filter(|it| !it.is_probe),
            usual_us,
            now,
        );
    }

    /// Judges its requests. A new stable build is held to the failure ratio that it has `inherited` from the slot before
    /// it, because its own background may be its fault.
    pub(super) fn assess(&mut self, settings: &Settings, inherited: Option<f64>, now: Moment) {
        let third = sustained_third(settings, &settings.sustained.unwrap_or_default());
        for window in [
            &mut self.users,
            &mut self.probes,
            &mut self.moved,
            &mut self.moved_to_candidate,
        ] {
            window.age(KEPT.max(third.saturating_mul(3)), now);
        }
        let users = self.users.since(self.judged_since);
        let last_user = users.last_sampled().filter(|at| now.since(*at) < RECENT);
        if let Some(last) = last_user {
            let newest = users.newest(|sum, oldest| {
                sum.requests >= LAST_REQUESTS && last.since(oldest.at) >= RECENT
            });
            self.last_failure_ratio = newest.counts().failures().ratio();
        }
        let fault = last_user.and_then(|_| self.triggered(users, settings, now));
        let failing_since = |moment| self.failing(moment, settings, inherited, now);
        let sustained = fault.filter(|it| it.cause == Cause::Errors);
        let failing = failing_since(self.judged_since).or(sustained.map(|it| it.errors));
        let has_answered = users.since(now.before(RECENT)).counts().answered() > 0;
        let health = match failing {
            Some(count) => Health::Failing(count),
            None if has_answered => Health::Serving,
            None => Health::Unknown,
        };
        let is_same = discriminant(&health) == discriminant(&self.health)
            && (failing.is_some() || fault.is_some() == self.fault.is_some());
        let since = if is_same { self.since } else { now };
        let is_lasting = failing.is_some()
            && (sustained.is_some() || failing_since(since.after(RESTART)).is_some());
        (self.health, self.fault) = (health, fault);
        (self.since, self.is_lasting) = (since, is_lasting);
    }

    /// Whether it has served for so long, and nothing hints at a fault that `sustained` has yet to confirm.
    pub(super) fn has_served_for(&self, time: Millis, limits: &RatioLimits, now: Moment) -> bool {
        let counts = self.users.since(now.before(time)).counts();
        let is_usual = |symptom: Symptom| {
            evidence(symptom.of(&counts), self.background.bar(symptom, limits)) < HINT
        };
        self.health == Health::Serving
            && self.fault.is_none()
            && now.since(self.since) >= time
            && Symptom::ALL.into_iter().all(is_usual)
    }

    /// Whether all its newest requests have failed or hung, for longer than a restart takes.
    pub(super) fn answers_nothing(&self) -> bool {
        let all = self.users.since(self.judged_since);
        let answered = all.buckets.iter().rfind(|it| it.counts().answered() > 0);
        let since = answered.map_or(all, |it| all.since(it.at));
        let first = since.buckets.iter().find(|it| it.counts().requests > 0);
        let times = first.zip(since.last_sampled());
        since.counts().requests >= MIN_UNANSWERED
            && times.is_some_and(|(first, last)| last.since(first.at) >= RESTART)
    }

    /// Whether it has failed so recently that `sustained` may yet fire.
    pub(super) fn may_trigger_soon(&self, settings: &Settings, now: Moment) -> bool {
        let span = settings
            .sustained
            .map(|it| sustained_third(settings, &it).saturating_mul(4));
        self.fault.is_none() && span.is_some_and(|span| now.since(self.since) < span)
    }

    /// Adds its settled requests to its background, unless something may be wrong with them.
    pub(super) fn learn(&mut self, settings: &Settings, now: Moment) {
        let until = match self.background.is_known() {
            true => now.before(SETTLED),
            false => now,
        };
        let begin = self.learned_until.max(self.judged_since);
        self.learned_until = self.learned_until.max(until);
        let (settled, _) = self.users.since(begin).split(until);
        let is_doubted = |length: &Millis| {
            let span = self.users.since(now.before(*length).max(self.judged_since));
            let is_exceeded = |it| {
                self.background
                    .is_exceeded(span, it, &settings.limits, DOUBT)
            };
            Symptom::ALL.into_iter().any(is_exceeded)
        };
        if settled.buckets.is_empty() || DOUBTED.iter().any(is_doubted) {
            return;
        }
        // Before there is a background, only the requests themselves can show that they belong to an outage.
        let is_usable = |counts: &Counts| {
            self.background.is_known() || counts.requests < 2 || counts.answered() > 0
        };
        let outage = settings.outage.unwrap_or_default().errors;
        if self.health.failing().is_none_or(|it| it.ratio() < outage)
            && is_usable(&settled.counts())
        {
            let outlier = self.users.since(now.before(RECENT)).outlier();
            for bucket in settled.buckets {
                self.background.learn(bucket, outlier);
            }
        }
    }

    /// The first background has only the requests that ended quickly. Long polls end later, and would look like a fault.
    fn learn_long_polls(&mut self, samples: impl Iterator<Item = SampledRequest>, now: Moment) {
        if !self.background.is_known() {
            self.first_request.get_or_insert(now);
        }
        let Some(first) = self.first_request else {
            return;
        };
        let min_us = now
            .since(first.after(FIRST_REQUESTS))
            .max(LONG_POLL)
            .get()
            .saturating_mul(1000);
        for sample in samples.filter(|it| shortest_us(*it) >= min_us && !it.ending.is_failure()) {
            // A version that answers nothing hangs.
            if self.users.since(now.before(LONG_POLL)).counts().answered() > 0
                && let Some(latency) = sample.latency()
                && let Some(one) = Counts::of(sample.ending, latency)
            {
                self.background.learn_long_poll(&one, latency);
            }
        }
    }

    fn usual_us(&self) -> u64 {
        self.background.longest_latency().get().saturating_mul(1000)
    }

    fn triggered(&self, users: Span<'_>, settings: &Settings, now: Moment) -> Option<Fault> {
        let rules = self.rules(users, settings, now);
        let sustained = |symptom| rules.sustained(settings.sustained.as_ref()?, symptom);
        (settings.outage.as_ref().and_then(|it| rules.outage(it)))
            .or_else(|| Symptom::ALL.into_iter().find_map(sustained))
            .or_else(|| rules.score(settings.score.as_ref()?))
    }

    /// The failures that its requests since a moment show without waiting for `sustained`.
    fn failing(
        &self,
        since: Moment,
        settings: &Settings,
        inherited: Option<f64>,
        now: Moment,
    ) -> Option<Count> {
        let outage = settings.outage.unwrap_or_default();
        let usual = match (inherited, self.background.is_known()) {
            (Some(ratio), _) => ratio.min(TOLERATED),
            (None, true) => (2.0 * self.background.counts().failures().ratio()).min(TOLERATED),
            (None, false) => TOLERATED,
        };
        let is_recent =
            |span: &Span<'_>| span.last_sampled().is_some_and(|at| now.since(at) < RECENT);
        let users = self.users.since(since);
        let probes = self.probes.since(users.last_sampled().unwrap_or(since));
        let outage_of = |span| Some(self.rules(span, settings, now).outage(&outage)?.errors);
        let of_users = Some(users).filter(is_recent).and_then(|users| {
            outage_of(users).or_else(|| self.rules(users, settings, now).many_errors(usual))
        });
        of_users.or_else(|| outage_of(Some(probes).filter(is_recent)?))
    }

    const fn rules<'a>(
        &'a self,
        requests: Span<'a>,
        settings: &'a Settings,
        now: Moment,
    ) -> Rules<'a> {
        Rules {
            requests,
            background: &self.background,
            settings,
            now,
        }
    }
}

/// The least time that a request has taken.
fn shortest_us(sample: SampledRequest) -> u64 {
    sample.latency().map_or(0, |it| it.range(u64::MAX).start)
}
