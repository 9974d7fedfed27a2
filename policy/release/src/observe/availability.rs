//! The history of both versions of a release, and the [`Condition`] that each is in.
//!
//! The table and the triggers compare builds over minutes. This looks only at the last minute. It reads the release's
//! own samples, which older filters, statistics and recordings have too.

use super::condition::{Condition, FRESH, MIN_LOST, OUT, Run, SERVING};
use super::history::{Bucket, History, Span};
use super::requests::Requests;
use super::slowness::patience;
use crate::duration::{Millis, Moment};
use crate::finding::Count;
use crate::samples::{Row, Sample};
use crate::settings::Settings;
use crate::tick::{Side, Sides};
use crate::timing::{EXPIRY, HANG};
use crate::wilson;

/// A response is as good as none at this multiple of the latency limit.
const CRAWLING: u64 = 4;

/// The recent requests of both versions.
#[derive(Debug, Clone, Default)]
pub(crate) struct Availability {
    /// All their requests, but for those of the users who are set aside.
    history: Sides<History>,
    /// When the candidate last started again without its past.
    attempt: Moment,
    /// A version's earlier requests say nothing about it now.
    since: Sides<Moment>,
    /// Whether the service is known to answer promptly when it is well. Otherwise late and abandoned requests are not held
    /// against a version, because they may be long polls or long computations.
    is_prompt: bool,
    /// As of the newest tick.
    conditions: Sides<Condition>,
}

impl Availability {
    /// Adds a tick. `rows` are the details of its samples.
    pub(crate) fn observe(
        &mut self,
        samples: &Sides<Sample>,
        rows: Sides<&[Row]>,
        settings: &Settings,
        now: Moment,
    ) {
        let too_late = settings.limits.latency.saturating_mul(CRAWLING);
        let keep = EXPIRY.max(patience(settings.guards.warmup));
        for side in Side::BOTH {
            let bucket = Bucket::new(now, settings.evidence.interval, samples[side].clone());
            self.history[side].push(bucket.with_unanswered(rows[side], too_late), keep);
        }
        self.is_prompt = self.is_prompt
            || Side::BOTH
                .into_iter()
                .any(|side| self.answers_promptly(side, now));
        self.assess();
    }

    /// A version's long requests show late, unless the other version proves that there are no short ones beside them.
    fn answers_promptly(&self, side: Side, now: Moment) -> bool {
        let after = |side: Side, moment| Requests::within(self.span(side).after(moment));
        let (own, other) = (
            after(side, now.before(HANG)),
            after(side.other(), now.before(Millis::from_secs(10))),
        );
        let mut buckets = self.span(side).buckets();
        let has_lasted = buckets.any(|it| Requests::of(it).all > 0 && now.since(it.at) >= HANG);
        let is_alone = other.unanswered() >= MIN_LOST && other.missed().hits == other.all;
        let answered = own.all - own.missed().hits;
        answered >= MIN_LOST && own.unanswered() <= answered / 10 && (has_lasted || is_alone)
    }

    pub(super) fn history(&self, side: Side) -> &History {
        &self.history[side]
    }

    /// The ticks since the candidate last started again.
    pub(super) fn attempt(&self) -> Sides<Span<'_>> {
        Sides::of(|side| self.history[side].after(self.attempt))
    }

    /// Lets the candidate start again without its past.
    pub(super) fn begin_attempt(&mut self) {
        self.attempt = self.newest_tick();
        self.is_prompt = false;
        self.assess();
    }

    /// Lets only a version's later requests count.
    pub(crate) fn begin_anew(&mut self, side: Side) {
        self.since[side] = self.newest_tick();
        self.assess();
    }

    /// Whether neither version has had a request for a minute.
    pub(crate) fn is_idle(&self) -> bool {
        let is_idle = |side| Requests::within(self.unexpired(side)) == Requests::default();
        Side::BOTH.into_iter().all(is_idle)
    }

    /// The requests of the ticks after a moment.
    pub(crate) fn after(&self, moment: Moment) -> Sides<Requests> {
        Sides::of(|side| {
            let ticks = self.ticks(side).take_while(|(at, _)| *at > moment);
            ticks.map(|(_, tick)| tick).sum()
        })
    }

    pub(super) fn condition(&self, side: Side, now: Moment) -> Condition {
        self.conditions[side].at(now)
    }

    /// Whether a version has lost most of its last three requests, or of its fresh ones, however rare they are.
    pub(crate) fn has_just_failed(&self, side: Side, now: Moment) -> bool {
        let runs = Run::growing(self.ticks(side)).map(|it| it.requests);
        let last = runs.reduce(|fewer, more| if fewer.all < 3 { more } else { fewer });
        let fresh = self.after(now.before(FRESH))[side];
        last.unwrap_or_default().lost().ratio() > OUT || fresh.lost().ratio() > OUT
    }

    /// Whether clients have given up on most of a version's fresh requests. Those may be long polls.
    pub(crate) fn is_abandoned(&self, side: Side, now: Moment) -> bool {
        let fresh = Requests::within(self.span(side).after(now.before(FRESH)));
        fresh.abandoned > fresh.all / 2
    }

    /// The losses of both versions during an outage of this one, if so much evidence, in nats, shows that the other one
    /// has served at the same time. A shared fault begins and ends a little sooner at the busier version.
    pub(crate) fn one_sided(&self, side: Side, nats: f64, now: Moment) -> Option<Sides<Count>> {
        let outage = self.condition(side, now).outage()?;
        let serving = self.condition(side.other(), now).serving()?;
        let both = self.after(outage.first.max(serving.first));
        let lost = Sides::of(|side| both[side].missed());
        let (own, other) = (lost[side], lost[side.other()]);
        let is_apart = own.ratio() > OUT && other.ratio() <= SERVING;
        (is_apart && own.hits >= MIN_LOST && wilson::contrast(own.pair(), other.pair()) > nats)
            .then_some(lost)
    }

    fn assess(&mut self) {
        self.conditions = Sides::of(|side| Condition::of(self.ticks(side)));
    }

    /// The ticks in which a version had requests.
    fn ticks(&self, side: Side) -> impl Iterator<Item = (Moment, Requests)> {
        // A late answer is better than an error. The candidate's only count to show that both versions are slow.
        let counts_late =
            side == Side::Stable || self.span(Side::Stable).buckets().any(|it| it.late > 0);
        let ticks = self.span(side).buckets().map(move |bucket| {
            let mut requests = Requests::of(bucket);
            if !self.is_prompt {
                requests.abandoned = 0;
            }
            if !(self.is_prompt && counts_late) {
                requests.late = 0;
            }
            (bucket.at, requests)
        });
        ticks.filter(|(_, tick)| tick.all > 0)
    }

    /// The ticks that say something about a version.
    fn span(&self, side: Side) -> Span<'_> {
        self.unexpired(side).after(self.since[side])
    }

    fn unexpired(&self, side: Side) -> Span<'_> {
        self.attempt()[side].after(self.newest_tick().before(EXPIRY))
    }

    fn newest_tick(&self) -> Moment {
        let newest = self.history.candidate.newest();
        newest.map(|it| it.at).unwrap_or_default()
    }
}

#[cfg(test)]
mod tests {
    #[cfg(target_arch = "wasm32")]
    use wasm_bindgen_test::wasm_bindgen_test as test;

    use super::*;
    use crate::samples::{Counts, Ending};

    /// Each character is a second with ten requests, which are served (`.`), fail (`x`) or hang (`h`). In `p`, nine are
    /// abandoned long polls.
    fn after(candidate: &str, stable: &str) -> (Availability, Moment) {
        let tick = |second| {
            let (requests, errors, abandoned) = match second {
                '.' => (10, 0, 0),
                'x' => (10, 10, 0),
                'h' => (10, 0, 10),
                'p' => (10, 0, 9),
                _ => (0, 0, 0),
            };
            let counts = Counts {
                requests,
                errors,
                ..Counts::default()
            };
            let row = Row {
                endings: [(Ending::Abandoned, abandoned)].into(),
                ..Row::default()
            };
            (Sample::fresh(counts), [row])
        };
        let (mut availability, mut now) = (Availability::default(), Moment::default());
        for (candidate, stable) in candidate.chars().map(tick).zip(stable.chars().map(tick)) {
            let both = Sides { candidate, stable };
            let samples = Sides::of(|side| both[side].0.clone());
            let rows = Sides::of(|side| both[side].1.as_slice());
            now = now.after(Millis::from_secs(1));
            availability.observe(&samples, rows, &Settings::default(), now);
        }
        (availability, now)
    }

    #[test]
    fn outage_is_one_sided_only_while_the_other_version_serves() {
        let silence = format!("xxx{:15}", "");
        for (name, candidate, stable, is_out, is_one_sided) in [
            ("errors", "..xxx", ".....", true, true),
            ("a hang", "  hhh", ".....", true, true),
            ("only long polls", "hhhhh", "hhhhh", false, false),
            ("long polls", "ppppp", ".....", false, false),
            ("recovered", "xxxx.", ".....", false, false),
            ("shared", "..xxx", "..xxx", true, false),
            ("stable is idle", "..xxx", "..   ", true, false),
            ("stable has just recovered", "xxxx ", "xxx..", true, false),
            ("only stable has recovered", "xxxxx", "xx...", true, true),
            ("expired", &silence, &".".repeat(18), false, false),
        ] {
            let (availability, now) = after(candidate, stable);
            let outage = availability.condition(Side::Candidate, now).outage();
            let one_sided = availability.one_sided(Side::Candidate, 10.0, now);
            assert_eq!(
                (outage.is_some(), one_sided.is_some()),
                (is_out, is_one_sided),
                "{name}"
            );
        }
    }
}
