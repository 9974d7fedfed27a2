//! The numbers by which a candidate is judged and moved, complete and valid. They come from a policy's
//! `degrade` block; `tests/triggers.rs` shows what the defaults detect.

mod defaults;

use ombre_plan::json::KeySeed;
use ombre_plan::share::Share;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::check::Check;
use crate::duration::Millis;
use crate::samples::Sum;

/// All settings of a `degrade` block.
#[derive(Debug, Clone, Default, PartialEq, Serialize)]
pub struct Settings {
    /// The trigger by score; `None` when it is off.
    pub score: Option<Score>,
    /// The trigger by sustained breach; `None` when it is off.
    pub sustained: Option<Sustained>,
    /// The trigger by outage; `None` when it is off.
    pub outage: Option<Outage>,
    /// The trigger by drift; `None` when it is off.
    pub drift: Option<Drift>,
    /// The limits that a healthy version stays below.
    pub limits: RatioLimits,
    /// The conditions and limits of moves.
    pub guards: Guards,
    /// How evidence is collected.
    pub evidence: Evidence,
    /// The way back of a candidate that still works for most.
    pub fail_back: FailBackSteps,
    /// What a verification needs.
    pub verify: Verify,
    /// How long writes may be refused.
    pub drain: Drain,
    /// Where the candidate's writes are replayed; `None` when the versions share their data.
    pub sync_log: Option<SyncLog>,
    /// The checks that are off, of those without settings of their own.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub disabled: Vec<Check>,
}

impl Settings {
    /// Whether a check is not among the disabled ones.
    pub(crate) fn checks(&self, check: Check) -> bool {
        !self.disabled.contains(&check)
    }
}

/// What a policy says about a release beside its [`Settings`].
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Terms {
    /// The deadline: the time in which a build is promoted or withdrawn.
    pub within: Option<Millis>,
    /// Whether a build that no request has reached is promoted by then.
    pub promotes_unreached: bool,
    /// Whether such a build otherwise waits for traffic, because no job would release it again.
    pub awaits_traffic: bool,
    /// Whether the build has served a smoke test, which stands in for traffic if neither slot has a user by the deadline.
    pub is_smoke_tested: bool,
    /// Whether probes and unreadable responses count as no traffic.
    pub needs_users: bool,
    /// `sustained.for`, if the policy sets it. Its default does not bind the test on users.
    pub lasting: Millis,
    /// The same for `guards.min_requests`.
    pub min_requests: u64,
    /// Whether the policy sets `hold`. Its default does not bind a build that fixes the stable one.
    pub has_hold: bool,
    /// How long a promoted build in a slot can still be rolled back.
    pub watch: Millis,
    /// Whether the candidate is the stable build, whose users return home.
    pub is_return: bool,
    /// Whether the ramp ends at a cap, after which the build is deployed to home while that serves.
    pub has_cap: bool,
    /// Whether that deployment has begun, so that the verdict is final.
    pub is_rolling: bool,
    /// Whether a promoted build is deployed to home, which overwrites the way back.
    pub has_home: bool,
    /// The stable version's recent requests when the candidate's deployment began. `None` if they are not known.
    pub stable_at_deployment: Option<Sum>,
    /// Whether the candidate is a hotfix, which waits for neither the schedule nor a blackout.
    pub is_urgent: bool,
    /// Whether open pages may keep their build, by its own pins or its group's.
    pub pins_pages: bool,
    /// Whether some of them follow the share, because the candidate had no other requests.
    pub has_moved_pages: bool,
    /// Whether an experiment takes users out of the rollout.
    pub groups_have_versions: bool,
    /// Whether it gives some of them to the candidate, whatever its share.
    pub group_has_candidate: bool,
    /// Whether the candidate has `degrade_to`, so that it is rolled back for the clients who ask for it too.
    pub candidate_degrades: bool,
    /// Whether it is a named candidate that clients can ask for by its API number or a color, whatever its share.
    pub is_requestable: bool,
    /// Whether a request gets a hashed file from its own build only.
    pub lacks_rescue: bool,
    /// Whether the policy defines errors by a field of JSON.
    pub has_json_errors: bool,
    /// Whether the JSON of both builds is compared.
    pub compares_json: bool,
    /// Whether that is so only by default.
    pub has_default_json: bool,
    /// The seed of the hashes of its keys.
    pub key_seed: KeySeed,
    /// Whether JSON may be smaller, as that of a new process is. Its nulls and empty lists are compared instead.
    pub tolerates_blank_json: bool,
    /// Whether those roll a build back at once, without the time to fill.
    pub is_strict: bool,
    /// Whether no stream may be closed to see its client at the candidate.
    pub keeps_streams: bool,
    /// Whether a front has moved requests away from the stable version.
    pub has_stable_failed_over: bool,
    /// Whether that may be only for a restart. Its users are served, and need no fix yet.
    pub is_stable_excused: bool,
    /// The same for the candidate, which has no requests meanwhile that a trial could compare.
    pub is_candidate_excused: bool,
}

/// The weighted score. Each part is `min(value / full, 1) * weight`.
#[derive(Debug, Clone, PartialEq, Serialize)]
pub struct Score {
    /// The trigger fires above this score, 0 to 1.
    pub threshold: f64,
    /// Requests per second.
    pub qps: ScorePart,
    /// The 95th percentile of the latency in milliseconds.
    pub p95: ScorePart,
    /// Errors as a fraction of requests.
    pub errors: ScorePart,
    /// How many judgements in a row must be above the threshold.
    pub ticks: u32,
}

/// One part of the score.
#[derive(Debug, Clone, Copy, PartialEq, Serialize)]
pub struct ScorePart {
    /// The value from which the part has its full weight.
    pub full: f64,
    /// The weight, 0 to 1. The weights of all parts sum to 1.
    pub weight: f64,
}

/// The limits of a version's ratios.
#[derive(Debug, Clone, Copy, PartialEq, Serialize)]
pub struct RatioLimits {
    /// The latency above which a request is slow.
    pub latency: Millis,
    /// The highest fraction of slow requests.
    pub slow: f64,
    /// The highest fraction of failed requests.
    pub errors: f64,
}

/// How long the limits must be breached.
#[derive(Debug, Clone, Copy, PartialEq, Serialize)]
pub struct Sustained {
    /// How many of the last `of` judgements must show the breach.
    pub need: u32,
    /// How many judgements are counted.
    pub of: u32,
}

/// When failed requests are an outage.
#[derive(Debug, Clone, Copy, PartialEq, Serialize)]
pub struct Outage {
    /// The fraction of errors that is an outage.
    pub errors: f64,
    /// The least number of requests in a tick.
    pub requests: u64,
    /// The least number of requests in the window.
    pub window_requests: u64,
    /// This many requests in the window are an outage too if all of them failed.
    pub all_failed: u64,
    /// How many ticks in a row must show the outage.
    pub ticks: u32,
}

/// When the candidate answers differently.
#[derive(Debug, Clone, Copy, PartialEq, Serialize)]
pub struct Drift {
    /// How much larger the candidate's fraction of answers with 4xx is than the stable version's.
    pub difference: f64,
    /// How many judgements in a row must show it.
    pub ticks: u32,
}

/// The conditions and limits of moves.
#[derive(Debug, Clone, PartialEq, Serialize)]
pub struct Guards {
    /// The least number of requests in a window for the triggers by score and by sustained breach.
    pub min_requests: u64,
    /// How much worse than the stable version the candidate must be.
    pub relative: Relative,
    /// Whether to roll back when the stable version has too little traffic to compare with.
    pub idle_stable: IdleStable,
    /// The first cool-down. It doubles with each trip of the last day.
    pub cooldown: Millis,
    /// The longest cool-down, before jitter.
    pub max_cooldown: Millis,
    /// This many trips within a day lock automatic moves.
    pub trips_per_day: u32,
    /// The share of all services that may move at once; at least one service always may.
    pub max_concurrent: Share,
    /// How long a phase may be undecided before an alert.
    pub ask_after: Millis,
    /// For this long after a step the candidate may be slow, but at most for half of the step's `hold`.
    pub warmup: Millis,
}

/// How much worse than the stable version the candidate must be. The difference must also be significant.
#[derive(Debug, Clone, Copy, PartialEq, Serialize)]
pub struct Relative {
    /// The candidate's ratio as a multiple of the stable version's.
    pub times: f64,
    /// The difference of the error fractions.
    pub errors: f64,
    /// The difference of the slow fractions.
    pub slow: f64,
}

/// Whether to roll back to a stable version without enough traffic to compare with.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum IdleStable {
    /// Roll back: the candidate is known to fail, and the stable version is not.
    Move,
    /// Hold and raise an alert: an operator decides.
    Hold,
}

/// How evidence is collected.
#[derive(Debug, Clone, Copy, PartialEq, Serialize)]
pub struct Evidence {
    /// How often counters are read. This is one tick.
    pub interval: Millis,
    /// How often all triggers are checked. The outage trigger is checked every tick.
    pub judge: Millis,
    /// The window of a judgement.
    pub window: Millis,
    /// The longest window at low traffic.
    pub longest: Millis,
    /// The number of requests at which the window stops growing.
    pub enough: u64,
    /// The short window. A breach must show in both windows.
    pub short: Millis,
    /// The age from which evidence counts as unknown.
    pub stale: Millis,
    /// The least share of the traffic that the Envoys that answered must carry.
    pub coverage: Share,
    /// What counts the requests.
    pub source: EvidenceSource,
}

/// What counts the requests of a service.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum EvidenceSource {
    /// The filter. Envoys whose filter does not report are judged by their statistics.
    Filter,
    /// Envoy's statistics of the versions' clusters. The filter counts nothing.
    Statistics,
}

/// The way back of a candidate that still works for most. An outage goes back at once.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct FailBackSteps {
    /// The candidate's shares on the way, descending. After the last one it has none. Empty: all at once.
    pub steps: Vec<Share>,
    /// The shortest time at each step.
    pub every: Millis,
}

impl FailBackSteps {
    /// The step below `share`; `None` when the rest goes at once.
    #[must_use]
    pub fn below(&self, share: Share) -> Option<Share> {
        let mut steps = self.steps.iter().copied();
        steps.find(|step| *step < share)
    }
}

/// What a verification needs.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
pub struct Verify {
    /// Its shortest time.
    pub hold: Millis,
    /// Its least number of requests.
    pub requests: u64,
}

/// How long a rollback may refuse writes.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
pub struct Drain {
    /// The longest time from the freeze to the switch. After it the rollback is aborted.
    pub timeout: Millis,
    /// The part of `timeout` that is left for writes under way to end, once all Envoys have confirmed the
    /// freeze. Only then is the end of the sync log read.
    pub settle: Millis,
}

/// Where drained writes go.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct SyncLog {
    /// The `http` or `https` address that applies one entry to the stable version.
    pub apply_url: String,
}
