//! Experiments, their results, and the events that applications post for them. Times are Unix milliseconds; lifts and
//! rates are fractions, so 0.05 is 5 %.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use strum::IntoStaticStr;
use utoipa::ToSchema;

/// The experiments of the principal's services.
#[derive(Debug, Serialize, Deserialize, ToSchema)]
pub struct ExperimentList {
    /// In the order of the policy.
    pub experiments: Vec<Experiment>,
}

/// An experiment at a glance.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
pub struct Experiment {
    /// Its service.
    pub service: String,
    /// Its name.
    pub name: String,
    /// Whether it still divides units.
    pub state: ExperimentState,
    /// The group that all units get once it has ended.
    pub serves: Option<String>,
    /// Its state in a sentence, with who decided it and why.
    pub text: String,
    /// The first is the control.
    pub groups: Vec<ExperimentGroup>,
    /// `null` until it has been analyzed.
    pub verdict: Option<ExperimentVerdict>,
    /// What a person should look at, and what to type.
    pub needs_person: Vec<String>,
    /// By goal, what became of its events. Empty until it has been analyzed.
    #[serde(default)]
    pub events: BTreeMap<String, EventAccount>,
}

/// Whether an experiment still divides units.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema, IntoStaticStr)]
#[serde(rename_all = "snake_case")]
#[strum(serialize_all = "snake_case")]
pub enum ExperimentState {
    /// It does.
    Running,
    /// All units get the first group.
    Stopped,
    /// All units get the group that was shipped.
    Shipped,
}

/// A group of an experiment.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
pub struct ExperimentGroup {
    /// Its name.
    pub name: String,
    /// Its weight in the policy, in percent.
    pub weight: f64,
    /// Whether this group alone was stopped, so that its units get the first group.
    pub stopped: bool,
    /// The units that were first exposed to it. `null` without goals, and until it has been analyzed.
    pub units: Option<u64>,
    /// Its requests since the experiment began.
    pub requests: u64,
    /// Those that failed.
    pub failed: u64,
    /// Those that were answered slowly.
    pub slow: u64,
    /// The median latency, in milliseconds.
    pub p50_ms: Option<f64>,
    /// The 95th percentile of latency, in milliseconds.
    pub p95_ms: Option<f64>,
    /// How it harms its users now, in words. `null` if it does not.
    pub harm: Option<String>,
}

/// The answer of an experiment.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
pub struct ExperimentVerdict {
    /// For programs.
    pub kind: VerdictKind,
    /// The group, for `winner`.
    pub winner: Option<String>,
    /// For `keep_running`: an estimate of the further units that a verdict needs.
    pub more_units: Option<u64>,
    /// For `keep_running`: an estimate of the seconds that these take.
    pub more_seconds: Option<u64>,
    /// For people, with the reason.
    pub text: String,
    /// What qualifies the result: goals that got worse, a doubtful split, changes during the run. `text` includes them.
    #[serde(default)]
    pub caveats: Vec<String>,
    /// Whether `ship` needs the winner named, because another goal is worse or unchecked, or the experiment was changed.
    #[serde(default)]
    pub needs_review: bool,
}

/// The kinds of verdicts.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema, IntoStaticStr)]
#[serde(rename_all = "snake_case")]
#[strum(serialize_all = "snake_case")]
pub enum VerdictKind {
    /// One group is better by the first goal.
    Winner,
    /// No group differs from the control by more than `min_effect`.
    NoDifference,
    /// There is not enough data yet.
    KeepRunning,
    /// The data cannot be trusted.
    NotTrustworthy,
}

/// An experiment in full.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
pub struct ExperimentResults {
    /// Its state, groups and verdict.
    pub experiment: Experiment,
    /// When the first observation was made.
    pub since: Option<u64>,
    /// The smallest lift that matters.
    pub min_effect: f64,
    /// The first decides the verdict.
    pub goals: Vec<GoalResults>,
    /// The units that were exposed to more than one group. They count for their first.
    pub saw_several_groups: u64,
    /// The exposures and goals that were dropped because the controller could not store them in time.
    pub lost: u64,
    /// All counts of units are of a sample: one in so many units.
    pub sampled_one_in: u64,
    /// The always-valid p-value of the units' split against the weights.
    pub sample_ratio_p_value: f64,
    /// What a reader must know beside the figures, such as losses, in sentences.
    pub notes: Vec<String>,
    /// How ids were joined into units.
    #[serde(default)]
    pub people: People,
    /// The posted rows that were not valid, each time they were posted.
    #[serde(default)]
    pub rejected_events: u64,
    /// What changed while it ran, oldest first.
    #[serde(default)]
    pub changes: Vec<ExperimentChange>,
    /// When it takes its last unit, if that was planned before its start.
    pub planned_end: Option<u64>,
    /// Whether the intervals are those of the fixed-horizon test at the planned end.
    #[serde(default)]
    pub fixed_horizon: bool,
    /// What is compared. Older controllers omit it.
    pub setup: Option<ExperimentSetup>,
}

/// Which units take part in an experiment, and what each group gets.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
pub struct ExperimentSetup {
    /// The percentage of the audience that takes part.
    pub share: f64,
    /// The audience in words. `null` for all users.
    pub audience: Option<String>,
    /// By group, its version and features: `version v2`, `color = "green"`.
    pub treatments: BTreeMap<String, Vec<String>>,
    /// `null` until units have been counted.
    pub split: Option<SplitCheck>,
}

/// The result of comparing the sizes of the groups with their weights.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "snake_case")]
pub enum SplitCheck {
    /// Chance explains the differences.
    Passed,
    /// A group is unusually small, but no mismatch is proven.
    Doubtful,
    /// A sample ratio mismatch.
    Failed,
}

/// The units of an experiment by their ids.
#[derive(Clone, Debug, Default, Serialize, Deserialize, ToSchema)]
pub struct People {
    /// The units with a visitor id and a user id.
    pub signed_in: u64,
    /// Those that saw another group after signing in. They count for their first.
    pub switched_group: u64,
    /// The visitor ids that several users share. They link none of them.
    pub shared_visitors: u64,
    /// By group, the minted ids that never came back. They count as units.
    pub one_time: Vec<u64>,
}

/// An edit of a running experiment.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
pub struct ExperimentChange {
    /// When it was loaded.
    pub at: u64,
    /// What changed.
    pub text: String,
}

/// What became of the accepted events of a goal. Each is in exactly one field.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct EventAccount {
    /// They count in full.
    pub counted: u64,
    /// They count up to the goal's `cap`.
    pub capped: u64,
    /// They precede their unit's first exposure, or the experiment.
    pub before_exposure: u64,
    /// No exposed unit has their id.
    pub unmatched: u64,
    /// They follow the conversion window or the planned end.
    pub outside_window: u64,
    /// Their unit is not compared: it came during a stop, before the goal or after the planned end, or its group is gone.
    pub excluded: u64,
    /// Their unit had more events than are stored.
    pub dropped: u64,
}

/// The groups by one goal.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
pub struct GoalResults {
    /// Its name.
    pub name: String,
    /// `conversion`, `count` or `sum`.
    pub value: String,
    /// `higher` or `lower`.
    pub better: String,
    /// In the order of the experiment's groups.
    pub groups: Vec<GroupResult>,
    /// For a goal that was added late: only units that were first exposed from this time on are compared.
    pub since: Option<u64>,
    /// The most that one unit adds.
    pub cap: Option<f64>,
    /// `null` for the goal of a route.
    pub events: Option<EventAccount>,
}

/// One group by one goal.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
pub struct GroupResult {
    /// The group.
    pub group: String,
    /// Its units, without those whose conversion window is still open.
    pub units: u64,
    /// Those that reached the goal.
    pub converted: u64,
    /// The sum over its units.
    pub total: f64,
    /// The conversion rate, or the mean for each unit.
    pub mean: Option<f64>,
    /// Relative to the control. `null` for the control, and without enough data.
    pub lift: Option<Lift>,
    /// Its mean less the control's. It needs fewer conversions than `lift`.
    pub difference: Option<Lift>,
    /// The lift as the data stood at earlier times, oldest first.
    pub timeline: Vec<TimedLift>,
}

/// A difference with its 95 % interval. Before a planned end, and without one, it is valid however often one looks.
#[derive(Clone, Copy, Debug, Serialize, Deserialize, ToSchema)]
pub struct Lift {
    /// The estimate.
    pub estimate: f64,
    /// The lower end.
    pub low: f64,
    /// The upper end.
    pub high: f64,
}

/// A lift at one time.
#[derive(Clone, Copy, Debug, Serialize, Deserialize, ToSchema)]
pub struct TimedLift {
    /// The time.
    pub at: u64,
    /// The lift.
    pub lift: Lift,
}

/// A command to an experiment.
#[derive(Debug, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct ExperimentCommand {
    /// What to do.
    pub command: ExperimentAction,
    /// For `stop`, a group that is to be stopped alone. For `ship`, the group; without it the winner.
    pub group: Option<String>,
    /// The reason, for the history.
    pub reason: String,
    /// The person who decides, when that is another one than the principal.
    pub actor: Option<String>,
    /// The state in which the experiment must be. In another one the answer is 409.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub if_state: Option<ExperimentState>,
    /// The groups that must be the only stopped ones.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub if_stopped: Option<Vec<String>>,
}

/// What can be done to an experiment.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema, IntoStaticStr)]
#[serde(rename_all = "snake_case")]
#[strum(serialize_all = "snake_case")]
pub enum ExperimentAction {
    /// Give its units the first group.
    Stop,
    /// Give its units one group.
    Ship,
    /// Give its units their own groups again.
    Resume,
}

/// What became of a batch of events. All that are accepted are stored.
#[derive(Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct EventReceipt {
    /// The number of new events.
    pub accepted: usize,
    /// The number of events whose id is known already.
    pub duplicates: usize,
    /// The rows that are not valid.
    pub rejected: Vec<RowProblem>,
    /// The valid rows that no running experiment has a goal for. They are not stored.
    pub ignored: Vec<RowProblem>,
}

/// What can be done with a batch of events, other than adding it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema, IntoStaticStr)]
#[serde(rename_all = "snake_case")]
#[strum(serialize_all = "snake_case")]
pub enum EventAction {
    /// Look the events up, and store nothing.
    Check,
    /// Store them over the events with the same name and id.
    Replace,
    /// Delete the events with the same name and id.
    Delete,
}

/// What an action found in a batch of events.
#[derive(Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct EventFindings {
    /// The number of events whose id was not stored.
    pub new: usize,
    /// The number of events whose id was stored.
    pub known: usize,
    /// For `check`: the number of events whose unit no experiment has seen yet.
    pub unmatched: Option<usize>,
    /// The rows that are not valid.
    pub rejected: Vec<RowProblem>,
    /// The valid rows that no running experiment has a goal for.
    pub ignored: Vec<RowProblem>,
}

/// Why a row of a batch is not stored.
#[derive(Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct RowProblem {
    /// Its position among the events, from 0.
    pub row: usize,
    /// What is wrong, and what to do.
    pub detail: String,
}

impl Experiment {
    /// Its state and its verdict in one line.
    pub fn line(&self) -> String {
        let verdict = self.verdict.as_ref().map(|it| format!("; {}", it.text));
        format!("{}{}", self.text, verdict.unwrap_or_default())
    }
}

impl EventAccount {
    /// Each field with its name.
    pub const fn fields(&self) -> [(&'static str, u64); 7] {
        [
            ("counted", self.counted),
            ("capped", self.capped),
            ("before_exposure", self.before_exposure),
            ("unmatched", self.unmatched),
            ("outside_window", self.outside_window),
            ("excluded", self.excluded),
            ("dropped", self.dropped),
        ]
    }
}

impl From<EventFindings> for EventReceipt {
    fn from(found: EventFindings) -> Self {
        Self {
            accepted: found.new,
            duplicates: found.known,
            rejected: found.rejected,
            ignored: found.ignored,
        }
    }
}

impl From<EventReceipt> for EventFindings {
    fn from(receipt: EventReceipt) -> Self {
        Self {
            new: receipt.accepted,
            known: receipt.duplicates,
            unmatched: None,
            rejected: receipt.rejected,
            ignored: receipt.ignored,
        }
    }
}
