//! What holds a release, and one sentence on what comes next.

use ombre_plan::share::Share;
use ombre_release::duration::{Millis, Moment};
use ombre_release::evidence::Concern;
use ombre_release::fleet::Member;
use ombre_release::judge::{Assessment, TrialCheck};
use ombre_release::machine::{Hold, HoldContext, Phase, Ramp};
use strum::VariantNames;

use super::surroundings::Surroundings;
use super::{lacking, opens};
use crate::timestamp::{short, span};

/// The names of the holds that status and metrics list.
pub const HOLDS: [&str; 22] = match Hold::VARIANTS.first_chunk() {
    Some(names) => *names,
    None => [""; 22],
};

/// How a release of two Deployments ends.
pub(super) const FINISH_PAIR: &str =
    "to finish, give the stable Deployment the candidate's pod template";
const WITH_A_HOST: &str = "when it has a healthy host";

/// What holds a release now.
pub(in crate::releases) fn held_by(member: &Member, around: &Surroundings<'_>) -> Vec<Hold> {
    let assessment = member.judgement.as_ref().map(|it| it.assessment);
    member.release.holds(&HoldContext {
        policy: &member.spec.rules,
        now: around.now,
        circuits: around.circuits,
        unseen: around.unseen.len() + around.bypassed.len(),
        outside: member.outside(around.outside, around.now),
        permit: member.deferred(),
        confidence: match assessment {
            Some(Assessment::Quiet(confidence)) => Some(confidence),
            _ => None,
        },
    })
}

/// One sentence on what comes next. `confirmed` is since when every Envoy has confirmed a freeze.
pub(in crate::releases) fn next(
    member: &Member,
    holds: &[Hold],
    confirmed: Option<Moment>,
    around: &Surroundings<'_>,
) -> String {
    let now = around.now;
    let (release, rules) = (&member.release, &member.spec.rules);
    let closed = holds.contains(&Hold::Closed).then(|| later(member, around));
    if release.test().is_some_and(|test| test.lowered_to.is_some()) {
        return "fails back if the test helps, and otherwise goes on as before".to_owned();
    }
    if release.is_out() {
        return "stays out until an operator retries it".to_owned();
    }
    if holds.contains(&Hold::Group) {
        return format!(
            "takes its next step together with {}",
            around.awaited_peers.join(" and ")
        );
    }
    if let Some(held) = held_step(member, holds, around) {
        return held;
    }
    let by_person = by_person(member);
    let has_no_host = holds.contains(&Hold::NoHost);
    let is_retried = release.retry_share(rules).is_some();
    match &release.phase {
        Phase::Stable { .. } if release.waits => match (release.holds_the_next(), closed) {
            (false, _) if has_no_host => format!("begins {WITH_A_HOST}"),
            (false, Some(closed)) => format!("begins {closed}"),
            (false, None) => "begins when its gates open".to_owned(),
            _ => "begins when it is resumed or unlocked".to_owned(),
        },
        Phase::Stable { share }
            if rules.step_after(*share, Share::FULL).is_none() && *share < Share::FULL =>
        {
            "keeps its share: the ramp of the policy ends here".to_owned()
        }
        Phase::Stable { share } if *share < Share::FULL => {
            format!("keeps its share until {by_person}")
        }
        Phase::Stable { .. } if release.serial.is_some() => "becomes the stable build".to_owned(),
        Phase::Stable { .. } if member.spec.is_limited => {
            "has its whole audience; to go on to everybody, lower the share with `ombre set-weight`, then remove the rollout's `audience`".to_owned()
        }
        Phase::Stable { .. } if around.has_deployments => FINISH_PAIR.to_owned(),
Phase::Stable { .. } => {
            let (candidate, stable) = (&member.attempt.candidate, &member.attempt.stable);
            format!(
                "write `default: {candidate}` in the policy and remove its `rollout`, make the cluster of {candidate} Envoy's fallback (`ombre init` does), and then switch {stable} off"
            )
        }
        Phase::Suspect { .. } if release.unguarded_until.is_some_and(|until| now < until) => {
            "goes on after 30s without a breach; automatic fail-back is disabled for now".to_owned()
        }
        Phase::Suspect { .. } => {
            "fails back if a trigger fires, goes on after 30s without a breach".to_owned()
        }
        Phase::Probing { before, .. } => {
            format!(
                "fails back if the stable version can serve, else the candidate gets {before} again"
            )
        }
        Phase::Lowering { share, .. } => match rules.fail_back.below(*share) {
            Some(next) => format!("falls to {next} if the stable version takes the load"),
            None => "fails back if the stable version takes the load".to_owned(),
        },
        Phase::Returning { origin, .. } => {
            let share = origin.first.unwrap_or(origin.share);
            format!("gets {share} again if it serves better than the stable version does now")
        }
        Phase::Freezing { fail_back } => {
            let left = rest(now, fail_back.deadline);
            match confirmed {
                Some(since) => {
                    let settled = rest(now, since.after(member.spec.settings.drain.settle));
                    format!("drains {settled}, when writes under way have ended, aborts {left}")
                }
                None => format!("drains when every Envoy refuses writes, aborts {left}"),
            }
        }
        Phase::Draining { fail_back, .. } => {
            let left = rest(now, fail_back.deadline);
            format!("fails back when the sync log is applied, aborts {left}")
        }
        Phase::Preparing { until, .. } => {
            let left = rest(now, *until);
            format!("fails back when every Envoy is prepared, aborts {left}")
        }
        Phase::FailedBack { .. }
            if rules.ramp == Ramp::Unguarded
                || rules.ramp == Ramp::Manual && !release.is_verified(rules) && !is_retried =>
        {
            format!("stays failed back until {by_person}")
        }
        Phase::FailedBack { until, .. } => {
            let rest = rest(now, *until);
            let next = match release.is_verified(rules) {
                _ if is_retried => "is tried again",
                true => "verifies",
                false => "takes its first step",
            };
            match (&release.locked, &release.paused) {
                (None, None) if has_no_host => {
                    format!("{next} {WITH_A_HOST}{}", earliest(now, *until))
                }
                (None, None) if (is_retried || !release.is_verified(rules)) && closed.is_some() => {
                    format!("{next} {}", closed.unwrap_or_default())
                }
                (None, None) if now >= *until => format!("{next} when the stable version serves"),
                (None, None) if is_retried => format!("{next} {rest}"),
(None, None) => format!("{next} {rest}: the same build is tried again, unless the policy has `rollout.retry: manual`"),
                (Some(_), _) => format!("{next} when it is unlocked, {rest} at the earliest"),
                (None, Some(_)) => format!(
                    "{next} when it is resumed, {rest} at the earliest, or by `ombre promote`"
                ),
            }
        }
        Phase::Verifying { since, shadow, .. } => {
            let judgement = member.judgement.as_ref();
            let seen = judgement.and_then(|it| it.trial.map(|trial| trial.sum.requests));
            let missing = rules.verify.requests.saturating_sub(seen.unwrap_or(0));
            let earliest = earliest(now, since.after(release.verify_hold(rules)));
            let (step, evidence) = match *shadow > Share::ZERO {
                true => ("gets its first users", "answers to copies of requests"),
                false => (
                    "takes its first step",
                    "requests through the verification channel",
                ),
            };
            let condition = match missing {
                0 => format!("if the {evidence} are good"),
                _ => format!("after {missing} more good {evidence}"),
            };
            format!("{step} {condition}{earliest}, or by `ombre promote`")
        }
        Phase::Ramping { share, .. } if release.unconfirmed.is_some() => {
            let least = rules.quorum.map_or(Share::ZERO, |quorum| quorum.least);
            format!("goes on when {least} of the Envoys run the step of {share}")
        }
        Phase::Ramping { share, since, .. } => {
            let earliest = earliest(now, since.after(rules.hold));
            let step = step_from(member, *share);
            let judgement = member.judgement.as_ref();
            let lacking = judgement.and_then(|it| {
                let new_share = (now.since(*since) < it.span).then_some(*share);
                lacking(it, &member.attempt.candidate, new_share)
            });
            let lacking = lacking.unwrap_or_else(|| "good evidence".to_owned());
            let above = above_the_limit(member);
            let approval = match holds.contains(&Hold::Approval) {
                true => " and `ombre approve`",
                false => "",
            };
            format!("{step} after {lacking}{approval}{earliest}, or by `ombre promote`{above}")
        }
        Phase::Aborted { .. } if release.locked.is_some() => {
            "waits for an operator: rollback, or unlock and resume".to_owned()
        }
        Phase::Aborted { .. } => "waits for an operator: resume, rollback or set-weight".to_owned(),
    }
}

/// What to add where the stable version itself is above the limits: then the candidate has to be better, and may ramp.
fn above_the_limit(member: &Member) -> String {
    let limits = member.spec.settings.limits;
    let trial = member.judgement.as_ref().and_then(|it| it.trial);
    let is_above = |trial: TrialCheck| {
        trial.errors_allowed > limits.errors || trial.slow_allowed > limits.slow
    };
    let stable = &member.attempt.stable;
    match trial.is_some_and(is_above) {
        true => format!("; {stable} is above the limits itself, and serves as the baseline"),
        false => String::new(),
    }
}

/// What a step waits for that ombre does not take by itself. A lock refuses `promote` too.
const fn by_person(member: &Member) -> &'static str {
    match member.release.locked {
        Some(_) => "an operator runs `ombre unlock` and `ombre promote`",
        None => "an operator runs `ombre promote`",
    }
}

/// The next step of a ramp that something holds, and what ends the hold.
fn held_step(member: &Member, holds: &[Hold], around: &Surroundings<'_>) -> Option<String> {
    let release = &member.release;
    let step = match &release.phase {
        Phase::Verifying { .. } if release.waits => "gets its first users".to_owned(),
        Phase::Verifying { .. } => "takes its first step".to_owned(),
        Phase::Ramping { share, .. } => step_from(member, *share),
        _ => return None,
    };
    holds.iter().find_map(|hold| {
        let end = match hold {
            Hold::Manual | Hold::Failed => &format!("when {}", by_person(member)),
            Hold::Locked => "after it is unlocked",
            Hold::Paused => "after it is resumed, or by `ombre promote`",
            Hold::UnknownEvidence => {
                "when its statistics are complete again, or by `ombre promote`"
            }
            Hold::UnseenEnvoys => {
                "when the statistics of every Envoy are read, or by `ombre promote`"
            }
            Hold::Evidence => match member.concerns().next()? {
                Concern::Difference => "when the difference is gone, or after `ombre accept`",
                Concern::Misrouted => "when no requests are misrouted",
                Concern::Route => "when all of its routes do well, or by `ombre promote`",
                Concern::Users => "when all of its users do well, or by `ombre promote`",
            },
            Hold::NoHost => WITH_A_HOST,
            Hold::Capacity => "when the pods for that step are ready",
            Hold::Closed => &later(member, around),
            Hold::Guardrail => "when the values of its guardrails are good, or by `ombre promote`",
            Hold::Gate if release.approval.asks_gates.is_some() => {
                "when its gates open, or by `ombre promote`"
            }
            Hold::Approval if release.approval.ready.is_some() => {
                "when an operator approves it: `ombre approve`"
            }
            _ => return None,
        };
        Some(format!("{step} {end}"))
    })
}

/// When something may go forward that may not now.
fn later(member: &Member, around: &Surroundings<'_>) -> String {
    match opens(member, around) {
        Some(at) => format!("at {} at the earliest", short(at)),
        None => "when the windows of the policy allow it, but none is coming up".to_owned(),
    }
}

/// What a step of the ramp does that begins at this share.
fn step_from(member: &Member, share: Share) -> String {
    let step = member.spec.rules.step_after(share, member.release.target);
    match step {
        Some(step) => format!("goes to {step}"),
        // After a fail-back it gets what it had, and no more.
        None if share < member.spec.rules.end(Share::FULL) => {
            format!("keeps {share}, which it had before it failed back,")
        }
        None => "is done".to_owned(),
    }
}

/// What to add to a condition that does not count before `until`.
fn earliest(now: Moment, until: Moment) -> String {
    match until.since(now) {
        Millis::ZERO => String::new(),
        left => format!(", in {} at the earliest", span(left)),
    }
}

fn rest(now: Moment, until: Moment) -> String {
    match until.since(now) {
        Millis::ZERO => "now".to_owned(),
        left => format!("in {}", span(left)),
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use ombre_release::fleet::{Circumstances, Fleet, Proposal, ReleaseSamples, Samples};
    use ombre_release::machine::Jitter;
    use ombre_release::samples::{Counts, Sample};

    use super::*;
    use crate::testing::policies::{compiled_of, text};

    fn accept(fleet: &mut Fleet, proposals: &[Proposal]) {
        for proposal in proposals {
            fleet.accept(proposal);
        }
    }

    fn at_start(now: Moment) -> Circumstances {
        Circumstances {
            now,
            jitter: Jitter::new(0.0),
            confirmed: None,
            unseen: 0,
            outside: Default::default(),
        }
    }

    fn listed(holds: Vec<Hold>) -> Vec<&'static str> {
        let holds = holds.into_iter().filter(|hold| !hold.is_routine());
        holds.map(Into::into).collect()
    }

    #[test]
    fn metrics_list_every_hold_that_is_not_routine() {
        assert_eq!(
            listed(<Hold as strum::VariantArray>::VARIANTS.into()),
            HOLDS
        );
    }

    #[test]
    fn estimate_of_a_new_step_follows_its_share() {
        let policy = format!("{}    degrade: {{}}\n", text("canary"));
        let at = |second: u64| Moment::from_unix_millis(1_000_000_000 + second * 1000);
        let mut fleet = Fleet::default();
        let begun = fleet.reconcile(&compiled_of(&policy).policy.releases(), &at_start(at(0)));
        accept(&mut fleet, &begun.proposals);
        let sample = |requests| {
            Sample::fresh(Counts {
                requests,
                timed: requests,
                ..Counts::default()
            })
        };
        for second in 1..=10 {
            let both = ReleaseSamples {
                candidate: sample(1),
                stable: sample(99),
                critical: BTreeMap::new(),
            };
            let samples = Samples {
                interval: Millis::from_secs(1),
                releases: [("shop".to_owned(), both)].into(),
                ..Samples::default()
            };
            fleet.tick(&samples, at(second));
        }
        let around = Surroundings {
            now: at(5),
            ..Surroundings::default()
        };
        let text = next(fleet.member("shop").unwrap(), &[], None, &around);
        assert!(text.contains(" at 10/s)"), "{text}");
    }

    #[test]
    fn fail_back_that_waits_for_other_services_is_held_by_them() {
        let policy = format!("{}    degrade: {{}}\n", text("canary"));
        let releases = compiled_of(&policy).policy.releases();
        let services = ["a", "b", "c", "d", "e"].map(str::to_owned);
        let specs = services.clone().map(|it| (it, releases["shop"].clone()));
        let at = |second: u64| Moment::from_unix_millis(1_000_000_000 + second * 1000);
        let mut fleet = Fleet::default();
        let around = |now| Surroundings {
            now,
            ..Surroundings::default()
        };
        let begun = fleet.reconcile(&specs.into(), &at_start(at(0)));
        accept(&mut fleet, &begun.proposals);
        let sample = |errors| {
            Sample::fresh(Counts {
                requests: 100,
                errors,
                timed: 100,
                ..Counts::default()
            })
        };
        let mut held = BTreeMap::new();
        for second in 1..=140 {
            let both = ReleaseSamples {
                candidate: sample(if second > 60 { 10 } else { 0 }),
                stable: sample(0),
                critical: BTreeMap::new(),
            };
            let samples = Samples {
                interval: Millis::from_secs(1),
                releases: services.clone().map(|it| (it, both.clone())).into(),
                ..Samples::default()
            };
            let ticked = fleet.tick(&samples, at(second));
            accept(&mut fleet, &ticked.proposals);
            let last = fleet.member("e").unwrap();
            held.insert(second, listed(held_by(last, &around(at(second)))));
        }
        assert_eq!(held[&60], [""; 0]);
        assert_eq!(held[&100], ["many faults at once"]);
        assert_eq!(held[&140], ["other fail-backs"]);
    }
}
