//! A share of traffic or of units. People write it in percent, code counts it in slots.

use std::fmt;

use serde::de::{self, Visitor};
use serde::{Deserialize, Deserializer, Serialize, Serializer};

use crate::hash::SLOTS;

/// A share between nothing and everything, counted in [`SLOTS`] slots: steps of 0.001 percent.
///
/// Text formats carry it in percent (`0.5`, `25`), binary formats in slots.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Share(u32);

/// A number that is not a percentage with at most three decimals.
#[derive(Clone, Copy, Debug, PartialEq, thiserror::Error)]
#[error("{0} is not a percentage: write 0 to 100 with at most three decimals")]
pub struct ShareError(f64);

impl Share {
    /// Nothing.
    pub const ZERO: Self = Self(0);
    /// The smallest share above nothing.
    pub const SMALLEST: Self = Self(1);
    /// Everything.
    pub const FULL: Self = Self(SLOTS);

    /// A share of `percent` percent.
    ///
    /// # Errors
    /// When `percent` is not between 0 and 100, or has more than three decimals.
    pub fn percent(percent: f64) -> Result<Self, ShareError> {
        let slots = percent * f64::from(SLOTS) / 100.0;
        let whole = slots.round();
        if !(0.0..=100.0).contains(&percent) || (slots - whole).abs() > 1e-6 {
            return Err(ShareError(percent));
        }
        Ok(Self(whole as u32))
    }

    /// A share of whole percent; above 100 it is everything.
    #[must_use]
    pub const fn whole_percent(percent: u8) -> Self {
        let slots = percent as u32 * (SLOTS / 100);
        Self(if slots > SLOTS { SLOTS } else { slots })
    }

    /// `part` of `whole`, rounded down and at most everything; `None` when `whole` is 0.
    #[must_use]
    pub fn ratio(part: usize, whole: usize) -> Option<Self> {
        let slots = (part as u64)
            .saturating_mul(u64::from(SLOTS))
            .checked_div(whole as u64)?;
        Some(Self(u32::try_from(slots).unwrap_or(SLOTS).min(SLOTS)))
    }

    /// The number of slots, 0 to [`SLOTS`].
    #[must_use]
    pub const fn slots(self) -> u32 {
        self.0
    }

    /// In percent, 0 to 100.
    #[must_use]
    pub fn as_percent(self) -> f64 {
        f64::from(self.0) * 100.0 / f64::from(SLOTS)
    }

    /// As a fraction, 0 to 1.
    #[must_use]
    pub fn fraction(self) -> f64 {
        f64::from(self.0) / f64::from(SLOTS)
    }
}

impl fmt::Display for Share {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}%", self.as_percent())
    }
}

impl Serialize for Share {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        if !serializer.is_human_readable() {
            serializer.serialize_u32(self.0)
        } else if self.0.is_multiple_of(SLOTS / 100) {
            // `25`, not `25.0`.
            serializer.serialize_u32(self.0 / (SLOTS / 100))
        } else {
            serializer.serialize_f64(self.as_percent())
        }
    }
}

impl<'de> Deserialize<'de> for Share {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        if deserializer.is_human_readable() {
            return deserializer.deserialize_f64(PercentVisitor);
        }
        let slots = u32::deserialize(deserializer)?;
        if slots > SLOTS {
            return Err(de::Error::custom("a share has more slots than there are"));
        }
        Ok(Self(slots))
    }
}

/// Reads a number of percent, with or without decimals.
struct PercentVisitor;

impl Visitor<'_> for PercentVisitor {
    type Value = Share;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a percentage, like `0.5` or `25`")
    }

    fn visit_f64<E: de::Error>(self, percent: f64) -> Result<Share, E> {
        Share::percent(percent).map_err(E::custom)
    }

    fn visit_u64<E: de::Error>(self, percent: u64) -> Result<Share, E> {
        self.visit_f64(percent as f64)
    }

    fn visit_i64<E: de::Error>(self, percent: i64) -> Result<Share, E> {
        self.visit_f64(percent as f64)
    }
}

#[cfg(test)]
mod tests {
    #[cfg(target_arch = "wasm32")]
    use wasm_bindgen_test::wasm_bindgen_test as test;

    use super::*;

    #[test]
    fn percentages_have_at_most_three_decimals() {
        let cases = [
            (0.0, Some(0)),
            (0.001, Some(1)),
            (0.1, Some(100)),
            (33.333, Some(33_333)),
            (100.0, Some(SLOTS)),
            (0.0001, None),
            (-1.0, None),
            (100.001, None),
            (f64::NAN, None),
            (f64::INFINITY, None),
        ];
        for (percent, slots) in cases {
            let share = Share::percent(percent).ok();
            assert_eq!(share.map(Share::slots), slots, "{percent}");
        }
    }

    #[test]
    fn ratio_rounds_down_and_is_at_most_everything() {
        let ratio = |part, whole| Share::ratio(part, whole).map(Share::slots);
        assert_eq!(ratio(1, 3), Some(33_333));
        assert_eq!(ratio(3, 3), Some(SLOTS));
        assert_eq!(ratio(9, 3), Some(SLOTS));
        assert_eq!(ratio(0, 0), None);
    }

    #[test]
    fn text_has_percent_and_binary_has_slots() {
        let half = Share::percent(0.5).unwrap();
        assert_eq!(serde_json::to_string(&half).unwrap(), "0.5");
        let quarter = Share::whole_percent(25);
        assert_eq!(serde_json::to_string(&quarter).unwrap(), "25");
        assert_eq!(format!("{half} {quarter}"), "0.5% 25%");
        assert!(serde_json::from_str::<Share>("101").is_err());
        let bytes = postcard::to_vec(&half).unwrap();
        assert_eq!(postcard::from_bytes::<u32>(&bytes).unwrap(), 500);
        let too_many = postcard::to_vec(&(SLOTS + 1)).unwrap();
        assert!(postcard::from_bytes::<Share>(&too_many).is_err());
    }

    #[cfg(not(target_arch = "wasm32"))]
    mod properties {
        use proptest::prelude::*;

        use super::*;

        proptest! {
            #[test]
            fn every_share_is_read_back_from_text_and_binary(slots in 0..=SLOTS) {
                let share = Share(slots);
                prop_assert_eq!(Share::percent(share.as_percent()), Ok(share));
                let text = serde_json::to_string(&share).unwrap();
                prop_assert_eq!(serde_json::from_str::<Share>(&text).unwrap(), share);
                let bytes = postcard::to_vec(&share).unwrap();
                prop_assert_eq!(postcard::from_bytes::<Share>(&bytes).unwrap(), share);
            }
        }
    }
}
