//! Whether abandoned requests are errors. Clients give up on healthy versions too, so they are errors only at a version
//! that has clearly more of them than the other one.

use ombre_plan::share::Share;

use super::hits::Symptom::Abandoned;
use super::hits::{Hits, Horizons, each, fading};
use crate::duration::Moment;
use crate::tick::{Side, Sides, TickRows};
use crate::triggers::relative::is_lower;
use crate::wilson;

/// The evidence that one version has more, in nats.
const CLEARLY: f64 = 12.0;
/// How much more a version must have than the other one had earlier. Clients' patience changes over the day.
const THAN_EARLIER: f64 = 0.1;
/// What a stable version is taken to have that never had requests: a candidate hangs when most clients give up.
const UNKNOWN: (u64, u64) = (333, 1000);

/// The abandoned requests of both versions.
#[derive(Debug, Clone, Default)]
pub(super) struct Impatience {
    hits: Sides<Horizons<Hits>>,
    /// Whether a version's abandoned requests are errors.
    pub(super) hangs: Sides<bool>,
    share: Option<Share>,
    /// Until then a version is not looked at. Clients give up late, so after its share has fallen it still gets the
    /// abandoned requests of the higher share.
    settles: Sides<Moment>,
}

impl Impatience {
    pub(super) fn observe(&mut self, new: Sides<Hits>, tick: &TickRows<'_>) {
        let evidence = &tick.settings.evidence;
        if let Some(before) = self
            .share
            .replace(tick.share)
            .filter(|it| *it != tick.share)
        {
            let fell = match before > tick.share {
                true => Side::Candidate,
                false => Side::Stable,
            };
            self.settles[fell] = tick.now.after(evidence.window);
            self.settles[fell.other()] = tick.now;
        }
        let left = fading(evidence, evidence.interval);
        let is_settled = Sides::of(|side| self.is_settled(side, tick.now));
        for side in Side::BOTH {
            let new = new[side] * f64::from(u8::from(is_settled[side]));
            // The longest horizon is what a version without traffic is remembered by.
            let left = [
                left[0],
                left[1],
                if new.requests > 0.0 { left[2] } else { 1.0 },
            ];
            self.hits[side] = each(self.hits[side], left, |sum, left| sum * left + new);
        }
        for side in Side::BOTH.into_iter().filter(|side| is_settled[*side]) {
            self.hangs[side] = self.has_more(side, tick);
        }
    }

    pub(super) fn is_settled(&self, side: Side, now: Moment) -> bool {
        now >= self.settles[side]
    }

    fn has_more(&self, side: Side, tick: &TickRows<'_>) -> bool {
        let (own, other) = (self.hits[side], self.hits[side.other()]);
        let relative = tick.settings.guards.relative;
        let usual = match (other[2].counts(Abandoned), side) {
            // An abandoned request has neither failed nor a latency.
            ((_, 0), Side::Candidate) => tick.stable_before.map_or(UNKNOWN, |it| {
                let ended = it.errors.saturating_add(it.timed);
                (it.requests.saturating_sub(ended), it.requests)
            }),
            (counts, _) => counts,
        };
        let has_traffic = other[1].requests >= 1.0;
        let margin = if has_traffic {
            relative.errors
        } else {
            THAN_EARLIER
        };
        let exceeds = |own: &Hits, than: f64| {
            let found = own.ratio(Abandoned);
            // No multiple of a high fraction can be exceeded.
            found > (relative.times * than).min((1.0 + than) / 2.0) && found - than > margin
        };
        let found = each(own, other, |own, other| {
            let counts = own.counts(Abandoned);
            let is_now = || {
                exceeds(&own, other.ratio(Abandoned)) && is_lower(other.counts(Abandoned), counts)
            };
            wilson::ratio(usual.0, usual.1).is_some_and(|usual| exceeds(&own, usual))
                && wilson::contrast(counts, usual) > CLEARLY
                && (!has_traffic || is_now())
        });
        // What is over does not count.
        let lasts = own[1].ratio(Abandoned) > relative.times.sqrt() * other[1].ratio(Abandoned);
        found[0] || found.contains(&true) && (lasts || !has_traffic)
    }

    pub(super) fn retract(&mut self, side: Side, hits: Hits) {
        self.hits[side] = self.hits[side].map(|sum| sum - hits);
    }

    pub(super) fn forget_candidate(&mut self) {
        self.hits.candidate = Horizons::default();
        self.hangs = Sides::default();
    }
}
