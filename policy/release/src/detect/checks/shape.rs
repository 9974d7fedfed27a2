//! The candidate's successful responses are empty, of another type, or of a much different size. Each is one fraction,
//! compared by the Kullback-Leibler divergence of both versions' counts.

use ombre_plan::share::Share;

use super::Part;
use super::ordinary::Ordinary;
use crate::finding::{Check, Finding, Level, Measure};
use crate::samples::{Content, Shape};
use crate::table::profile::count;
use crate::table::{FEW_USERS, SMALL};

/// A smaller difference of two fractions holds nothing.
const NOTICEABLE: f64 = 0.1;
/// Sizes differ when they are more than this many powers of two apart: by a factor of 4 never, and of 8 always.
const OCTAVES: u8 = 2;
/// Bodies below 64 bytes are all alike, unless they are empty.
const TINY: u8 = 6;
/// The files of a directory differ in size only if this fraction does. Otherwise some were added.
const ALL_FILES: f64 = 0.98;
/// One user's responses resemble each other, so they are at most this many observations.
const PER_USER: f64 = 3.0;

pub(super) fn empty(part: &Part<'_>) -> Option<Finding> {
    // Dropping a body such as `OK` loses nothing.
    let is_trivial = |shape: &Shape| shape.size <= TINY / 2;
    let mut finding = differs(part, Measure::Empty, &|shape| shape.size == 0, &is_trivial)?;
    // Dropping a small body may be intended, so it only holds the ramp.
    let small = part.reference.shaped(|shape| shape.size <= SMALL);
    let difference = finding.candidate.ratio() - small / part.reference.shaped(|_| true);
    // Without a deadline, an operator decides about a learned endpoint.
    let may_roll_back = part.scope.endpoint().is_none() || part.release.terms.within.is_some();
    if may_roll_back && is_large(part, &finding, difference) {
        finding.level = if has_few_users(part) {
            Level::Test
        } else {
            Level::FailBack
        };
    }
    Some(finding)
}

pub(super) fn content(part: &Part<'_>) -> Option<Finding> {
    let mut finding = largest(part, |own| {
        let is_type = |shape: &Shape| shape.content == own.content && shape.size > 0;
        let is_near = |shape: &Shape| is_type(shape) || shape.size == 0;
        [differs(
            part,
            Measure::Content(own.content),
            &is_type,
            &is_near,
        )]
    })?;
    // In a wider scope, a new build's pages may simply make other calls.
    let may_roll_back = part.scope.endpoint().is_some() && part.release.terms.within.is_some();
    if may_roll_back
        && is_large(
            part,
            &finding,
            finding.candidate.ratio() - finding.reference.ratio(),
        )
    {
        finding.level = Level::FailBack;
    }
    Some(finding)
}

fn is_large(part: &Part<'_>, finding: &Finding, difference: f64) -> bool {
    let drift = part.release.settings.drift;
    finding.level == Level::Hold && drift.is_some_and(|drift| difference > drift.difference)
}

pub(super) fn size(part: &Part<'_>) -> Option<Finding> {
    let may_json_shrink = may_json_shrink(part);
    // With all users the reference is the past, when a new process may have had no data yet.
    let may_grow = part.release.terms.tolerates_blank_json && part.release.share == Share::FULL;
    let finding = largest(part, |own| {
        let bytes = 1u64.checked_shl(own.size.into()).unwrap_or(u64::MAX);
        // Sizes are compared only with those of the same encoding; others may be either.
        let is_alike = |shape: &Shape| shape.is_encoded == own.is_encoded;
        let may_shrink = |shape: &Shape| may_json_shrink && shape.content == Content::Json;
        let reach = |shape: &Shape| shape.size.max(TINY).saturating_add(OCTAVES);
        [
            differs(
                part,
                Measure::Smaller(bytes),
                &|shape| {
                    is_alike(shape) && (1..=own.size).contains(&shape.size) && !may_shrink(shape)
                },
                &|shape| !is_alike(shape) || shape.size <= reach(own),
            ),
            differs(
                part,
                Measure::Larger(bytes / 2),
                &|shape| is_alike(shape) && shape.size >= own.size && !may_grow,
                &|shape| !is_alike(shape) || reach(shape) >= own.size,
            ),
        ]
    })?;
    let is_file = part.scope.endpoint().is_some_and(|it| it.is_file());
    (!is_file || finding.candidate.ratio() > ALL_FILES).then_some(finding)
}

/// Whether smaller JSON only has less data, as in a new process. Where it is not read, only its size can show a fault.
fn may_json_shrink(part: &Part<'_>) -> bool {
    let (terms, read) = (part.release.terms, part.release.json_endpoints);
    let is_read = || match part.scope.endpoint().filter(|it| !it.is_section()) {
        Some(endpoint) => {
            read.contains(endpoint.name()) || read.contains(&part.table.row_of(endpoint))
        }
        None => !read.is_empty(),
    };
    // A return and an undo compare no JSON, and their process is new too.
    terms.tolerates_blank_json && (!terms.compares_json || is_read())
}

/// A few users may simply ask for other things.
fn has_few_users(part: &Part<'_>) -> bool {
    (0.5..FEW_USERS).contains(&part.users.candidate)
}

/// The largest difference that one of the candidate's shapes shows.
fn largest<const N: usize>(
    part: &Part<'_>,
    compare: impl Fn(&Shape) -> [Option<Finding>; N],
) -> Option<Finding> {
    let shapes = part.candidate.shapes.keys();
    let findings = shapes
        .filter(|shape| shape.size > 0 && !has_few_users(part))
        .flat_map(compare);
    let excess = |finding: &Finding| {
        ((finding.candidate.ratio() - finding.reference.ratio()) * 100.0) as u64
    };
    let mut findings = Vec::from_iter(findings.flatten());
    findings.sort_by_key(|finding| (finding.level, excess(finding)));
    // An ordinary difference must not hide a smaller one.
    let findings = findings.into_iter().map(|it| it.within(part.scope.clone()));
    let ordinary = Ordinary::new(part.table, part.release);
    findings.rev().find(|it| !ordinary.covers(it))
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
    if own == 0.0
        || others == 0.0
        || own / all - usual / others < NOTICEABLE
        || usual / others * 1.5 > own / all
    {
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
