//! Sentences about services that call each other.

use ombre_language::policy::ChainMember;
use ombre_plan::outcomes::ContextCounts;
use ombre_release::caveats::SkewedSplit;
use ombre_release::fleet::{Attempt, Member};

use super::numbers::fraction;

/// Fewer requests without a context may be an operator's.
const MIN_UNUSABLE: u32 = 10;
/// Cron jobs and other direct clients have no context either, so a minority without one is no fault.
const MAX_MISSING: f64 = 1.0 / 3.0;

/// The service behind a failing one where its failures may begin.
#[derive(Clone, Debug)]
pub enum Blame {
    /// It fails too.
    Failing(String),
    /// It answers without errors, but its release came first.
    Release(String, Attempt),
}

impl Blame {
    /// Takes the place of the advice for the service that has `failed`.
    pub fn advice(&self, failed: &str) -> String {
        match self {
            Self::Failing(callee) => format!(
                "{failed}, and it depends on {callee}, which is failing too: fix {callee} first"
            ),
            Self::Release(callee, attempt) => format!(
                "{failed}, which began during the release of {} in {callee}, a service that it depends on: if that is the cause, run {}",
                build(attempt),
                super::command("rollback", callee)
            ),
        }
    }

    /// The same in front of the alert of a release.
    pub(super) fn preface(&self) -> String {
        match self {
            Self::Failing(callee) => format!("{callee}, which this service depends on, is failing"),
            Self::Release(..) => self.advice("this service has failures"),
        }
    }
}

fn build(attempt: &Attempt) -> String {
    let id = attempt.build_id.as_ref();
    id.map_or_else(|| attempt.candidate.clone(), |id| format!("build {id}"))
}

/// Why a caller holds the release of this service. `None` if none does.
pub(super) fn failing_caller(member: &Member) -> Option<String> {
    Some(format!(
        "{}, which depends on {}, began to fail during the release of {}",
        member.failing_caller()?,
        member.service(),
        build(&member.attempt)
    ))
}

/// The same with both ways on.
pub(super) fn held_by_caller(member: &Member) -> Option<String> {
    let [rollback, accept] = ["rollback", "accept"].map(|it| super::command(it, member.service()));
    Some(format!(
        "{}, so that is on hold: run {rollback} if it is the cause, or else {accept}",
        failing_caller(member)?
    ))
}

/// Why many requests reach a service without their user.
pub fn lost_contexts(member: ChainMember<'_>, counts: ContextCounts) -> Option<String> {
    let callers = Vec::from_iter(member.behind().map(String::as_str)).join(" and ");
    let causes = [
        (
            counts.missing,
            "no",
            format!("check that the `baggage` header is forwarded by {callers}"),
        ),
        (
            counts.expired,
            "an expired",
            format!(
                "check the clocks of the Envoys, and that no old baggage is reused by {callers}"
            ),
        ),
        (
            counts.invalid,
            "an invalid",
            format!(
                "list every caller in `behind`, and let the principal of its Envoy cover the whole chain, including {callers}"
            ),
        ),
    ];
    let all = causes
        .iter()
        .map(|(count, ..)| f64::from(*count))
        .sum::<f64>()
        + f64::from(counts.accepted);
    let (count, state, fix) = causes.into_iter().max_by_key(|(count, ..)| *count)?;
    let part = f64::from(count) / all;
    (count >= MIN_UNUSABLE && part > MAX_MISSING).then(|| {
        format!("{} of its recent requests had {state} context, so their users may get mixed versions: {fix}", fraction(part))
    })
}

pub fn skewed(split: SkewedSplit) -> String {
    format!(
        "the candidate has {} of the users, but gets {} of the requests, because a few clients send most of them: if they are other services, list those in `behind`",
        split.share,
        fraction(split.received)
    )
}
