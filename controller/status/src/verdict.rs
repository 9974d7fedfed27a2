//! The fault behind a verdict: where it is, and the users that it affects.

use ombre_plan::outcomes::Endpoint;
use ombre_plan::share::Share;
use ombre_release::evidence::{Concern, Sides};
use ombre_release::finding::{Check, Count, Finding, Level, Measure, Scope};
use ombre_release::fleet::{Attempt, Member};
use ombre_release::machine::{Alert, Release, SplitSessions, Test, TestVerdict};
use ombre_release::triggers::drift::AnswerKind;
use ombre_release::verdict::Rule;

use super::{chains, contract, findings, room};

/// `POST /login answered 403 to 5 of 5 users on build 7f3a, and to 0 of 41 on stable`. `None` if no users were counted.
pub(super) fn affected(finding: &Finding, member: &Member) -> Option<String> {
    if finding.is_about_contract() {
        return contract::changed(finding, member, &candidate_build(member));
    }
    if finding.is_about_caller() {
        return chains::failing_caller(member);
    }
    let is_wide = match &finding.scope {
        Scope::All => true,
        Scope::Route(name) => name == member.service(),
        _ => return None,
    };
    let mut culprits = member.culprits(finding);
    if !is_wide {
        // One of several broken endpoints may be proven a moment before the others.
        let is_own = |name: &str| finding.scope.endpoint().is_some_and(|it| it.name() == name);
        culprits.retain(|it| it.users.candidate.ratio() > 0.5);
        if finding.level < Level::FailBack || !culprits.iter().any(|it| is_own(&it.endpoint)) {
            culprits.clear();
        }
    }
    if !culprits.is_empty() {
        let clauses = culprits
            .iter()
            .map(|it| at(&it.endpoint, it.users, finding, member));
        return Some(Vec::from_iter(clauses).join("; "));
    }
    let subject = match &finding.scope {
        Scope::Route(name) if finding.scope.endpoint().is_some() => name.clone(),
        Scope::Route(name) => format!("the route {name}"),
        _ => "the service".to_owned(),
    };
    Some(at(
        &subject,
        member.affected_users(finding)?,
        finding,
        member,
    ))
}

fn at(subject: &str, users: Sides<Count>, finding: &Finding, member: &Member) -> String {
    let Sides { candidate, stable } = users;
    let endpoint = Endpoint::parse(subject);
    let (verb, to) = match finding.measure {
        Measure::Answered(status) if endpoint.is_some_and(|it| it.is_grpc()) => {
            (format!("answered {}", grpc_status(status)), "to")
        }
        Measure::Answered(status) => (format!("answered {status}"), "to"),
        Measure::Unfinished => ("stalled".to_owned(), "for"),
        _ => (finding.symptom(), "for"),
    };
    let build = candidate_build(member);
    let whom = if member.traffic().stable.is_anonymous() {
        "requests"
    } else {
        "users"
    };
    format!(
        "{subject} {verb} {to} {} of {} {whom} on {build}, and {to} {} of {} on stable",
        candidate.hits, candidate.trials, stable.hits, stable.trials
    )
}

fn candidate_build(member: &Member) -> String {
    match &member.attempt.build_id {
        Some(id) if !member.terms.is_return => format!("build {id}"),
        _ => member.names().candidate.clone(),
    }
}

const fn grpc_status(status: AnswerKind) -> &'static str {
    match status {
        AnswerKind::Status(401) => "UNAUTHENTICATED",
        AnswerKind::Status(403) => "PERMISSION_DENIED",
        AnswerKind::Status(404) => "NOT_FOUND",
        AnswerKind::Status(429) => "RESOURCE_EXHAUSTED",
        _ => "a client error",
    }
}

/// The users behind a rollback, at the endpoint or route that has the fault if there is one.
pub(super) fn victims(member: &Member) -> Option<String> {
    let findings = &member.judgement.as_ref()?.findings;
    let fired = findings.iter().find(|it| it.comparison.is_some())?;
    let located = findings
        .iter()
        .find(|it| it.check == Check::Route && it.measure == fired.measure);
    affected(located.unwrap_or(fired), member)
}

/// The users of the fault that a trial has shown to be the candidate's.
pub(super) fn proven_in_trial(trial: &Test, member: &Member) -> Option<String> {
    trial
        .result
        .filter(|it| it.verdict == TestVerdict::Helped)?;
    affected(
        member
            .open_fault()
            .filter(|it| it.scope == trial.subject.scope)?,
        member,
    )
}

/// What the build fixes, or how the stable version has got worse beside it.
pub(super) fn stable_fault(member: &Member) -> Option<String> {
    let fault = member.stable_fault()?;
    let Attempt {
        candidate, stable, ..
    } = member.names();
    let place = findings::at_endpoint(&fault.scope);
    let counts = format!(
        "{} requests to {stable} {} ({candidate}: {})",
        findings::of(fault.requests.stable),
        fault.measure,
        findings::of(fault.requests.candidate)
    );
    Some(match fault.grown_from {
        None => format!("{candidate} fixes a fault{place}: {counts}"),
        Some(start) => format!(
            "{stable} got worse during this release, possibly because of {candidate}: {counts}, up from {}",
            findings::of(start)
        ),
    })
}

/// An alert that has another meaning in a release with a deadline.
pub(crate) fn alert(alert: Alert, release: &Release, member: &Member) -> Option<String> {
    let Attempt {
        candidate, stable, ..
    } = member.names();
    match alert {
        Alert::Concern(raised) => concern(raised, member),
        Alert::Undecided if release.record.is_home_held => Some(format!(
            "the release of {candidate} has stalled at {}; next: {}",
            release.phase.share(),
            home_held(member)
        )),
        Alert::Undecided if release.record.stalled => Some(format!(
            "the release of {candidate} has stalled: it serves {} of the users, and {stable} the rest; see `ombre status {}`",
            release.phase.share(),
            member.service()
        )),
        Alert::Withheld(_) if let Some(peer) = member.stranded_peer() => Some(format!(
            "{candidate} is failing but was not rolled back, because the stable build of `{peer}` in its release group fails most requests: fix that, and run {}",
            super::command("rollback", member.service())
        )),
        Alert::SharedFault(_) if member.terms.is_return => Some(failing_on_both_slots(member)),
        Alert::StableFailed(_) if release.record.is_home_held => Some(format!(
            "{}; next: {}",
            stable_fault(member)?,
            home_held(member)
        )),
        Alert::StableFailed(_)
            if release.stable_failed.is_none() && release.phase.share() > Share::ZERO =>
        {
            Some(format!(
                "{}; users are moving to {candidate}, so check {stable} before you roll back",
                stable_fault(member)?
            ))
        }
        _ => None,
    }
}

/// The declarations in force, which a verdict cannot vouch for.
pub(super) fn declared(member: &Member) -> Option<String> {
    let changes = Vec::from_iter(member.declared().iter().map(|it| format!("`{it}`")));
    (!changes.is_empty() && !member.terms.is_return)
        .then(|| format!("Declared as intended: {}", changes.join(", ")))
}

/// What a refused build has declared, and how to release it if its responses differ on purpose.
pub(super) fn declaration(release: &Release, member: &Member) -> Option<String> {
    let advice = way_out(release, member)
        .filter(|_| !member.terms.is_return)
        .map(|advice| format!("If the difference is intended, {advice}"));
    let saturation = release.record.saturation;
    let of_slot = room::unreachable_hosts(member)
        .or_else(|| saturation.map(|it| room::too_small(it, member)));
    let sentences = match of_slot {
        Some(_) => [declared(member), of_slot, None],
        None => [declared(member), room::queueing(member), advice],
    };
    sentences
        .into_iter()
        .flatten()
        .reduce(|first, second| format!("{first}. {second}"))
}

fn way_out(release: &Release, member: &Member) -> Option<String> {
    let is_declared = |text: &str| text.parse().is_ok_and(|it| member.declared().contains(&it));
    let changes = release.record.changes.iter().map(String::as_str);
    let missing = Vec::from_iter(changes.filter(|it| !is_declared(it)));
    if missing.is_empty() {
        retry_and_accept(release, member)
    } else if member.spec.rules.is_scaled {
        declare_in_template(&missing, member)
    } else if release.serial.is_some() {
        declare_in_command(&missing, member)
    } else {
        Some(declare_in_policy(&missing, member))
    }
}

/// For a difference that no further declaration would cover.
fn retry_and_accept(release: &Release, member: &Member) -> Option<String> {
    let mut findings = member.judgement.iter().flat_map(|it| &it.findings);
    let was_held = release.record.inconclusive
        && findings.any(|it| it.level >= Level::Hold && it.is_acceptable());
    let retry = if member.spec.rules.is_scaled {
        "commit any new pod annotation to retry it"
    } else {
        "retry it"
    };
    let accept = super::command("accept", member.service());
    (was_held || !release.record.changes.is_empty())
        .then(|| format!("{retry}, and run {accept} when it is held"))
}

/// A line that the stable template has does not count. The comment makes each line a new one.
fn declare_in_template(changes: &[&str], member: &Member) -> Option<String> {
    let build = member.attempt.build_id.as_ref()?;
    let lines = Vec::from_iter(changes.iter().map(|it| format!("`{it} # {build}`")));
    Some(format!(
        "commit the same pod template with these changes added to its annotation `ombre.dev/expect`, one a line: {}",
        lines.join(", ")
    ))
}

fn declare_in_command(changes: &[&str], member: &Member) -> Option<String> {
    let flags = shlex::try_join(changes.iter().flat_map(|it| ["--expect", it])).ok()?;
    Some(match member.declared() {
        [] => format!("retry it with `{flags}`"),
        _ => format!("retry it with `{flags}` as well"),
    })
}

fn declare_in_policy(changes: &[&str], member: &Member) -> String {
    let edit = match member.declared() {
        [] => format!("set `rollout.expect: {changes:?}`"),
        _ => format!("extend `rollout.expect` with `{changes:?}`"),
    };
    let promote = super::command("promote", member.service());
    format!("{edit}, and retry it with {promote}")
}

/// The gravest finding.
pub(super) fn doubt(member: &Member) -> Option<String> {
    let findings = member.judgement.as_ref()?.findings.iter();
    let finding = findings
        .rev()
        .max_by_key(|it| (it.level, it.check == Check::Route))?;
    affected(finding, member).or_else(|| Some(findings::finding(finding, member.names())))
}

/// The same, if a finding keeps the build from passing.
pub(super) fn open_doubt(member: &Member) -> Option<String> {
    if let Some(fault) = member.open_fault() {
        return affected(fault, member).or_else(|| Some(findings::finding(fault, member.names())));
    }
    let mut findings = member.judgement.as_ref()?.findings.iter();
    findings
        .any(|it| it.level > Level::Clear)
        .then(|| doubt(member))?
}

/// What to do if the split may have caused a rollback, and not the build.
pub(super) fn split_sessions(release: &Release) -> Option<String> {
    let cause = match release.record.split_sessions? {
        SplitSessions::Seen => {
            "the split breaks the sessions of clients that keep no cookie, and both versions refuse them"
        }
        _ => {
            "only clients that keep no cookie were refused. If they have sessions, the split breaks these"
        }
    };
    Some(format!(
        "{cause}: replace `mint` in `unit` with `{{ header: \":address\" }}`, and retry this build; if the clients are other services, list those in `behind` instead"
    ))
}

/// `fix (step at once): The candidate fixes a fault of the stable build.`
pub fn rule(member: &Member) -> Option<String> {
    let rule = member.rule().filter(|it| *it != Rule::NoFault)?;
    Some(format!(
        "{} ({}): {}",
        rule.name(),
        rule.action(),
        rule.condition()
    ))
}

/// Neither slot has another build to compare with.
pub(super) fn failing_on_both_slots(member: &Member) -> String {
    format!(
        "{} and {} are both failing, with the same build: if its dependencies are healthy, go back with `ombre release {} --undo -- DEPLOY`",
        member.attempt.candidate,
        member.attempt.stable,
        member.service()
    )
}

/// Why a build is kept from home, and both ways on.
pub(super) fn home_held(member: &Member) -> String {
    let Attempt {
        candidate, stable, ..
    } = member.names();
    let [rollback, promote] =
        ["rollback", "promote"].map(|it| super::command(it, member.service()));
    if member.spec.rules.is_scaled {
        return format!(
            "keep the {stable} pods until they recover, because they began to fail with this release. The pods of {candidate} may be the cause, for example by taking all connections to a database: if so, run {rollback}. If {stable} has failed by itself, or cannot read this build's data, run {promote}"
        );
    }
    format!(
        "keep {candidate} from home until {stable} recovers, because that began to fail with this release. The canary's process may be the cause, for example by taking all connections to a database: if so, stop it, and run {rollback}. If {stable} has failed by itself, or cannot read this build's data, run {promote}"
    )
}

/// Both ways on for a fault about which a step back has shown nothing.
pub(super) fn unanswered(member: &Member) -> Option<String> {
    let fault = member
        .open_fault()
        .filter(|_| member.rule() == Some(Rule::Unanswered) && member.release.record.stalled)?;
    let service = member.service();
    let Attempt {
        candidate, stable, ..
    } = member.names();
    let place = findings::at_endpoint(&fault.scope);
    Some(format!(
        "keep {stable}, because {} requests to {candidate}{place} {}, and {stable} has served too few to compare: run `ombre rollback {service} --reason WHY`, or `ombre accept {service} --reason WHY` to finish the release",
        findings::of(fault.candidate),
        fault.measure
    ))
}

/// A concern that needs more than the counts of its findings: the callers, the fields, or the purpose of a hotfix.
pub(super) fn concern(concern: Concern, member: &Member) -> Option<String> {
    let all = &member.judgement.as_ref()?.findings;
    let mut covered = all.iter().filter(|it| concern.covers(it));
    if covered.clone().any(Finding::is_about_caller) {
        return chains::held_by_caller(member);
    }
    let first = covered.clone().next()?;
    let fields = contract::changed(first, member, &candidate_build(member));
    let [rollback, accept] = ["rollback", "accept"].map(|it| super::command(it, member.service()));
    if let Some(advice) = room::lack_of_room(member).filter(|_| concern != Concern::Misrouted) {
        let found = findings::finding(first, member.names());
        return Some(format!("{found}; its ramp is on hold. {advice}"));
    }
    if covered.all(|it| member.may_be_the_fix(it)) {
        let found = fields.unwrap_or_else(|| findings::finding(first, member.names()));
        return Some(format!(
            "{found}; the hotfix continues, because that may be its purpose: run {rollback} if it is not"
        ));
    }
    Some(format!(
        "{}; its ramp is on hold: run {rollback}, or {accept} if that is intended",
        fields?
    ))
}
