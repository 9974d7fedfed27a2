//! Which services the filter counts. It monitors all that have `degrade`, and follows every request of those that are
//! judged. Where statistics are the evidence, only the filter can tell that Envoy does not route to the candidate.

use std::hash::{DefaultHasher, Hash, Hasher};
use std::sync::Arc;
use std::time::Duration;

use ombre_plan::json::JsonRules;
use ombre_plan::monitoring::MonitoredService;
use ombre_plan::outcomes::{
    Comparison, CountedService, CountedVersion, CountingOptions, build_tag,
};
use ombre_plan::plan::PlanBuilder;
use ombre_release::builds::Slots;
use ombre_release::settings::EvidenceSource;

use crate::policy::degrade::Degrade;
use crate::policy::rollout::Rollout;
use crate::policy::{Service, SlotTables};

/// The longest time between two reports, in milliseconds.
const RAREST: u64 = 500;

/// Lets filters count this service. Call it before the service is added.
pub(super) fn add(plan: &mut PlanBuilder, service: &Service, stored: &SlotTables) {
    if let Some(degrade) = &service.degrade {
        let errors = degrade.counting.errors.as_deref();
        plan.monitor(MonitoredService::new(
            counted(service, degrade),
            errors.map_or(&[], Vec::as_slice),
        ));
    }
    let Some(degrade) = judged(service) else {
        return;
    };
    let settings = &degrade.settings;
    plan.count(counted(service, degrade), period(degrade));
    let expected = service.rollout.iter().flat_map(|it| &it.expected);
    plan.expect_changes(&Vec::from_iter(
        expected.filter(|it| it.is_of_responses()).cloned(),
    ));
    if let Some(rules) = json_rules(service, stored).filter(|_| degrade.terms.compares_json) {
        plan.compare_json(rules);
    }
    if settings.evidence.source == EvidenceSource::Filter {
        if service.rollout.is_some() {
            plan.remark(degrade.remarks);
        }
        if let Some(comparison) = comparison(service, degrade, stored) {
            plan.compare(comparison);
        }
    }
    plan.count_details(CountingOptions {
        protection: service
            .rollout
            .as_ref()
            .and(service.protection())
            .map(Arc::new),
        ..degrade.counting.clone()
    });
}

/// Lets filters probe the slots that the controller waits for, and route the requests of a smoke test.
pub(super) fn add_checks(plan: &mut PlanBuilder, service: &Service, stored: &SlotTables) {
    let Some(slots) = stored
        .builds
        .get(&service.name)
        .filter(|it| it.is_checked())
    else {
        return;
    };
    plan.report_every(Duration::from_millis(RAREST));
    if let Some((probing, options)) = slots.probe() {
        let probed = match probing.includes_stable {
            true => vec![&slots.stable, &slots.spare],
            false => vec![slots.deployed()],
        };
        for slot in probed {
            let call = (probing.request.clone(), options);
            let other = if *slot == slots.stable {
                &slots.spare
            } else {
                &slots.stable
            };
            plan.probe(
                &service.name,
                [&slot.cluster, &other.cluster],
                probing.id(slot),
                call,
                slots.build_evidence(),
            );
        }
    }
    let table = slots.job_table();
    if let Some((token, rollout)) = table.smoke_token().zip(service.slot_rollout.as_ref()) {
        let cluster = &slots.spare.cluster;
        plan.route_smoke_test(token.route(&service.name, rollout.candidate, cluster));
        plan.report_monitoring();
    }
}

/// Lets filters that lack this service report as often as it needs: an Envoy that is silent holds its ramp and its
/// probes, and one that does not report monitoring looks too old for that and for smoke tests.
pub(super) fn add_period(plan: &mut PlanBuilder, service: &Service, stored: &SlotTables) {
    let slots = stored.builds.get(&service.name);
    if slots.is_some_and(Slots::is_checked) {
        plan.report_every(Duration::from_millis(RAREST));
    }
    if service.degrade.is_some() || slots.is_some_and(|it| it.job_table().smoke_token().is_some()) {
        plan.report_monitoring();
    }
    if let Some(degrade) = judged(service) {
        plan.report_every(period(degrade));
    }
}

/// `None` unless two builds are being compared, or an undo is on trial.
fn comparison(service: &Service, degrade: &Degrade, stored: &SlotTables) -> Option<Comparison> {
    let slots = stored.builds.get(&service.name);
    let is_compared =
        compared_rollout(service).is_some() || slots.is_some_and(Slots::has_just_undone);
    let candidate = service.rollout.as_ref().or(service.slot_rollout.as_ref());
    is_compared.then(|| Comparison {
        closes: candidate
            .map(|it| it.candidate)
            .filter(|_| !degrade.terms.keeps_streams),
        stable: degrade.fallback.unwrap_or(service.default),
        reconnects: Vec::new(),
    })
}

/// `None` unless two builds are being compared.
fn json_rules(service: &Service, stored: &SlotTables) -> Option<JsonRules> {
    let rollout = compared_rollout(service)?;
    let mut rules = service.json_seeds(stored);
    let secret = rules.secret.take();
    let mut attempt = DefaultHasher::new();
    (
        service.rollout_salt(),
        rollout.serial,
        rollout.expected.len(),
    )
        .hash(&mut attempt);
    rules.attempt = attempt.finish() as u32;
    // All filters recognize a name by its hash without the secret.
    rules.declared = Vec::from_iter(rollout.expected.iter().filter_map(|it| it.key(&rules)));
    rules.secret = secret;
    Some(rules)
}

fn compared_rollout(service: &Service) -> Option<&Rollout> {
    let rollout = service.rollout.as_ref();
    rollout.filter(|it| !it.is_return && it.is_guarded())
}

fn counted(service: &Service, degrade: &Degrade) -> CountedService {
    let versions = service.versions.iter().map(|version| CountedVersion {
        name: version.name.clone(),
        build: build_tag(version.build_id.as_deref()),
        cluster: version.cluster.clone(),
    });
    CountedService {
        name: service.name.clone(),
        limit: degrade.settings.limits.latency.get().saturating_mul(1000),
        versions: versions.collect(),
    }
}

/// Between releases a sample is enough, unless the stable build is new.
fn judged(service: &Service) -> Option<&Degrade> {
    if service.rollout.is_none() && !service.is_monitored {
        return None;
    }
    service.degrade.as_ref()
}

/// With two reports in a tick, no tick goes without one.
fn period(degrade: &Degrade) -> Duration {
    Duration::from_millis((degrade.settings.evidence.interval.get() / 2).min(RAREST))
}
