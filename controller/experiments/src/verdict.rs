//! The verdict of an experiment in words, with everything that qualifies it.

use ombre_analysis::{
    Doubt, Gap, Horizon, Judgement, Ledger, MAX_LOST_SHARE, MAX_SEVERAL_SHARE, Shortfall, Verdict,
    Withheld,
};
use ombre_api::experiments::{EventAccount, ExperimentVerdict, GoalResults, Lift, VerdictKind};
use ombre_api::timestamp::{short, span};
use ombre_release::duration::{Millis, Moment};

use super::identity::{SHARED_BROWSERS, switch_cause};
use super::sentences::name;
use super::study::{Stage, Study};

struct Writer<'a> {
    study: &'a Study<'a>,
    ledger: &'a Ledger,
    judgement: &'a Judgement,
    goals: &'a [GoalResults],
}

pub(super) fn of(
    study: &Study<'_>,
    ledger: &Ledger,
    judgement: &Judgement,
    goals: &[GoalResults],
) -> ExperimentVerdict {
    let writer = Writer {
        study,
        ledger,
        judgement,
        goals,
    };
    let mut verdict = writer.conclusion();
    writer.qualify(&mut verdict);
    if !verdict.caveats.is_empty() {
        verdict.text = format!("{}, but {}", verdict.text, verdict.caveats.join(", and "));
    }
    verdict
}

impl Writer<'_> {
    fn conclusion(&self) -> ExperimentVerdict {
        let (goal, stage) = (self.deciding_goal(), self.study.stage());
        match (
            self.judgement.analysis.verdict,
            stage,
            self.judgement.withheld,
        ) {
            (Verdict::NotTrustworthy(doubt), ..) => plain(
                VerdictKind::NotTrustworthy,
                format!(
                    "not trustworthy: {}; then restart it with another `salt`",
                    self.reason(doubt)
                ),
            ),
            (_, Stage::TooYoung(_), _) if self.is_over() => {
                self.open("it ended before its `min_duration`")
            }
            (_, Stage::TooYoung(due), _) => self.waiting("`min_duration` ends", due),
            (_, Stage::Planned(due), _) => self.waiting("the planned verdict is due", due),
            (.., Some(withheld)) => self.withheld(withheld),
            (Verdict::Winner { group }, ..) => self.winner(group),
            (Verdict::NoDifference, ..) => {
                let (effect, first) = (self.study.spec.evaluation.min_effect * 100.0, self.name(0));
                plain(
                    VerdictKind::NoDifference,
                    format!(
                        "no difference: in {goal}, no group is more than {effect:.1}% from {first}"
                    ),
                )
            }
            (Verdict::KeepRunning { more_units, .. }, ..)
                if self.pending(0) > 0 && (more_units.is_none() || self.is_over()) =>
            {
                self.open(&format!(
                    "the conversion window of {goal} is still open for {} units",
                    self.pending(0)
                ))
            }
            (_, Stage::Open(Horizon::Fixed), _) => {
                self.open(&format!("at the planned end, {goal} shows no clear result"))
            }
            _ if self.is_over() => {
                self.open(&format!("it ended before {goal} showed a clear result"))
            }
            (
                Verdict::KeepRunning {
                    more_units: None, ..
                },
                ..,
            ) => self.open(&format!(
                "too little data on {goal} to estimate the remaining time"
            )),
            (
                Verdict::KeepRunning {
                    more_units: Some(units),
                    more_ms,
                },
                ..,
            ) => {
                let time = more_ms
                    .map(|millis| format!(", or {} at the recent rate", span(Millis::new(millis))));
                ExperimentVerdict {
                    more_units: Some(units),
                    more_seconds: more_ms.map(|millis| millis.div_ceil(1000)),
                    ..self.open(&format!(
                        "{goal} needs roughly {} more units{}",
                        rough(units),
                        time.unwrap_or_default()
                    ))
                }
            }
        }
    }

    /// Adds the goals that got worse, a doubtful split, and the last change of what is compared.
    fn qualify(&self, verdict: &mut ExperimentVerdict) {
        // While the verdict waits, it does not tell how the first goal fares.
        let told = usize::from(matches!(self.study.stage(), Stage::Open(_)));
        for (goal, figures) in self.goals.iter().zip(&self.judgement.figures).skip(told) {
            for (group, _) in figures
                .iter()
                .enumerate()
                .filter(|(_, figures)| figures.is_worse)
            {
                let is_winner = verdict.winner.as_deref() == Some(self.name(group));
                let subject = if is_winner { "it" } else { self.name(group) };
                verdict.needs_review |= is_winner;
                verdict.caveats.push(format!(
                    "{subject} is worse in {}: {}",
                    goal.name,
                    effect(goal, self.study.position(group)).unwrap_or_default()
                ));
            }
        }
        self.doubt_events(verdict);
        self.doubt_guardrails(verdict);
        let shortfall = self
            .judgement
            .shortfall
            .filter(|_| verdict.winner.is_some());
        verdict
            .caveats
            .extend(shortfall.map(|shortfall| self.split(shortfall)));
        if let Some(change) = self
            .study
            .history
            .changes()
            .into_iter()
            .rfind(|change| change.is_material)
        {
            verdict.needs_review |= verdict.winner.is_some();
            verdict.caveats.push(format!(
                "{} at {} (earlier data count too; another `salt` starts over)",
                change.text,
                short(change.at)
            ));
        }
    }

    /// Names the goals whose unmatched events exceed the effect that matters, and so could hide one. Those of a winner's own
    /// goal have been weighed already.
    fn doubt_events(&self, verdict: &mut ExperimentVerdict) {
        let weighed = match verdict.kind {
            _ if self.study.coverage() != Some(1.0) => return,
            VerdictKind::Winner => 1,
            VerdictKind::NoDifference => 0,
            VerdictKind::KeepRunning | VerdictKind::NotTrustworthy => return,
        };
        for goal in self.goals.iter().skip(weighed) {
            let EventAccount {
                counted,
                capped,
                unmatched,
                ..
            } = goal.events.unwrap_or_default();
            if unmatched as f64 > (counted + capped) as f64 * self.study.spec.evaluation.min_effect
            {
                verdict.needs_review |= verdict.winner.is_some() && unmatched > counted + capped;
                verdict.caveats.push(format!(
                    "{unmatched} unmatched events could hide a difference in {}",
                    goal.name
                ));
            }
        }
    }

    /// Names the guardrails for which most of the units that decided on a winner are still in their conversion window.
    fn doubt_guardrails(&self, verdict: &mut ExperimentVerdict) {
        for (at, goal) in self.goals.iter().enumerate() {
            let compared: u64 = goal.groups.iter().map(|group| group.units).sum();
            if verdict.winner.is_some() && self.pending(at) > self.pending(0) + compared {
                verdict.needs_review = true;
                verdict.caveats.push(format!(
                    "the conversion window of {} is still open for most units",
                    goal.name
                ));
            }
        }
    }

    fn pending(&self, goal: usize) -> u64 {
        self.ledger.accounts().get(goal).map_or(0, |it| it.pending)
    }

    fn reason(&self, doubt: Doubt) -> String {
        let switched = self
            .ledger
            .census()
            .switched
            .max(self.ledger.logins().moved);
        let analysis = &self.judgement.analysis;
        let by_weights = analysis.saw_several.saturating_sub(switched);
        let is_many = analysis.saw_several as f64
            > analysis.units.iter().sum::<u64>() as f64 * MAX_SEVERAL_SHARE;
        if doubt != Doubt::SeveralGroups || is_many && by_weights > switched {
            return reason(doubt);
        }
        let cause = switch_cause(self.study, self.ledger);
        format!(
            "{switched} signed-in users did not keep their group, which hides the effect: {cause}"
        )
    }

    fn winner(&self, group: usize) -> ExperimentVerdict {
        let (goal, winner) = (self.deciding_goal(), self.name(group));
        let text = match self
            .goals
            .first()
            .and_then(|goal| effect(goal, self.study.position(group)))
        {
            Some(effect) => format!("{winner} wins: {goal} {effect} against {}", self.name(0)),
            None => format!("{winner} wins: every other group is worse in {goal}"),
        };
        ExperimentVerdict {
            winner: Some(winner.to_owned()),
            ..plain(VerdictKind::Winner, text)
        }
    }

    fn withheld(&self, Withheld { group, gap }: Withheld) -> ExperimentVerdict {
        let lead = format!(
            "the lead of {} in {}",
            self.name(group),
            self.deciding_goal()
        );
        let account = self.goals.first().and_then(|goal| goal.events);
        let events = account.map_or_else(
            || "requests".to_owned(),
            |account| format!("{} events", account.unmatched),
        );
        let unmatched = format!("{events} that match no exposed unit could explain {lead}");
        let shared = self
            .ledger
            .accounts()
            .first()
            .map_or(0, |it| it.on_shared_browsers);
        let fix = match account {
            Some(account) if shared * 2 > account.unmatched => {
                format!("{shared} {SHARED_BROWSERS}")
            }
            _ => "correct or delete them".to_owned(),
        };
        match gap {
            Gap::Units(shortfall) => self.open(&format!(
                "{}, which could explain {lead}",
                self.split(shortfall)
            )),
            Gap::FewEvents => self.open(&unmatched),
            Gap::ManyEvents => plain(
                VerdictKind::NotTrustworthy,
                format!("not trustworthy: {unmatched}; {fix}"),
            ),
        }
    }

    fn split(&self, Shortfall { group, share }: Shortfall) -> String {
        format!(
            "the split may be skewed: {} has {:.1}% fewer units than its weight implies",
            self.name(group),
            share * 100.0
        )
    }

    fn waiting(&self, what: &str, due: Moment) -> ExperimentVerdict {
        let left = due.since(self.study.now);
        ExperimentVerdict {
            more_seconds: Some(left.get().div_ceil(1000)),
            ..self.open(&format!("{what} at {}, in {}", short(due), span(left)))
        }
    }

    /// No conclusion, for this reason.
    fn open(&self, why: &str) -> ExperimentVerdict {
        let state = if self.is_over() {
            "undecided"
        } else {
            "keep running"
        };
        plain(VerdictKind::KeepRunning, format!("{state}: {why}"))
    }

    fn is_over(&self) -> bool {
        self.study.ended().is_some() || self.study.stage() == Stage::Open(Horizon::Fixed)
    }

    fn deciding_goal(&self) -> &str {
        self.goals.first().map_or("", |goal| &goal.name)
    }

    fn name(&self, group: usize) -> &str {
        name(self.study.spec, self.study.position(group))
    }
}

const fn plain(kind: VerdictKind, text: String) -> ExperimentVerdict {
    ExperimentVerdict {
        kind,
        winner: None,
        more_units: None,
        more_seconds: None,
        text,
        caveats: Vec::new(),
        needs_review: false,
    }
}

/// A significant lift, or the absolute difference where the control is too rare for one.
fn effect(goal: &GoalResults, group: usize) -> Option<String> {
    let result = goal.groups.get(group)?;
    let [estimate, low, high] = match result.lift.filter(|lift| lift.low * lift.high > 0.0) {
        Some(lift) => relative(lift),
        None => absolute(goal, result.difference?),
    };
    Some(format!("{estimate} ({low} to {high})"))
}

/// A lift and the ends of its interval.
pub fn relative(lift: Lift) -> [String; 3] {
    [lift.estimate, lift.low, lift.high].map(|share| format!("{:+.1}%", share * 100.0))
}

/// An absolute difference and the ends of its interval.
pub fn absolute(goal: &GoalResults, difference: Lift) -> [String; 3] {
    let (factor, digits, unit) = if goal.value == "conversion" {
        (100.0, 1, "points")
    } else {
        (1.0, 3, "per unit")
    };
    let [estimate, low, high] = [difference.estimate, difference.low, difference.high]
        .map(|value| format!("{:+.digits$}", value * factor));
    [format!("{estimate} {unit}"), low, high]
}

/// Rounded up to two digits, and to at least a hundred.
fn rough(units: u64) -> u64 {
    let step = 10_u64.pow(units.max(100).ilog10() - 1);
    units.max(100).div_ceil(step).saturating_mul(step)
}

fn reason(doubt: Doubt) -> String {
    match doubt {
        Doubt::SampleRatio => "the split does not match the weights (sample ratio mismatch). Look for ids that depend on the group, such as a login or a cookie that one group resets".to_owned(),
        Doubt::Losses => format!("more than {}% of the exposures and goals were lost. Keep the controller reachable", MAX_LOST_SHARE * 100.0),
        Doubt::SeveralGroups => format!("more than {}% of the units saw several groups. Stop changing the weights", MAX_SEVERAL_SHARE * 100.0),
    }
}
