//! Turns samples into judgements: windows, votes and triggers lead to one assessment.
//! Only the evidence of a step and the [`Baseline`] are stored: after a restart the windows start empty.

mod background;
mod baseline;
mod breach;
mod comparison;
mod early;
mod findings;
mod judgement;
mod latency;
mod memory;
mod recent;
mod trial;
mod votes;

use super::triggers::drift::{self, DriftCheck};
use super::triggers::outage::{self, OutageCheck};
use super::triggers::relative::is_lower;
use super::triggers::score::{self, ScoreCheck};
use super::triggers::sustained::Breach;
use crate::duration::{Millis, Moment};
use crate::evidence::{Repeats, Retraction, Side, Sides};
use crate::finding::Check;
use crate::history::{Bucket, History};
use crate::samples::{Histogram, Sample, Sum};
use crate::settings::Settings;
use crate::wilson;
pub use baseline::Baseline;
pub use judgement::{Assessment, Confidence, Judgement};
pub use latency::{LatencyCheck, Percentiles};
use memory::Memory;
pub use recent::Recent;
pub(crate) use trial::missing;
use trial::{Allowed, StepCounts};
pub use trial::{StepEvidence, TrialCheck, TrialSpan};
pub use votes::Tally;
use votes::Votes;

/// The answers that are compared with those of the stable version come from a span with at least so many.
const MIN_ANSWERS: u64 = 20;

/// The windows and votes of one service.
#[derive(Debug, Clone)]
pub struct Judge {
    settings: Settings,
    candidate: History,
    stable: History,
    memory: Memory,
    /// When the share last changed by a step, which is where windows begin, and when it last changed at all.
    stepped: Moment,
    moved: Moment,
    trial: StepCounts,
    votes: Votes,
    runs: Runs,
    /// The outage in the newest known tick.
    out: Option<OutageCheck>,
    judged: Option<Moment>,
}

/// How many judgements or ticks in a row agreed. Unknown ones neither add nor reset.
#[derive(Debug, Clone, Copy, Default)]
struct Runs {
    score: u32,
    drift: u32,
    outage_tick: u32,
    outage_window: u32,
}

impl Judge {
    /// Empty windows under `settings`.
    #[must_use]
    pub fn new(settings: Settings) -> Self {
        Self {
            candidate: History::default(),
            stable: History::default(),
            memory: Memory::default(),
            stepped: Moment::default(),
            moved: Moment::default(),
            trial: StepCounts::new(settings.guards.ask_after),
            votes: Votes::default(),
            runs: Runs::default(),
            out: None,
            judged: None,
            settings,
        }
    }

    /// A judge that looks only for outages, and keeps only the window for that.
    pub(crate) fn of_outages(settings: &Settings) -> Self {
        let mut settings = Settings {
            score: None,
            sustained: None,
            drift: None,
            ..settings.clone()
        };
        settings.evidence.longest = settings.evidence.window;
        settings.guards.ask_after = Millis::ZERO;
        Self::new(settings)
    }

    /// Takes requests out of an earlier tick.
    pub(crate) fn retract(&mut self, retraction: &Retraction) {
        let Retraction { at, counts, .. } = retraction;
        if retraction.side == Side::Stable {
            self.stable.retract(*at, counts);
        } else if let Some((before, after)) = self.candidate.retract(*at, counts) {
            self.trial.sum_with(*at).shrink(&before, &after);
        }
    }

    /// Goes on in step with a judge that judged last at this time.
    pub const fn follow(&mut self, judged: Moment) {
        self.judged = Some(judged);
    }

    /// Goes on with what a release has stored: the evidence of its step, its idle stable version and its baseline.
    pub(crate) fn resume(
        &mut self,
        step: Option<&StepEvidence>,
        stable: Option<Sum>,
        baseline: Option<&Baseline>,
    ) {
        if let Some(step) = step {
            self.trial.resume(step);
        }
        self.memory = Memory::restore(stable, baseline);
    }

    /// Takes other settings. The windows start empty, and the stable version stays known.
    pub(crate) fn reconfigure(&mut self, settings: Settings) {
        *self = Self {
            memory: std::mem::take(&mut self.memory),
            ..Self::new(settings)
        };
    }

    /// The share changed after the tick that ended at `at`.
    pub(crate) fn note_move(&mut self, at: Moment, is_step: bool) {
        self.moved = at;
        if is_step {
            self.stepped = at;
        }
        if self
            .stable
            .last(at, self.settings.evidence.short)
            .sum()
            .requests
            == 0
        {
            self.memory.begin_probe();
        }
    }

    /// Whether the stable version has a steady background of errors.
    pub(crate) fn has_background(&self) -> bool {
        self.memory.background.limits(&self.settings).is_some()
    }

    /// A span before `at`, cut off at the last step. Before it the versions had other shares, so that a fault of both
    /// would weigh more on the one that grew.
    fn of_step(&self, at: Moment, span: Millis) -> Millis {
        span.min(at.since(self.stepped))
    }

    /// Forgets all evidence, so that a candidate starts again without its past.
    pub fn forget(&mut self) {
        self.reconfigure(self.settings.clone());
    }

    /// Takes the samples of both versions for one tick. Call it every interval, with
    /// [`crate::samples::Gap::Missing`] when no sample came.
    ///
    /// Returns a judgement at every judging tick, at every unknown tick, and as soon as the outage trigger
    /// fires. `trial` comes from [`crate::machine::Release::trial`].
    pub fn observe(
        &mut self,
        at: Moment,
        candidate: Sample,
        stable: Sample,
        trial: TrialSpan,
    ) -> Option<Judgement> {
        let samples = Sides { candidate, stable };
        self.observe_users(at, samples, trial, &|_| Repeats::default())
    }

    /// As [`Judge::observe`], where the users are known. `repeats` gives those after a time.
    pub(crate) fn observe_users(
        &mut self,
        at: Moment,
        mut samples: Sides<Sample>,
        trial: TrialSpan,
        repeats: &dyn Fn(Moment) -> Repeats,
    ) -> Option<Judgement> {
        if trial.is_warmup {
            forget_latency(&mut samples.candidate);
        }
        let Sides { candidate, stable } = samples;
        let gap = match (&candidate, &stable) {
            (Sample::Unknown(gap), _) | (_, Sample::Unknown(gap)) => Some(*gap),
            _ => None,
        };
        let evidence = self.settings.evidence;
        let [candidate, stable] =
            [candidate, stable].map(|sample| Bucket::new(at, evidence.interval, sample));
        let tick = candidate.sum();
        if !self.candidate.push(candidate, evidence.longest) {
            return None;
        }
        self.stable.push(stable, evidence.longest);
        if let Some(gap) = gap {
            return Some(Judgement {
                assessment: Assessment::Unknown(gap),
                ..self.account(at, None)
            });
        }
        self.trial.add(&tick);
        let outage = self.settings.outage.as_ref();
        let before = std::mem::replace(
            &mut self.out,
            outage.map(|settings| outage::in_tick(settings, &tick)),
        );
        let out = self.out.is_some_and(|account| account.out);
        let begins = out && self.runs.outage_tick == 0;
        count(&mut self.runs.outage_tick, out);
        // A fault seldom begins with a tick: what the tick before had of it counts too.
        if begins && self.fills_two_ticks(before, self.out, 1.0) {
            count(&mut self.runs.outage_tick, true);
        }
        let due = self
            .judged
            .is_none_or(|last| at.since(last) >= self.settings.evidence.judge);
        if due {
            self.judged = Some(at);
            self.trial.close(at, self.stable_has_fault(at));
            return Some(self.judge(at, trial, repeats));
        }
        // Between two judging ticks only an outage counts.
        self.outage(at, self.out, self.tick_outage(at)?)
    }

    fn judge(
        &mut self,
        at: Moment,
        trial: TrialSpan,
        repeats: &dyn Fn(Moment) -> Repeats,
    ) -> Judgement {
        self.remember_stable(at);
        let mut judgement = self.account(at, self.out);
        let (short, grown) = self.short(at);
        let latency = self.latency(at, judgement.span, short);
        judgement.latency = Some(latency);
        let (slow_limit, slow_allowed) = self.slow_limits(&judgement);
        let breach = self.breach(&judgement, &grown, slow_limit, repeats);
        judgement.score = self.score(at);
        judgement.drift = self.drift(&judgement);
        judgement.outage_window = self.settings.outage.as_ref().map(|settings| {
            let base = self.candidate.last(at, self.settings.evidence.window).sum();
            outage::in_window(settings, &base)
        });
        self.count(&breach, &judgement);
        let sustained = self.settings.sustained.as_ref();
        judgement.votes =
            sustained.map(|settings| self.votes.tally(settings, &breach, latency.over_limit));
        judgement.breach = Some(breach);
        let account = self
            .trial
            .account(at, trial, &self.allowed(at, slow_allowed));
        judgement.trial = Some(account);
        judgement.findings = self.findings(&judgement);
        judgement.assess(self.settings.guards.idle_stable);
        judgement
    }

    /// A judgement with the windows' counts, before any trigger is checked.
    pub(crate) fn account(&self, at: Moment, outage_tick: Option<OutageCheck>) -> Judgement {
        let evidence = &self.settings.evidence;
        let [window, longest] =
            [evidence.window, evidence.longest].map(|span| self.of_step(at, span));
        let (span, candidate) = self.candidate.grown(at, window, longest, evidence.enough);
        Judgement {
            at,
            route: None,
            assessment: Assessment::Idle,
            span,
            candidate,
            stable: self.stable.last(at, span).sum(),
            score: None,
            drift: None,
            breach: None,
            votes: None,
            outage_tick,
            outage_window: None,
            fired: None,
            trial: None,
            guardrail: None,
            latency: None,
            breakdown: None,
            findings: Vec::new(),
        }
    }

    fn score(&self, at: Moment) -> Option<ScoreCheck> {
        let settings = self.settings.score.as_ref()?;
        let short = self.candidate.last(at, self.settings.evidence.short).sum();
        if short.requests < self.settings.guards.min_requests {
            return None;
        }
        let secs = short.observed.as_secs_f64();
        let requests = short.requests as f64;
        let p95 = self
            .candidate
            .last(at, self.settings.evidence.short)
            .latency()
            .quantile(0.95)?;
        (secs > 0.0).then(|| {
            let errors = short.errors as f64 / requests;
            score::score(settings, requests / secs, p95, errors)
        })
    }

    /// How both versions answer. A large difference must be new to fail the candidate back. A small one needs the whole
    /// window to be seen.
    fn drift(&self, judgement: &Judgement) -> Option<DriftCheck> {
        let settings = self.settings.drift.as_ref()?;
        let (at, evidence) = (judgement.at, &self.settings.evidence);
        let [judge, longest] =
            [evidence.judge, evidence.longest].map(|span| self.of_step(at, span));
        let (span, candidate) = self.candidate.grown(at, judge, longest, MIN_ANSWERS);
        if judgement.stable.requests == 0 {
            // Traffic changes over time, so only a large difference from the past counts.
            let before = self
                .memory
                .last
                .sum
                .filter(|_| self.settings.checks(Check::Baseline))?;
            return drift::check(settings, &candidate, &before).filter(|check| check.above);
        }
        let newest = drift::check(settings, &candidate, &self.stable.last(at, span).sum());
        newest.filter(|check| check.differs).or_else(|| {
            let check = drift::check(settings, &judgement.candidate, &judgement.stable)?;
            let check = DriftCheck {
                above: false,
                ..check
            };
            let slower = judgement.latency.and_then(|latency| latency.slower);
            Some(slower.filter(|_| !check.differs).unwrap_or(check))
        })
    }

    /// What the candidate must stay below to take a step. For errors that is the limit, or the ratio that the stable
    /// version surely has: a candidate that is better than a stable version above the limit makes nothing worse.
    fn allowed(&self, at: Moment, slow: f64) -> Allowed {
        let evidence = &self.settings.evidence;
        let sums = [evidence.window, evidence.longest].map(|span| self.stable.last(at, span).sum());
        let surely = sums.map(|sum| wilson::lower(sum.errors, sum.requests));
        let step = self.of_step(at, evidence.longest);
        let [own, stable] = [&self.candidate, &self.stable]
            .map(|history| history.last(at, step).sum().error_counts());
        let background = self
            .memory
            .background
            .limits(&self.settings)
            .filter(|_| !is_lower(stable, own));
        let limit = background.map_or(self.settings.limits.errors, |(_, allowed)| allowed);
        Allowed {
            errors: limit.max(surely[0].min(surely[1])),
            slow,
            needs_latencies: !self.stable_usually(at).lacks_latencies(),
            least: self.settings.verify.requests,
        }
    }

    fn count(&mut self, breach: &Breach, judgement: &Judgement) {
        count(
            &mut self.runs.score,
            judgement.score.is_some_and(|account| account.above),
        );
        let drifts = judgement.drift.is_some_and(|account| account.above);
        count(&mut self.runs.drift, drifts);
        let out = judgement.outage_window.is_some_and(|account| account.out);
        count(&mut self.runs.outage_window, out);
        if let Some(settings) = &self.settings.sustained {
            let is_slower = judgement.latency.is_some_and(|it| it.over_limit);
            self.votes.cast(
                settings,
                (breach.errors.above, breach.slow.above || is_slower),
            );
        }
    }
}

/// A candidate that has just got more traffic may be slow: its caches are cold.
fn forget_latency(sample: &mut Sample) {
    if let Sample::Counted(counts) = sample {
        (counts.timed, counts.slow) = (0, 0);
        counts.latency = Histogram::default();
    }
}

fn count(run: &mut u32, agreed: bool) {
    *run = if agreed { run.saturating_add(1) } else { 0 };
}

#[cfg(test)]
mod tests;
