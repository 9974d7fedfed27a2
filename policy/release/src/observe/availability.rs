//! Whether each version of a release serves its users right now.
//!
//! The table and the windows compare builds over minutes. This keeps only the last minute, so a version without recent
//! requests is neither serving nor out, whatever it did before. It reads the release's own samples, which older filters,
//! statistics and recordings have too.

use super::history::{Bucket, History, Span};
use super::requests::Requests;
use crate::duration::{Millis, Moment};
use crate::finding::Count;
use crate::samples::{Row, Sample};
use crate::settings::Settings;
use crate::tick::{Side, Sides};
use crate::timing::{EXPIRY, HANG};
use crate::wilson;

/// A run ends when its version has had no request for this long.
const FRESH: Millis = Millis::from_secs(15);
/// It also ends when this many of the newest requests contradict it.
const NEWEST: u64 = 8;
const LEAST_LOST: u64 = 5;
const LEAST_SERVED: u64 = 3;
/// A version serves if it loses at most this fraction of its requests, and is out if it loses more than half.
const SERVING: f64 = 0.3;
const OUT: f64 = 0.5;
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
}

/// The newest ticks in which a version has been out, or has been serving.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Run {
    pub(crate) first: Moment,
    pub(crate) last: Moment,
    pub(crate) requests: Requests,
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
        for side in Side::BOTH {
            let bucket = Bucket::new(now, settings.evidence.interval, samples[side].clone());
            self.history[side].push(bucket.with_unanswered(rows[side], too_late), EXPIRY);
        }
        self.is_prompt = self.is_prompt
            || Side::BOTH
                .into_iter()
                .any(|side| self.answers_promptly(side, now));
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
        let is_alone = other.unanswered() >= LEAST_LOST && other.missed().hits == other.all;
        let answered = own.all - own.missed().hits;
        answered >= LEAST_LOST && own.unanswered() <= answered / 10 && (has_lasted || is_alone)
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
    }

    /// Lets only a version's later requests count.
    pub(crate) fn begin_anew(&mut self, side: Side) {
        self.since[side] = self.newest_tick();
    }

    /// Whether neither version has had a request for a minute.
    pub(crate) fn is_idle(&self) -> bool {
        let Sides { candidate, stable } = self.attempt();
        Requests::within(candidate) + Requests::within(stable) == Requests::default()
    }

    /// The requests of the ticks after a moment.
    pub(crate) fn after(&self, moment: Moment) -> Sides<Requests> {
        Sides::of(|side| {
            let ticks = self.ticks(side).take_while(|(at, _)| *at > moment);
            ticks.map(|(_, tick)| tick).sum()
        })
    }

    /// The run in which a version has lost most of its requests, if it goes on.
    pub(crate) fn outage(&self, side: Side, now: Moment) -> Option<Run> {
        if self.newest(side, NEWEST).missed().ratio() <= SERVING {
            return None;
        }
        let run = self.run(side, now, |it| it.hits as f64 - OUT * it.trials as f64)?;
        let lost = run.requests.lost();
        (lost.hits >= LEAST_LOST && lost.ratio() > OUT).then_some(run)
    }

    /// Whether a version has lost most of its last three requests, or of its fresh ones, however rare they are.
    pub(crate) fn has_just_failed(&self, side: Side, now: Moment) -> bool {
        let (last, fresh) = (self.newest(side, 3), self.after(now.before(FRESH))[side]);
        last.lost().ratio() > OUT || fresh.lost().ratio() > OUT
    }

    /// Whether clients have given up on most of a version's fresh requests. Those may be long polls.
    pub(crate) fn is_abandoned(&self, side: Side, now: Moment) -> bool {
        let fresh = Requests::within(self.span(side).after(now.before(FRESH)));
        fresh.abandoned > fresh.all / 2
    }

    /// The run in which a version has served, if it goes on.
    pub(crate) fn serving(&self, side: Side, now: Moment) -> Option<Run> {
        let run = self.run(side, now, |it| SERVING * it.trials as f64 - it.hits as f64)?;
        let has_ended =
            run.requests.all > NEWEST && self.newest(side, NEWEST).missed().ratio() > OUT;
        (run.requests.all >= LEAST_SERVED && !has_ended).then_some(run)
    }

    /// The losses of both versions during an outage of this one, if so much evidence, in nats, shows that the other one
    /// has served at the same time. A shared fault begins and ends a little sooner at the busier version.
    pub(crate) fn one_sided(&self, side: Side, nats: f64, now: Moment) -> Option<Sides<Count>> {
        let (outage, serving) = (self.outage(side, now)?, self.serving(side.other(), now)?);
        let both = self.after(outage.first.max(serving.first));
        let lost = Sides::of(|side| both[side].missed());
        let (own, other) = (lost[side], lost[side.other()]);
        let is_apart = own.ratio() > OUT && other.ratio() <= SERVING;
        (is_apart && own.hits >= LEAST_LOST && wilson::contrast(own.pair(), other.pair()) > nats)
            .then_some(lost)
    }

    /// The newest ticks whose missed requests have the highest positive score. That is the likeliest point of a change.
    fn run(&self, side: Side, now: Moment, score: impl Fn(Count) -> f64) -> Option<Run> {
        let (last, _) = self
            .ticks(side)
            .next()
            .filter(|(at, _)| now.since(*at) < FRESH)?;
        let (mut best, mut highest, mut requests) = (None, 0.0, Requests::default());
        for (first, tick) in self.ticks(side) {
            requests = requests + tick;
            if score(requests.missed()) > highest {
                (best, highest) = (
                    Some(Run {
                        first,
                        last,
                        requests,
                    }),
                    score(requests.missed()),
                );
            }
        }
        best
    }

    /// The fewest newest ticks with so many requests.
    fn newest(&self, side: Side, requests: u64) -> Requests {
        let mut sum = Requests::default();
        for (_, tick) in self.ticks(side) {
            if sum.all >= requests {
                break;
            }
            sum = sum + tick;
        }
        sum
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
        self.history[side].after(self.attempt.max(self.since[side]))
    }

    fn newest_tick(&self) -> Moment {
        let newest = self.history.candidate.newest();
        newest.map(|it| it.at).unwrap_or_default()
    }
}

impl Run {
    pub(crate) const fn duration(&self) -> Millis {
        self.last.since(self.first)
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
            let outage = availability.outage(Side::Candidate, now);
            let one_sided = availability.one_sided(Side::Candidate, 10.0, now);
            assert_eq!(
                (outage.is_some(), one_sided.is_some()),
                (is_out, is_one_sided),
                "{name}"
            );
        }
    }
}
