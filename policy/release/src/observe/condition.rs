//! How a version serves its users right now. It follows from the version's own newest requests, so one without recent
//! requests is neither serving nor out, whatever it did before.

use super::requests::Requests;
use crate::duration::{Millis, Moment};
use crate::finding::Count;

/// A condition ends when its version has had no request for this long, which is Envoy's default timeout.
pub(super) const FRESH: Millis = Millis::from_secs(15);
/// It also ends when this many of the newest requests contradict it. Fewer often do so by chance.
const NEWEST: u64 = 8;
/// Fewer lost requests may be stale connections.
pub(super) const MIN_LOST: u64 = 5;
/// One or two requests may have missed a fault.
const MIN_SERVED: u64 = 3;
/// A version serves if it misses at most this fraction of its requests. The gap to [`OUT`] keeps it from flapping.
pub(super) const SERVING: f64 = 0.3;
/// It is out if it loses most of them.
pub(super) const OUT: f64 = 0.5;

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) enum Condition {
    /// It has had no request lately.
    #[default]
    Idle,
    Serving(Run),
    /// It misses too many requests to be serving, or has had too few to tell.
    Degraded(Run),
    Out(Run),
}

/// The newest ticks, which show a condition.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Run {
    pub(crate) first: Moment,
    pub(crate) last: Moment,
    pub(crate) requests: Requests,
}

impl Condition {
    /// Takes the ticks in which a version had requests, newest first.
    pub(super) fn of(ticks: impl Iterator<Item = (Moment, Requests)>) -> Self {
        let runs = Vec::from_iter(Run::growing(ticks));
        let with_newest = runs.iter().find(|it| it.requests.all >= NEWEST);
        let Some(&newest) = with_newest.or(runs.last()) else {
            return Self::Idle;
        };
        let missed = newest.requests.missed().ratio();
        let is_outage = |run: &Run| {
            let lost = run.requests.lost();
            missed > SERVING && lost.hits >= MIN_LOST && lost.ratio() > OUT
        };
        let is_service = |run: &Run| {
            let has_ended = run.requests.all > NEWEST && missed > OUT;
            run.requests.all >= MIN_SERVED && !has_ended
        };
        let outage = likeliest(&runs, |it| it.hits as f64 - OUT * it.trials as f64);
        let service = likeliest(&runs, |it| SERVING * it.trials as f64 - it.hits as f64);
        match (outage.filter(is_outage), service.filter(is_service)) {
            (Some(run), _) => Self::Out(run),
            (None, Some(run)) => Self::Serving(run),
            (None, None) => Self::Degraded(newest),
        }
    }

    /// What is left of it at this time.
    pub(super) fn at(self, now: Moment) -> Self {
        match self {
            Self::Serving(run) | Self::Degraded(run) | Self::Out(run)
                if now.since(run.last) < FRESH =>
            {
                self
            }
            _ => Self::Idle,
        }
    }

    pub(crate) const fn is_out(self) -> bool {
        matches!(self, Self::Out(_))
    }

    pub(crate) const fn outage(self) -> Option<Run> {
        match self {
            Self::Out(run) => Some(run),
            _ => None,
        }
    }

    pub(crate) const fn serving(self) -> Option<Run> {
        match self {
            Self::Serving(run) => Some(run),
            _ => None,
        }
    }
}

impl Run {
    pub(crate) const fn duration(&self) -> Millis {
        self.last.since(self.first)
    }

    /// The run of the newest tick, that of the newest two, and so on.
    pub(super) fn growing(
        ticks: impl Iterator<Item = (Moment, Requests)>,
    ) -> impl Iterator<Item = Self> {
        ticks.scan(None, |run: &mut Option<Self>, (at, tick)| {
            *run = Some(Self {
                first: at,
                last: run.map_or(at, |it| it.last),
                requests: run.map_or(tick, |it| it.requests + tick),
            });
            *run
        })
    }
}

/// The shortest run whose missed requests have the highest positive score. That is the likeliest point of a change.
fn likeliest(runs: &[Run], score: impl Fn(Count) -> f64) -> Option<Run> {
    let scored = runs
        .iter()
        .rev()
        .map(|it| (*it, score(it.requests.missed())));
    let (run, highest) = scored.max_by(|one, other| one.1.total_cmp(&other.1))?;
    (highest > 0.0).then_some(run)
}

#[cfg(test)]
mod tests {
    #[cfg(target_arch = "wasm32")]
    use wasm_bindgen_test::wasm_bindgen_test as test;

    use super::*;

    #[test]
    fn newest_requests_decide_the_condition() {
        // Each digit is a second in which that many of four requests fail.
        for (seconds, idle_for, expected) in [
            ("", 0, "idle"),
            ("0000", 0, "serving for 3s"),
            ("0110", 14, "serving for 3s"),
            ("0000", 15, "idle"),
            ("2222", 0, "degraded"),
            ("0004", 0, "serving for 3s"),
            ("00444", 0, "out for 2s"),
            ("4440", 0, "out for 3s"),
            ("44400", 0, "serving for 1s"),
            ("4444", 15, "idle"),
        ] {
            let at = |second: usize| Moment::from_unix_millis(1000 * second as u64);
            let ticks = seconds.bytes().enumerate().rev().map(|(second, digit)| {
                let requests = Requests {
                    all: 4,
                    failed: u64::from(digit - b'0'),
                    ..Requests::default()
                };
                (at(second + 1), requests)
            });
            let found = match Condition::of(ticks).at(at(seconds.len() + idle_for)) {
                Condition::Idle => "idle".to_owned(),
                Condition::Serving(run) => format!("serving for {}", run.duration()),
                Condition::Degraded(_) => "degraded".to_owned(),
                Condition::Out(run) => format!("out for {}", run.duration()),
            };
            assert_eq!(found, expected, "{seconds}");
        }
    }
}
