//! How far each trigger is from a fail-back.

use ombre_api::findings::TriggerView;
use ombre_release::judge::Judgement;
use ombre_release::settings::Settings;
use ombre_release::triggers::Trigger;
use ombre_release::triggers::drift::AnswerKind;

use super::numbers::fraction;

/// Each trigger that is on, with its newest numbers.
pub fn triggers(judgement: &Judgement, settings: &Settings) -> Vec<TriggerView> {
    let ratio = |ratio: Option<f64>| ratio.map_or_else(|| "0%".to_owned(), fraction);
    let outage = settings.outage.as_ref().map(|outage| {
        let newest = judgement.outage_tick.and_then(|check| check.ratio);
        let (limit, ticks) = (fraction(outage.errors), outage.ticks);
        let text = format!(
            "{} in the last interval. Threshold: {limit} errors in {ticks} consecutive intervals",
            newest.map_or_else(
                || "no requests".to_owned(),
                |rate| format!("{} errors", fraction(rate))
            )
        );
        (Trigger::Outage, text, newest.map(|it| it / outage.errors))
    });
    let sustained = judgement
        .breach
        .zip(judgement.votes)
        .map(|(breach, votes)| {
            let (errors, slow) = (breach.errors, breach.slow);
            let were_slow = match (slow.hits, judgement.candidate.absent) {
                (0, 1..) => "unknown".to_owned(),
                _ => ratio(slow.ratio),
            };
            let text = format!(
                "{} errors, {were_slow} slow; {} of the last {} checks breached. Threshold: {} errors or {} slow in {} checks",
                ratio(errors.ratio),
                votes.errors.max(votes.slow),
                votes.of,
                fraction(errors.limit),
                fraction(slow.limit),
                votes.need
            );
            let levels = [errors, slow].map(|it| Some(it.ratio? / it.limit));
            (Trigger::Sustained, text, levels.into_iter().flatten().reduce(f64::max))
        });
    let drift = settings
        .drift
        .as_ref()
        .zip(judgement.drift)
        .map(|(settings, drift)| {
            let effect = match drift.answers {
                AnswerKind::Above(_) => "This holds the ramp".to_owned(),
                _ => format!("Threshold: {} above stable", fraction(settings.difference)),
            };
            let text = format!(
                "{} of responses are {} (stable: {}). {effect}",
                fraction(drift.candidate),
                drift.answers,
                fraction(drift.stable)
            );
            let fires = !matches!(drift.answers, AnswerKind::Above(_));
            let level = (drift.candidate - drift.stable).max(0.0) / settings.difference;
            (Trigger::Drift, text, fires.then_some(level))
        });
    let score = judgement.score.map(|score| {
        let text = format!(
            "{:.2}. Threshold: {} in 2 consecutive intervals",
            score.score, score.threshold
        );
        (Trigger::Score, text, Some(score.score / score.threshold))
    });
    let all = [outage, sustained, drift, score].into_iter().flatten();
    let views = all.map(|(trigger, text, level)| TriggerView {
        trigger: <&str>::from(trigger).into(),
        text,
        level,
    });
    views.collect()
}
