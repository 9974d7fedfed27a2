//! What holds a release, and one sentence on what comes next.

use ombre_api::timestamp::span;
use ombre_plan::share::Share;
use ombre_release::duration::{Millis, Moment};
use ombre_release::fleet::Member;
use ombre_release::judge::{Assessment, TrialCheck};
use ombre_release::machine::{Hold, HoldContext, Phase, Ramp};
use strum::VariantNames;

use super::command;
use super::holds::{WITH_A_HOST, by_person, later, or_promote, row};
use super::surroundings::Surroundings;
use super::{lacking, verdict};

/// The names of the holds that status and metrics list.
pub const HOLDS: [&str; 22] = match Hold::VARIANTS.first_chunk() {
    Some(names) => *names,
    None => [""; 22],
};

/// What holds a release now.
pub fn held_by(member: &Member, around: &Surroundings<'_>) -> Vec<Hold> {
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
pub fn next(
    member: &Member,
    holds: &[Hold],
    confirmed: Option<Moment>,
    around: &Surroundings<'_>,
) -> String {
    let action = action(member, holds, confirmed, around);
    match member.time_left() {
        _ if member.terms.is_return => action,
        Some(left) if member.is_deadline_paused() => {
            format!(
                "{action} (the deadline is paused, with {} left)",
                span(left)
            )
        }
        Some(left) => {
            format!("{action} ({} until the deadline)", span(left))
        }
        None => action,
    }
}

fn action(
    member: &Member,
    holds: &[Hold],
    confirmed: Option<Moment>,
    around: &Surroundings<'_>,
) -> String {
    let now = around.now;
    let (release, rules) = (&member.release, &member.spec.rules);
    let closed = holds.contains(&Hold::Closed).then(|| later(member, around));
    if release.record.is_home_held {
        return verdict::home_held(member);
    }
    if release.test().is_some_and(|test| test.lowered_to.is_some()) {
        return "roll back if the trial helps, otherwise continue".to_owned();
    }
    if release.is_out() && member.terms.is_return {
        return format!(
            "deploy the build to home again, or leave it with `ombre release {} --undo --build BUILD -- DEPLOY`",
            member.service()
        );
    }
    if member.terms.has_cap && rules.ramp == Ramp::Unguarded && release.is_out() {
        return format!(
            "if the build has reached home, remove it with `ombre release {} --undo -- DEPLOY`",
            member.service()
        );
    }
    if release.is_out() && release.record.is_queueing {
        return "lower the cap with `ombre init --cap PERCENT` or add a host to the canary, and retry this build: its requests may only have waited for a worker".to_owned();
    }
    if release.is_out() {
        return super::verdict::split_sessions(release)
            .unwrap_or_else(|| "release a fix, or retry this build manually".to_owned());
    }
    if let Some(ways_on) = verdict::unanswered(member) {
        return ways_on;
    }
    if holds.contains(&Hold::Group) {
        return format!(
            "advance together with {}",
            around.awaited_peers.join(" and ")
        );
    }
    if let Some(held) = held_step(member, holds, around) {
        return held;
    }
    let service = member.service();
    let [approve, promote, resume, rollback, unlock] =
        ["approve", "promote", "resume", "rollback", "unlock"].map(|verb| command(verb, service));
    let set_weight = format!("`ombre set-weight {service} PERCENT --reason WHY`");
    let by_person = by_person(member);
    let skip = or_promote(member);
    let has_no_host = holds.contains(&Hold::NoHost);
    let is_retried = release.retry_share(rules).is_some();
    match &release.phase {
        Phase::Stable { .. } if release.waits => match (release.holds_the_next(), closed) {
            (false, _) if has_no_host => format!("start {WITH_A_HOST}"),
            (false, Some(closed)) => format!("start {closed}"),
            (false, None) => "start when its gates open".to_owned(),
            _ if release.locked.is_some() => {
                format!("start after {}", super::command("unlock", member.service()))
            }
            _ => format!("start after {}", super::command("resume", member.service())),
        },
        Phase::Stable { .. } if release.is_roll_due() => {
            "return its users to home once its pipeline has deployed it there".to_owned()
        }
        Phase::Stable { .. } if release.has_passed_cap() => {
            let condition = match (release.locked, &release.paused) {
                (Some(_), _) => format!("after {unlock}"),
                (None, Some(_)) => format!("after {resume}"),
                (None, None) => "when no window, blackout or guardrail holds it".to_owned(),
            };
            format!("let the build be deployed to home {condition}")
        }
        Phase::Stable { .. } if release.is_at_cap(rules) => {
            format!("hold at this cap until {promote} lets the build be deployed to home")
        }
        Phase::Stable { share }
            if rules.step_after(*share, Share::FULL).is_none() && *share < Share::FULL =>
        {
            "hold at this weight, the last step in the policy".to_owned()
        }
        Phase::Stable { share } if *share < Share::FULL => {
            format!("hold at this weight until {by_person}")
        }
        Phase::Stable { .. } if release.serial.is_some() => match member
            .watch_left(now, around.blackout.is_some())
        {
            _ if !release.promoted => "mark the build as stable if its requests succeed".to_owned(),
            _ if let Some(obstacle) = &around.swap_obstacle => {
                format!("mark the build as stable when {obstacle}")
            }
            None => "mark the build as stable".to_owned(),
            Some(Millis::ZERO) => {
                "end the watch when no failure, pause or blackout prolongs it".to_owned()
            }
            Some(left) => format!(
                "mark the build as stable after its watch ({} left)",
                span(left)
            ),
        },
        Phase::Stable { .. } if member.spec.is_limited => format!(
            "to release beyond its audience, lower the share with {set_weight}, then remove the rollout's `audience`"
        ),
        Phase::Stable { .. } => {
            let (candidate, stable) = (&member.names().candidate, &member.names().stable);
            format!(
                "set `default: {candidate}` in the policy and remove its `rollout`, make the cluster of {candidate} Envoy's fallback with `ombre init`, then shut down {stable}"
            )
        }
        Phase::Suspect { .. } if release.unguarded_until.is_some_and(|until| now < until) => {
            "continue after 30s without a breach; automatic rollback is disabled for now".to_owned()
        }
        Phase::Suspect { .. } if let Some(until) = release.reconnecting_until(now) => format!(
            "roll back if a trigger fires once the Envoys have reconnected to this controller ({} left)",
            span(until.since(now))
        ),
        Phase::Suspect { .. } if let Some(advice) = super::room::lack_of_room(member) => {
            format!("continue once it has caught up. {advice}")
        }
        Phase::Suspect { .. } if member.awaits_acceptance() => format!(
            "continue once the difference has been gone for 30s; if it is intended, run {}",
            super::command("accept", member.service())
        ),
        Phase::Suspect { .. } => {
            "roll back if a trigger fires, or continue after 30s without a breach".to_owned()
        }
        Phase::Probing { before, .. } => {
            format!("roll back if the stable version is healthy, otherwise restore {before}")
        }
        Phase::Lowering { share, .. } => match rules.fail_back.below(*share) {
            Some(next) => format!("reduce to {next} if the stable version stays healthy"),
            None => "finish the rollback if the stable version stays healthy".to_owned(),
        },
        Phase::Returning { origin, .. } => {
            let share = origin.first.unwrap_or(origin.share);
            format!("restore {share} if the candidate outperforms the stable version")
        }
        Phase::Freezing { fail_back } => {
            let left = rest(now, fail_back.deadline);
            match confirmed {
                Some(since) => {
                    let settled = rest(now, since.after(member.spec.settings.drain.settle));
                    format!("drain {settled}, after in-flight writes finish (times out {left})")
                }
                None => format!("drain when all Envoys have frozen writes (times out {left})"),
            }
        }
        Phase::Draining { fail_back, .. } => {
            let left = rest(now, fail_back.deadline);
            format!("roll back when the sync log is applied (times out {left})")
        }
        Phase::Preparing { until, .. } => {
            let left = rest(now, *until);
            format!("roll back when all Envoys are ready (times out {left})")
        }
        Phase::FailedBack { .. }
            if rules.ramp == Ramp::Unguarded
                || rules.ramp == Ramp::Manual && !release.is_verified(rules) && !is_retried =>
        {
            format!("stay rolled back until {by_person}")
        }
        Phase::FailedBack { until, .. } => {
            let (rest, cooldown) = (rest(now, *until), earliest(now, *until));
            let next = match release.is_verified(rules) {
                _ if is_retried => "retry",
                true => "start verification",
                false => "restart the ramp",
            };
            match (&release.locked, &release.paused) {
                (None, None) if has_no_host => {
                    format!("{next} {WITH_A_HOST}{cooldown}")
                }
                (None, None) if (is_retried || !release.is_verified(rules)) && closed.is_some() => {
                    format!("{next} {}", closed.unwrap_or_default())
                }
                (None, None) if now >= *until => {
                    format!("{next} when the stable version is healthy")
                }
                (None, None) if is_retried => format!("{next} {rest}"),
                (None, None) => format!(
                    "{next} {rest} with the same build (set `rollout.retry: manual` to disable retries)"
                ),
                (Some(_), _) => format!("{next} after {unlock}{cooldown}"),
                (None, Some(_)) => {
                    format!("{next} after {resume}{cooldown}, or retry now with {promote}")
                }
            }
        }
        Phase::Verifying { since, shadow, .. } => {
            let judgement = member.judgement.as_ref();
            let seen = judgement.and_then(|it| it.trial.map(|trial| trial.sum.requests));
            let missing = rules.verify.requests.saturating_sub(seen.unwrap_or(0));
            let earliest = earliest(now, since.after(release.verify_hold(rules)));
            let (step, evidence) = match *shadow > Share::ZERO {
                true => ("start the ramp", "mirrored requests"),
                false => (
                    "restart the ramp",
                    "requests through the verification channel",
                ),
            };
            let condition = match missing {
                0 => format!("if the {evidence} succeed"),
                _ => format!("after {missing} more successful {evidence}"),
            };
            format!("{step} {condition}{earliest}{skip}")
        }
        Phase::Ramping { share, .. } if release.unconfirmed.is_some() => {
            let least = rules.quorum.map_or(Share::ZERO, |quorum| quorum.least);
            format!("continue when {least} of the Envoys have applied the {share} step")
        }
        Phase::Ramping { share, since, .. } => {
            let scheduled = now.after(member.time_to_step().unwrap_or_default());
            let earliest = match member.stable_fault() {
                // A fix need not wait for its schedule.
                Some(_) => String::new(),
                None => earliest(now, since.after(rules.hold).max(scheduled)),
            };
            let step = step_from(member, *share);
            let judgement = member.judgement.as_ref();
            let lacking = judgement.and_then(|it| {
                let new_share = (now.since(*since) < it.span).then_some(*share);
                lacking(it, &member.names().candidate, new_share)
            });
            let lacking = match (verdict::doubt(member), lacking) {
                (Some(doubt), _) => format!("a doubt is settled ({doubt})"),
                (None, Some(lacking)) if member.terms.within.is_none() => lacking,
                (None, _) => "a passing analysis".to_owned(),
            };
            let above = above_the_limit(member);
            let approval = match holds.contains(&Hold::Approval) {
                true => format!(" and {approve}"),
                false => String::new(),
            };
            format!("{step} after {lacking}{approval}{earliest}{skip}{above}")
        }
        Phase::Aborted { .. } if release.locked.is_some() => {
            format!("run {rollback}, or {unlock} and {resume}")
        }
        Phase::Aborted { .. } => {
            format!("run {resume}, {rollback} or {set_weight}")
        }
    }
}

/// What to add where the stable version itself is above the limits: then the candidate has to be better, and may ramp.
fn above_the_limit(member: &Member) -> String {
    let limits = member.spec.settings.limits;
    let trial = member.judgement.as_ref().and_then(|it| it.trial);
    let is_above = |trial: TrialCheck| {
        trial.errors_allowed > limits.errors || trial.slow_allowed > limits.slow
    };
    let stable = &member.names().stable;
    let breach = member.judgement.as_ref().and_then(|it| it.breach);
    let is_both = breach.is_some_and(|it| {
        [it.errors, it.slow]
            .iter()
            .any(|it| it.ratio > Some(it.limit))
    });
    match (trial.is_some_and(is_above), is_both) {
        (true, true) => {
            format!("; {stable} also exceeds the thresholds, and is used as the baseline")
        }
        (true, false) => format!("; {stable} exceeds the thresholds, and is used as the baseline"),
        (false, _) => String::new(),
    }
}

/// The next step of a ramp that something holds, and what ends the hold.
fn held_step(member: &Member, holds: &[Hold], around: &Surroundings<'_>) -> Option<String> {
    let release = &member.release;
    let step = match &release.phase {
        Phase::Verifying { .. } if release.waits => "start the ramp".to_owned(),
        Phase::Verifying { .. } => "restart the ramp".to_owned(),
        Phase::Ramping { share, .. } => step_from(member, *share),
        _ => return None,
    };
    let until = holds
        .iter()
        .find_map(|hold| row(*hold, member.service(), member, around).until)?;
    Some(format!("{step} {until}"))
}

/// What a step of the ramp does that begins at this share.
fn step_from(member: &Member, share: Share) -> String {
    let step = member.spec.rules.step_after(share, member.release.target);
    match step {
        Some(step) => format!("advance to {step}"),
        // After a fail-back it gets what it had, and no more.
        None if share < member.spec.rules.end(Share::FULL) => {
            format!("settle at {share}, its weight before the rollback,")
        }
        None if member.terms.has_cap => "let the build be deployed to home".to_owned(),
        None if member.terms.is_return => "complete the return".to_owned(),
        None => "complete the release".to_owned(),
    }
}

/// What to add to a condition that does not count before `until`.
fn earliest(now: Moment, until: Moment) -> String {
    match until.since(now) {
        Millis::ZERO => String::new(),
        left => format!(" (minimum wait: {})", span(left)),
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

    use ombre_language::load::load_text;
    use ombre_release::fleet::{Circumstances, Fleet, Proposal, ReleaseSamples, Tick};
    use ombre_release::machine::Jitter;
    use ombre_release::samples::{Counts, Sample};

    use super::*;

    const POLICY: &str = "apiVersion: ombre/v1
services:
  - name: shop
    routes: [{ name: shop, path: /shop }]
    versions: [{ name: v1, cluster: stable }, { name: v2, cluster: canary }]
    default: v1
    unit: [{ header: x-user-id }]
    rollout: { candidate: v2, weight: 10 }
    degrade: {}
";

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
        let at = |second: u64| Moment::from_unix_millis(1_000_000_000 + second * 1000);
        let mut fleet = Fleet::default();
        let begun = fleet.reconcile(
            &load_text(POLICY).unwrap().policy.releases().into(),
            &at_start(at(0)),
        );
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
            let samples = Tick {
                interval: Millis::from_secs(1),
                releases: [("shop".to_owned(), both)].into(),
                ..Tick::default()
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
        let releases = load_text(POLICY).unwrap().policy.releases();
        let services = ["a", "b", "c", "d", "e"].map(str::to_owned);
        let specs = services.clone().map(|it| (it, releases["shop"].clone()));
        let at = |second: u64| Moment::from_unix_millis(1_000_000_000 + second * 1000);
        let mut fleet = Fleet::default();
        let around = |now| Surroundings {
            now,
            ..Surroundings::default()
        };
        let begun = fleet.reconcile(
            &std::collections::BTreeMap::from(specs).into(),
            &at_start(at(0)),
        );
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
            let samples = Tick {
                interval: Millis::from_secs(1),
                releases: services.clone().map(|it| (it, both.clone())).into(),
                ..Tick::default()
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
