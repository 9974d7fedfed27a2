use strum::VariantArray;
#[cfg(target_arch = "wasm32")]
use wasm_bindgen_test::wasm_bindgen_test as test;

use super::Standing::{Different, Doubtful, Held, Sound, Unreached};
use super::*;
use crate::samples::Gap;

const QUIET: Facts = Facts {
    assessment: Assessment::Idle,
    stranded: None,
    is_hopeless: false,
    is_rollback_withheld: false,
    question: None,
    progress: Progress::Unproven,
};
const FIRED: Assessment = Assessment::Fired(Trigger::Sustained);
const SHARED: Assessment = Assessment::SharedFault(Trigger::Outage);

fn with(edit: fn(&mut Facts)) -> Facts {
    let mut facts = QUIET;
    edit(&mut facts);
    facts
}

fn ramp(standing: Standing, edit: fn(&mut Ramp)) -> Facts {
    let mut ramp = Ramp {
        standing,
        next: Some(COMPARABLE),
        ..Ramp::default()
    };
    edit(&mut ramp);
    Facts {
        progress: Progress::Scheduled(ramp),
        ..QUIET
    }
}

/// Each example also meets the condition of a weaker rule, where there is one.
fn example(rule: Rule) -> Facts {
    match rule {
        Rule::CandidateOut => {
            with(|it| (it.stranded, it.assessment) = (Some(Side::Candidate), SHARED))
        }
        Rule::StableOut => with(|it| (it.stranded, it.assessment) = (Some(Side::Stable), FIRED)),
        Rule::Hopeless => with(|it| it.is_hopeless = true),
        Rule::NoEvidence => with(|it| it.assessment = Assessment::Unknown(Gap::Missing)),
        Rule::Fault => {
            with(|it| (it.assessment, it.question) = (FIRED, Some(Question::AboutFault)))
        }
        Rule::Takeover => {
            with(|it| (it.assessment, it.question) = (SHARED, Some(Question::ForTakeover)))
        }
        Rule::UncomparedFault => Facts {
            is_rollback_withheld: true,
            ..example(Rule::Fault)
        },
        Rule::SteppingBack => {
            with(|it| (it.assessment, it.question) = (FIRED, Some(Question::BeingAsked)))
        }
        Rule::Starved => {
            with(|it| (it.assessment, it.question) = (FIRED, Some(Question::AboutPods)))
        }
        Rule::SharedFault => Facts {
            assessment: SHARED,
            ..example(Rule::Deadline)
        },
        Rule::Unanswered => Facts {
            question: Some(Question::Unanswered),
            ..example(Rule::Schedule)
        },
        Rule::Unreadable => with(|it| it.progress = Progress::Unreadable),
        Rule::Proven => with(|it| it.progress = Progress::Proven),
        Rule::NoFault => QUIET,
        Rule::FixComplete => ramp(Different, |it| {
            (it.stable_fault, it.is_overdue) = (Some(Extent::Partial), true)
        }),
        Rule::Fix => ramp(Sound, |it| {
            (it.stable_fault, it.has_served) = (Some(Extent::Outage), true)
        }),
        Rule::FewAffected => ramp(Sound, |it| (it.may_harm_few, it.is_due) = (true, true)),
        Rule::Schedule => ramp(Sound, |it| it.is_due = true),
        Rule::Early => ramp(Sound, |it| {
            (it.stable_fault, it.has_served) = (Some(Extent::Partial), true)
        }),
        Rule::Hotfix => ramp(Different, |it| (it.is_urgent, it.is_overdue) = (true, true)),
        Rule::Slowdown => ramp(Different, |it| it.stays_slow = true),
        Rule::NoCallers => ramp(Unreached, |it| it.expects_callers = true),
        Rule::NoTraffic => ramp(Unreached, |it| {
            (it.awaits_traffic, it.is_overdue) = (true, true)
        }),
        Rule::Deadline => ramp(Doubtful, |it| (it.is_overdue, it.is_due) = (true, true)),
        Rule::MoreUsers => ramp(Doubtful, |it| it.is_due = true),
        Rule::Doubt => ramp(Held, |it| (it.is_overdue, it.is_needed) = (true, true)),
        Rule::HomeFailing => with(|it| it.progress = Progress::HomeHeld),
        Rule::HomeRecovery => Facts {
            question: Some(Question::AboutRecovery),
            ..example(Rule::HomeFailing)
        },
    }
}

#[test]
fn every_rule_applies_to_its_example() {
    for rule in Rule::VARIANTS {
        assert_eq!(decide(&example(*rule)), *rule);
    }
}

#[test]
fn manual_has_the_table_of_rules() {
    let row = |it: &Rule| {
        format!(
            "| `{}` | {} | {} |\n",
            it.name(),
            it.condition(),
            it.action()
        )
    };
    let table = format!(
        "| --- |\n{}\n",
        String::from_iter(Rule::VARIANTS.iter().map(row))
    );
    let manual = include_str!("../../../../../docs/reference/analysis.md");
    assert!(
        manual.contains(&table),
        "docs/reference/analysis.md lacks:\n{table}"
    );
}
