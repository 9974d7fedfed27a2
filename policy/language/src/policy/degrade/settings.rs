//! Fills in the defaults of the `degrade` block, and checks every number.

use ombre_release::duration::Millis;
use ombre_release::finding::Check;
use ombre_release::settings::{
    Drain, Drift, Evidence, FailBackSteps, Guards, Outage, RatioLimits, Relative, Score, ScorePart,
    Settings, Sustained, SyncLog, Verify,
};

use ombre_plan::share::Share;

use crate::policy::check_url;
use crate::raw::{
    Disabled, Percent, RawDegrade, RawDrain, RawDrift, RawEvidence, RawFailBack, RawGuards,
    RawOutage, RawRelative, RawScore, RawScorePart, RawSustained, RawSyncLog, RawVerify,
};
use crate::report::Field;

/// Fills in the defaults and checks every number.
pub(super) fn settings(at: &Field<'_>, raw: &RawDegrade) -> Settings {
    let evidence = evidence(&at.key("evidence"), raw.evidence.unwrap_or_default());
    let sustained_raw = raw.sustained.unwrap_or_default();
    let (sustained, limits) = sustained(&at.key("sustained"), sustained_raw, &evidence);
    Settings {
        score: score(&at.key("score"), raw.score.unwrap_or_default()),
        sustained,
        outage: outage(&at.key("outage"), raw.outage.unwrap_or_default()),
        drift: drift(&at.key("drift"), raw.drift.unwrap_or_default()),
        limits,
        guards: guards(&at.key("guards"), raw.guards.unwrap_or_default()),
        evidence,
        fail_back: fail_back(&at.key("fail_back"), raw.fail_back.as_ref()),
        verify: verify(&at.key("verify"), raw.verify.unwrap_or_default()),
        drain: drain(&at.key("drain"), raw.drain.unwrap_or_default()),
        sync_log: raw.sync_log.as_ref().map(|log| sync_log(at, log)),
        disabled: disabled(&at.key("disable"), &raw.disable),
    }
}

fn disabled(at: &Field<'_>, entries: &[Disabled]) -> Vec<Check> {
    for (at, entry) in at.items(entries) {
        let Disabled::Check(check) = entry else {
            continue;
        };
        let name: &str = check.into();
        match check {
            _ if check.is_optional() => {}
            Check::Guardrail => at.error("remove a guardrail from `guardrails` instead"),
            Check::Misrouted => at.error("`misrouted` cannot be turned off; fix Envoy's routes"),
            _ => at.error(format!(
                "write `{name}: {{ enabled: false }}` in `degrade` instead"
            )),
        }
    }
    entries.iter().filter_map(Disabled::check).collect()
}

fn score(at: &Field<'_>, raw: RawScore) -> Option<Score> {
    let fill = Score::default();
    let p95 = raw.p95.map(|part| RawScorePart {
        full: part.full.map(|full| full.get() as f64),
        weight: part.weight,
    });
    let score = Score {
        threshold: at.fraction("threshold", raw.threshold, fill.threshold),
        qps: part(&at.key("qps"), raw.qps, fill.qps),
        p95: part(&at.key("p95"), p95, fill.p95),
        errors: part(&at.key("errors"), raw.errors, fill.errors),
        ticks: at.count("ticks", raw.ticks, fill.ticks),
    };
    let sum = score.qps.weight + score.p95.weight + score.errors.weight;
    if (sum - 1.0).abs() > 1e-9 {
        at.error(format!("the weights sum to {sum}, not to 1"));
    }
    raw.enabled.unwrap_or(true).then_some(score)
}

fn part(at: &Field<'_>, raw: Option<RawScorePart<f64>>, fill: ScorePart) -> ScorePart {
    let raw = raw.unwrap_or_default();
    let full = raw.full.unwrap_or(fill.full);
    if !(full.is_finite() && full > 0.0) {
        at.key("full").error(format!("`{full}` is not above 0"));
    }
    let weight = raw.weight.unwrap_or(fill.weight);
    if !(0.0..=1.0).contains(&weight) {
        let at = at.key("weight");
        at.error(format!("{weight} is not between 0 and 1"));
    }
    ScorePart { full, weight }
}

fn sustained(
    at: &Field<'_>,
    raw: RawSustained,
    evidence: &Evidence,
) -> (Option<Sustained>, RatioLimits) {
    let fill = RatioLimits::default();
    let lasting = at.span("for", raw.lasting, Millis::from_secs(30));
    let judge = evidence.judge;
    if lasting < judge {
        let at = at.key("for");
        at.error(format!(
            "{lasting} is shorter than one judgement, `evidence.judge` is {judge}"
        ));
    }
    let limits = RatioLimits {
        latency: at.span("latency", raw.latency, fill.latency),
        slow: at.fraction("slow", raw.slow, fill.slow),
        errors: at.fraction("errors", raw.errors, fill.errors),
    };
    let on = raw.enabled.unwrap_or(true);
    (on.then(|| Sustained::over(lasting, judge)), limits)
}

fn outage(at: &Field<'_>, raw: RawOutage) -> Option<Outage> {
    let fill = Outage::default();
    let outage = Outage {
        errors: at.fraction("errors", raw.errors, fill.errors),
        requests: at.count("requests", raw.requests, fill.requests),
        window_requests: at.count("window_requests", raw.window_requests, fill.window_requests),
        all_failed: at.count("all_failed", raw.all_failed, fill.all_failed),
        ticks: at.count("ticks", raw.ticks, fill.ticks),
    };
    raw.enabled.unwrap_or(true).then_some(outage)
}

fn drift(at: &Field<'_>, raw: RawDrift) -> Option<Drift> {
    let fill = Drift::default();
    let drift = Drift {
        difference: at.fraction("difference", raw.difference, fill.difference),
        ticks: at.count("ticks", raw.ticks, fill.ticks),
    };
    raw.enabled.unwrap_or(true).then_some(drift)
}

fn guards(at: &Field<'_>, raw: RawGuards) -> Guards {
    let fill = Guards::default();
    let guards = Guards {
        min_requests: raw.min_requests.unwrap_or(fill.min_requests),
        relative: relative(&at.key("relative"), raw.relative.unwrap_or_default()),
        idle_stable: raw.idle_stable.unwrap_or(fill.idle_stable),
        cooldown: at.span("cooldown", raw.cooldown, fill.cooldown),
        max_cooldown: at.span("max_cooldown", raw.max_cooldown, fill.max_cooldown),
        trips_per_day: at.count("trips_per_day", raw.trips_per_day, fill.trips_per_day),
        max_concurrent: at.share("max_concurrent", raw.max_concurrent, fill.max_concurrent),
        ask_after: at.span("ask_after", raw.ask_after, fill.ask_after),
        warmup: match raw.warmup {
            Some(Millis::ZERO) => Millis::ZERO,
            warmup => at.span("warmup", warmup, fill.warmup),
        },
    };
    let (first, longest) = (guards.cooldown, guards.max_cooldown);
    if longest < first {
        let at = at.key("max_cooldown");
        at.error(format!(
            "{longest} is shorter than `guards.cooldown`, {first}"
        ));
    }
    guards
}

fn relative(at: &Field<'_>, raw: RawRelative) -> Relative {
    let fill = Relative::default();
    let times = raw.times.unwrap_or(fill.times);
    if !(1.0..=1000.0).contains(&times) {
        let at = at.key("times");
        at.error(format!("{times} is not between 1 and 1000"));
    }
    Relative {
        times,
        errors: at.fraction("errors", raw.errors, fill.errors),
        slow: at.fraction("slow", raw.slow, fill.slow),
    }
}

fn evidence(at: &Field<'_>, raw: RawEvidence) -> Evidence {
    let fill = Evidence::default();
    let found = Evidence {
        interval: at.span("interval", raw.interval, fill.interval),
        judge: at.span("judge", raw.judge, fill.judge),
        window: at.span("window", raw.window, fill.window),
        longest: at.span("longest", raw.longest, fill.longest),
        enough: at.count("enough", raw.enough, fill.enough),
        short: at.span("short", raw.short, fill.short),
        stale: at.span("stale", raw.stale, fill.stale),
        coverage: at.share("coverage", raw.coverage, fill.coverage),
        source: raw.source.unwrap_or(fill.source),
    };
    let ordered = [
        ("judge", found.judge, "interval", found.interval),
        ("short", found.short, "interval", found.interval),
        ("window", found.window, "short", found.short),
        ("longest", found.longest, "window", found.window),
        ("stale", found.stale, "interval", found.interval),
    ];
    for (name, span, least_name, least) in ordered {
        if span < least {
            let at = at.key(name);
            at.error(format!(
                "{span} is shorter than `evidence.{least_name}`, {least}"
            ));
        }
    }
    found
}

fn fail_back(at: &Field<'_>, raw: Option<&RawFailBack>) -> FailBackSteps {
    let fill = FailBackSteps::default();
    let Some(raw) = raw else {
        return fill;
    };
    FailBackSteps {
        steps: match &raw.steps {
            Some(steps) => falling_steps(&at.key("steps"), steps),
            None => fill.steps,
        },
        every: at.span("every", raw.every, fill.every),
    }
}

fn falling_steps(at: &Field<'_>, raw: &[Percent]) -> Vec<Share> {
    let steps = at.items(raw);
    let steps = steps.filter_map(|(at, step)| at.take(Share::percent(step.0)));
    let steps: Vec<Share> = steps.collect();
    let falls = steps.is_sorted_by(|one, next| one > next);
    if !falls || steps.contains(&Share::ZERO) || steps.contains(&Share::FULL) {
        at.error("must descend between 100 and 0 without either, for instance `[50, 25]`");
    }
    steps
}

fn verify(at: &Field<'_>, raw: RawVerify) -> Verify {
    let fill = Verify::default();
    Verify {
        hold: at.span("hold", raw.hold, fill.hold),
        requests: at.count("requests", raw.requests, fill.requests),
    }
}

fn drain(at: &Field<'_>, raw: RawDrain) -> Drain {
    let timeout = at.span("timeout", raw.timeout, Drain::default().timeout);
    let Some(settle) = raw.settle else {
        return Drain::within(timeout);
    };
    if settle >= timeout {
        let at = at.key("settle");
        at.error(format!(
            "{settle} is not shorter than `drain.timeout`, {timeout}"
        ));
    }
    Drain { timeout, settle }
}

fn sync_log(at: &Field<'_>, raw: &RawSyncLog) -> SyncLog {
    let mut urls = raw.urls();
    let first @ (_, apply_url) = urls.next().unwrap_or(("apply_url", ""));
    for (key, url) in urls.chain([first]) {
        check_url(&at.key("sync_log").key(key), url);
    }
    SyncLog {
        apply_url: apply_url.to_owned(),
    }
}
