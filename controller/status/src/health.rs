//! Sentences about the health of a version.

use ombre_api::history::VERSION_RECOVERED;
use ombre_api::new_entry::NewEntry;
use ombre_api::timestamp::{short, span};
use ombre_language::policy::{Policy, SlotTables};
use ombre_plan::share::Share;
use ombre_release::builds::Slots;
use ombre_release::caveats::Detour;
use ombre_release::duration::{Millis, Moment};
use ombre_release::finding::Count;
use ombre_release::health::{Cause, Episode, Fault, HealthSpec, Notice, Setback, Stage};

use super::builds;
use super::chains::Blame;
use super::numbers::fraction;

/// The version that a sentence is about.
pub struct Subject<'s> {
    pub service: &'s str,
    pub version: &'s str,
    spec: &'s HealthSpec,
    /// The slots of its service, if it is their new stable build.
    slots: Option<&'s Slots>,
    is_guarded: bool,
    /// Whether its service is a member, for which the front decides on a failover.
    is_of_member: bool,
    blame: Option<Blame>,
    /// The Envoys that have its failures to themselves.
    envoys: Vec<&'s str>,
    /// Its moved requests that the stable version has refused.
    refused: Option<Count>,
    /// Whether `rewrite_version` could give those the target's paths, and is not set.
    may_rewrite: bool,
}

impl<'s> Subject<'s> {
    pub fn new(
        (policy, slots): (&Policy, &'s SlotTables),
        blame: Option<Blame>,
        service: &'s str,
        spec: &'s HealthSpec,
        version: &'s str,
    ) -> Self {
        let own = spec.versions.iter().find(|it| it.name == version);
        let slots = slots.builds.get(service);
        Self {
            service,
            version,
            spec,
            slots: slots.filter(|_| own.is_some_and(|it| it.is_new)),
            is_guarded: own.is_some_and(|it| it.is_guarded),
            is_of_member: policy.front_of(service).is_some(),
            blame,
            envoys: Vec::new(),
            refused: None,
            may_rewrite: policy.may_rewrite_version(service),
        }
    }

    pub fn at_envoys(self, envoys: Vec<&'s str>) -> Self {
        Self { envoys, ..self }
    }

    pub fn with_refusals(self, refused: Option<Count>) -> Self {
        Self { refused, ..self }
    }

    /// The version that takes its requests in a failover.
    fn target(&self) -> &str {
        self.spec.target_of(self.version)
    }

    fn send_to(&self, to: &str) -> String {
        let Self {
            service, version, ..
        } = self;
        format!("`ombre override send {service} {version} --to {to} --reason WHY`")
    }
}

/// What a notice says.
pub fn notice(subject: &Subject<'_>, notice: Notice) -> String {
    let (version, stable) = (subject.version, subject.target());
    match notice {
        Notice::Moved(found) => format!("{}, so it fails over to {stable}", fault(subject, &found)),
        Notice::Returned => format!("{version} has all its requests back"),
        Notice::Failing(count) => failing(subject, count),
        Notice::Degraded(found) => format!(
            "{}; {stable} serves its requests until it recovers{}",
            fault(subject, &found),
            refusals(subject)
        ),
        Notice::Slow(found) => slow(subject, &found),
        Notice::StableFull(found) => format!(
            "{}; {stable} is full, and serves only as many of them as its own users leave room for: fix {version}, or scale {stable} up",
            fault(subject, &found)
        ),
        Notice::Reverted(why) => format!(
            "{version} is failing, and has its requests back, because {}: fix {version}",
            setback(subject, why)
        ),
        _ => format!("{version} has recovered, and serves its requests"),
    }
}

/// The history entry of a notice that is an alert.
pub fn alert(subject: &Subject<'_>, notice: Notice, text: &str, now: Moment) -> Option<NewEntry> {
    let name = match notice {
        Notice::Failing(_) if subject.slots.is_some() => "stable_failing",
        Notice::Failing(_) | Notice::Slow(_) => "version_failing",
        Notice::Degraded(_) => "version_degraded",
        Notice::Reverted(_) | Notice::StableFull(_) => "takeover_reverted",
        Notice::Unreached => "version_unreached",
        Notice::Recovered => VERSION_RECOVERED,
        _ => return None,
    };
    let mut entry = builds::alert(name, text, now);
    if let Some(detail) = entry.detail.as_object_mut() {
        detail.insert("version".to_owned(), subject.version.into());
    }
    Some(entry)
}

/// A version that fails and keeps its requests, and what an operator can do.
pub fn failing(subject: &Subject<'_>, count: Count) -> String {
    let (version, stable) = (subject.version, subject.target());
    if let Some(slots) = subject.slots {
        return builds::failing(subject.service, slots, count, subject.blame.as_ref());
    }
    let failed = failed(subject, count);
    let send = subject.send_to(stable);
    if let Some(blame) = &subject.blame {
        blame.advice(&failed)
    } else if version == stable && subject.is_of_member {
        format!("{failed}: fix it, or release a fix")
    } else if version == stable {
        format!("{failed}, and it has no version to fail over to: fix it, or release a fix")
    } else if subject.is_guarded {
        format!(
            "{failed}, and fails over once a trigger fires and {stable} does clearly better: fix it, or move them now with {send}"
        )
    } else {
        format!("{failed}: fix it, or if {stable} can answer them, run {send}")
    }
}

/// A version that has become slow, and keeps its requests.
pub fn slow(subject: &Subject<'_>, found: &Fault) -> String {
    format!(
        "{}: fix it, or raise `degrade.sustained.latency`",
        fault(subject, found)
    )
}

/// A version whose guard has acted.
pub fn episode(subject: &Subject<'_>, episode: &Episode, now: Moment) -> String {
    let found = fault(subject, &episode.fault);
    let (since, stage) = (short(episode.began), stage(subject, episode, now));
    let keep = subject.send_to(subject.version);
    match episode.stage {
        Stage::Moving(_) | Stage::Reverted(_) if episode.is_stable_full() => format!(
            "{found} at {since}; {stage}: fix {}, or scale {} up",
            subject.version,
            subject.target()
        ),
        Stage::Reverted(_) => format!("{found} at {since}; {stage}: fix {}", subject.version),
        Stage::Returning(_) => format!("{found} at {since}; {stage}"),
        _ => format!(
            "{found} at {since}; {stage}{}. To send them all to {} anyway, run {keep}",
            refusals(subject),
            subject.version
        ),
    }
}

/// Where the requests of a version are, and what comes next.
pub fn stage(subject: &Subject<'_>, episode: &Episode, now: Moment) -> String {
    let (version, stable) = (subject.version, subject.target());
    let moved = episode.moved_share();
    match episode.stage {
        Stage::Moving(_) | Stage::Reverted(_) if episode.is_stable_full() => {
            format!("{stable} is full, and serves {moved} of {version}'s clients")
        }
        Stage::Moving(_) if episode.is_compared() => format!(
            "{stable} serves {moved} of {version}'s clients, and the others stay while a new build is compared with the failing one"
        ),
        Stage::Moving(_) => match episode.limited_by() {
            Some(why) => format!(
                "{stable} serves {moved} of {version}'s clients and gets more in steps, because {}",
                setback(subject, why)
            ),
            None => format!("{stable} serves {moved} of {version}'s clients first"),
        },
        Stage::Trying { .. } => {
            format!("{stable} serves its requests, apart from a few that try {version}")
        }
        Stage::Returning(Share::FULL) => {
            "it has all its clients back, and is being watched".to_owned()
        }
        Stage::Returning(clients) => format!("it has {clients} of its clients back"),
        Stage::Reverted(why) => {
            format!(
                "none of its clients is moved, because {}",
                setback(subject, why)
            )
        }
        _ => {
            let wait = episode.next_try().map_or(Millis::ZERO, |at| at.since(now));
            let wait = Millis::from_secs(wait.get().div_ceil(1000).max(1));
            format!(
                "{stable} serves its requests, and the next try is in {}",
                span(wait)
            )
        }
    }
}

/// A version with `degrade_to` whose usual errors or slow requests are above the policy's limits.
pub fn beyond_limits(subject: &Subject<'_>, [errors, slow]: [Count; 2]) -> String {
    format!(
        "{} is usually beyond the limits of `degrade.sustained`, with {} errors and {} of its requests over {}, so it fails over only if it gets worse: fix it, or raise the limits",
        subject.version,
        fraction(errors.ratio()),
        fraction(slow.ratio()),
        subject.spec.settings.limits.latency,
    )
}

/// What to add if a failover helps only some of the clients.
fn refusals(subject: &Subject<'_>) -> String {
    let Some(Count { hits, trials }) = subject.refused else {
        return String::new();
    };
    let (version, target) = (subject.version, subject.target());
    let advice = match subject.may_rewrite {
        true => format!("if it lacks the paths of {version}, set `rewrite_version: true`"),
        false => format!("it must accept the paths, headers and bodies of {version}"),
    };
    format!("; {target} has refused {hits} of the last {trials} moved requests: {advice}")
}

/// A version that these Envoys cannot reach.
pub fn unreached(policy: &Policy, detour: &Detour, envoys: &[&str]) -> String {
    let Detour {
        service,
        version,
        cluster,
    } = detour;
    let mut own = policy
        .serving()
        .filter(|it| it.0 == service && it.1 == version);
    let own = own.next().map(|(.., cluster)| cluster).unwrap_or_default();
    let reached = match cluster.as_str() {
        "" => "another cluster".to_owned(),
        cluster => format!("`{cluster}`"),
    };
    format!(
        "requests for {version} reach {reached} instead of `{own}` at {}: run `ombre init` for each such Envoy, and restart it; `ombre doctor --envoy-admin URL` names the routes",
        named_envoys(envoys)
    )
}

fn fault(subject: &Subject<'_>, fault: &Fault) -> String {
    let (version, limit) = (subject.version, subject.spec.settings.limits.latency);
    let Count { hits, trials } = fault.slow;
    match fault.cause {
        Cause::Slowness => {
            format!("{version} took longer than {limit} for {hits} of its last {trials} requests")
        }
        Cause::Score => format!(
            "{version} exceeded the score, with {} failed and {hits} slow among its last {trials} requests",
            fault.errors.hits
        ),
        _ => failed(subject, fault.errors),
    }
}

fn failed(subject: &Subject<'_>, Count { hits, trials }: Count) -> String {
    let place = match &subject.envoys[..] {
        [] => String::new(),
        envoys => format!(", nearly all at {}", named_envoys(envoys)),
    };
    format!(
        "{} failed {hits} of its last {trials} requests{place}",
        subject.version
    )
}

fn named_envoys(envoys: &[&str]) -> String {
    match envoys {
        [envoy] => format!("the Envoy {envoy}"),
        [first, second, third, more @ ..] if !more.is_empty() => {
            format!(
                "the Envoys {first}, {second}, {third} and {} more",
                more.len()
            )
        }
        _ => format!("the Envoys {}", envoys.join(", ")),
    }
}

fn setback(subject: &Subject<'_>, setback: Setback) -> String {
    let stable = subject.target();
    match setback {
        Setback::Refused(Count { hits, trials }) => {
            format!("{stable} failed or refused {hits} of {trials} moved requests")
        }
        Setback::Slow(Count { hits, trials }) => {
            format!("{stable} was slow for {hits} of {trials} moved requests")
        }
        Setback::StableHarmed(Count { hits, trials }) => {
            format!("{hits} of {trials} requests to {stable} failed or were slow")
        }
    }
}
