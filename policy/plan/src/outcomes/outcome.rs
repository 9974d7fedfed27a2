//! What is known of one request that has ended, and the number under which it is counted.

use std::num::NonZeroU32;

use super::{Ending, Latency, Shape};

const UNIT_SHIFT: u32 = 32;
const ROUTE_SHIFT: u32 = 24;
const MINTED: u64 = 2 << 16;

/// 24 bits of a keyed hash of a unit: enough to tell the few heavy users apart, and too few to identify one.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Fingerprint(NonZeroU32);

/// A request that has ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Outcome<'a> {
    /// The name of its route; empty for the routes that a tally has no room for.
    pub route: &'a str,
    /// Whether the rollout decided its version.
    pub decided: bool,
    /// Its unit, if it has one that a tally still names.
    pub unit: Option<Fingerprint>,
    /// How it ended.
    pub ending: Ending,
    /// How long it took, if the version answered without a failure.
    pub latency: Option<Latency>,
}

/// What reports of format 2 add to an [`Outcome`].
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct OutcomeDetails {
    /// Whether the filter minted its unit, or would have below a share of 100%.
    pub minted: bool,
    /// The shape of its response, if that has one.
    pub shape: Option<Shape>,
}

/// What requests have in common, however they end.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Origin<'a> {
    /// As [`Outcome::unit`].
    pub unit: Option<u32>,
    /// As [`Outcome::route`].
    pub route: &'a str,
    /// As [`Outcome::decided`].
    pub decided: bool,
    /// As [`OutcomeDetails::minted`].
    pub minted: bool,
}

/// An [`Outcome`] with the number of its route. From the top: unit (24 bits), route, minted and decided, ending,
/// latency (a byte each). The key of a [`Shape`] has that in its last two bytes.
/// Zero stands for no unit, route or latency, and the keys of a unit sort side by side.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Key(pub(super) u64);

impl Fingerprint {
    /// From a hash of the unit.
    pub fn new(hash: u64) -> Self {
        Self(NonZeroU32::new((hash >> 40) as u32).unwrap_or(NonZeroU32::MIN))
    }

    /// Its number.
    pub const fn get(self) -> u32 {
        self.0.get()
    }
}

impl Key {
    pub(super) fn new(outcome: &Outcome<'_>, route: u8) -> Self {
        let latency = outcome.latency.map_or(0, Latency::code);
        let low = [route, outcome.decided.into(), outcome.ending as u8, latency];
        let unit = u64::from(outcome.unit.map_or(0, Fingerprint::get));
        Self(unit << UNIT_SHIFT | u64::from(u32::from_be_bytes(low)))
    }

    /// `None` when a part is out of range. `routes` are the names of the routes from number 1 on.
    pub(super) fn origin(self, routes: &[String]) -> Option<Origin<'_>> {
        let [0, _, _, _, route, flags @ 0..4, _, _] = self.0.to_be_bytes() else {
            return None;
        };
        Some(Origin {
            unit: Some(self.unit()).filter(|unit| *unit != 0),
            route: match usize::from(route).checked_sub(1) {
                Some(at) => routes.get(at)?,
                None => "",
            },
            decided: flags & 1 == 1,
            minted: self.0 & MINTED != 0,
        })
    }

    pub(super) fn shape(self) -> Option<Shape> {
        Shape::from_code((self.0 as u16).to_be_bytes())
    }

    pub(super) const fn with_shape(self, shape: Shape) -> Self {
        Self(self.0 & !0xFFFF | u16::from_be_bytes(shape.code()) as u64)
    }

    pub(super) const fn with_minted(self, minted: bool) -> Self {
        Self(self.0 & !MINTED | if minted { MINTED } else { 0 })
    }

    /// The nearest key that reports of format 1 have.
    pub(super) fn plain(self) -> Self {
        let ending = self.ending().map_or(0, |ending| ending.plain() as u64);
        Self(self.0 & !0xFF00 | ending << 8).with_minted(false)
    }

    /// As [`Key::origin`].
    pub(super) fn outcome(self, routes: &[String]) -> Option<Outcome<'_>> {
        let Origin { route, decided, .. } = self.origin(routes)?;
        let [.., ending, latency] = self.0.to_be_bytes();
        Some(Outcome {
            route,
            decided,
            unit: NonZeroU32::new(self.unit()).map(Fingerprint),
            ending: *Ending::ALL.get(usize::from(ending))?,
            latency: match latency {
                0 => None,
                code => Some(Latency::from_code(code)?),
            },
        })
    }

    pub(super) const fn unit(self) -> u32 {
        (self.0 >> UNIT_SHIFT) as u32
    }

    pub(super) const fn route(self) -> u8 {
        (self.0 >> ROUTE_SHIFT) as u8
    }

    pub(super) fn ending(self) -> Option<Ending> {
        Ending::ALL.get(usize::from((self.0 >> 8) as u8)).copied()
    }

    pub(super) fn is_unsuccessful(self) -> bool {
        self.ending().is_some_and(|ending| !ending.is_success())
    }

    pub(super) fn is_slow(self) -> bool {
        Latency::from_code(self.0 as u8).is_some_and(|latency| latency.is_slow)
    }

    pub(super) const fn without_unit(self) -> Self {
        Self(self.0 & ((1 << UNIT_SHIFT) - 1))
    }

    pub(super) const fn with_route(self, route: u8) -> Self {
        Self(self.0 & !(0xFF << ROUTE_SHIFT) | (route as u64) << ROUTE_SHIFT)
    }
}
