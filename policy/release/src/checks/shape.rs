//! The candidate's successful responses are empty, of another type, or of a much different size. Each is one fraction,
//! compared by the Kullback-Leibler divergence of both versions' counts.

use super::Part;
use super::parts::FEW_USERS;
use super::profile::count;
use crate::finding::{Check, Finding, Level, Measure};
use crate::samples::Shape;

/// A smaller difference of two fractions holds nothing.
const NOTICEABLE: f64 = 0.1;
/// Sizes differ when they are more than this many powers of two apart: by a factor of 4 never, and of 8 always.
const OCTAVES: u8 = 2;
/// Bodies below 64 bytes are all alike, unless they are empty.
const TINY: u8 = 6;
/// Dropping a body below 1 KiB may be intended, as when an acknowledgement becomes a 204. It only holds the ramp.
const SMALL: u8 = 10;
/// One user's responses resemble each other, so they are at most this many observations.
const PER_USER: f64 = 3.0;

pub(super) fn check(part: &Part<'_>) -> Option<Finding> {
    if part.candidate.shapes.is_empty() || part.reference.shapes.is_empty() {
        return None;
    }
    let has_few_users = (0.5..FEW_USERS).contains(&part.users.candidate);
    let is_empty = |shape: &Shape| shape.size == 0;
    // Dropping a body such as `OK` loses nothing.
    let empty = differs(part, Measure::Empty, &is_empty, &|shape| {
        shape.size <= TINY / 2
    });
    if let Some(mut finding) = empty {
        let small = part.reference.shaped(|shape| shape.size <= SMALL);
        let difference = finding.candidate.ratio() - small / part.reference.shaped(|_| true);
        let limit = part
            .settings
            .drift
            .map_or(f64::INFINITY, |drift| drift.difference);
        if finding.level == Level::Hold && difference > limit {
            // A few users may simply ask for other things.
            finding.level = if has_few_users {
                Level::Test
            } else {
                Level::FailBack
            };
        }
        return Some(finding);
    }
    let shapes = part
        .candidate
        .shapes
        .keys()
        .filter(|shape| !is_empty(shape) && !has_few_users);
    let findings = shapes.flat_map(|own| {
        let bytes = 1u64.checked_shl(own.size.into()).unwrap_or(u64::MAX);
        let is_type = |shape: &Shape| shape.content == own.content && !is_empty(shape);
        // Sizes are compared only with those of the same encoding; others may be either.
        let is_alike = |shape: &Shape| shape.is_encoded == own.is_encoded;
        let size = own.size.max(TINY);
        [
            differs(part, Measure::Content(own.content), &is_type, &|shape| {
                is_type(shape) || is_empty(shape)
            }),
            differs(
                part,
                Measure::Smaller(bytes),
                &|shape| is_alike(shape) && shape.size <= own.size,
                &|shape| !is_alike(shape) || shape.size <= size.saturating_add(OCTAVES),
            ),
            differs(
                part,
                Measure::Larger(bytes / 2),
                &|shape| is_alike(shape) && shape.size >= own.size,
                &|shape| {
                    !is_alike(shape) || shape.size.max(TINY).saturating_add(OCTAVES) >= own.size
                },
            ),
        ]
    });
    let excess = |finding: &Finding| {
        ((finding.candidate.ratio() - finding.reference.ratio()) * 100.0) as u64
    };
    findings
        .flatten()
        .max_by_key(|finding| (finding.level, excess(finding)))
}

/// Compares the candidate's responses that `match` with those of the reference that are `near` that.
fn differs(
    part: &Part<'_>,
    measure: Measure,
    matches: &dyn Fn(&Shape) -> bool,
    is_near: &dyn Fn(&Shape) -> bool,
) -> Option<Finding> {
    let (all, others) = (
        part.candidate.shaped(|_| true),
        part.reference.shaped(|_| true),
    );
    let (own, usual) = (
        part.candidate.shaped(matches),
        part.reference.shaped(is_near),
    );
    if own / all - usual / others < NOTICEABLE || usual / others * 1.5 > own / all {
        return None;
    }
    let independent = |hits: f64, trials: f64, users: f64| {
        let fraction = if users < FEW_USERS {
            1.0
        } else {
            (PER_USER * users / trials).min(1.0)
        };
        count(hits * fraction, trials * fraction)
    };
    let level = part.budget.level(
        independent(own, all, part.users.candidate),
        independent(usual, others, part.users.stable),
    )?;
    let reference = count(part.reference.shaped(matches), others);
    Some(Finding::new(Check::Shape, level, measure).counting(count(own, all), reference))
}
