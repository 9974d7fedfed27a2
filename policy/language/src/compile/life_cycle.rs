//! Compiles a service's members, its migration, and the end of its API versions.

use jiff::Timestamp;
use jiff::fmt::rfc2822::DateTimePrinter;
use ombre_plan::hash::{Purpose, Seed};
use ombre_plan::life_cycle::{self, LifeCycle, Member, Migration};
use ombre_plan::plan::PlanBuilder;
use ombre_release::duration::Moment;

use crate::policy::Service;
use crate::policy::life_cycle::Deprecation;

/// Call it before the service is added. A member that the plan lacks has no `number`, and its stable slot serves it.
pub(super) fn add(plan: &mut PlanBuilder, service: &Service, number: impl Fn(&str) -> Option<u32>) {
    let written = &service.life_cycle;
    let members = (0..).zip(&service.versions).filter_map(|(version, it)| {
        let member = it.member.as_ref()?;
        Some(Member::new(version, number(&member.name)?))
    });
    let migration = written.migration.and_then(|migration| {
        let salt = format!(
            "{} to {}",
            service.name,
            service.version(migration.to)?.name
        );
        let seed = Seed::new(Purpose::Rollout, &salt);
        Some(Migration::new(migration.to, migration.weight, seed))
    });
    let compiled = LifeCycle {
        members: members.collect(),
        migration,
        deprecated: written.deprecated.iter().map(deprecation).collect(),
        retired: written.retired.clone(),
        rewrites_version: written.rewrites_version,
    };
    if compiled != LifeCycle::default() {
        plan.life_cycle(compiled);
    }
}

/// RFC 9745 and RFC 8594.
fn deprecation(written: &Deprecation) -> life_cycle::Deprecation {
    let since = format!("@{}", written.since.unix_millis() / 1000);
    let sunset = written.sunset.and_then(http_date);
    let link = written.link.as_ref();
    let link = link.map(|url| format!(r#"<{url}>; rel="deprecation""#));
    let headers = [
        ("deprecation", Some(since)),
        ("sunset", sunset),
        ("link", link),
    ];
    let headers = headers
        .into_iter()
        .filter_map(|(name, value)| Some((name, value?)));
    life_cycle::Deprecation::new(written.number, headers.collect())
}

fn http_date(moment: Moment) -> Option<String> {
    let at = Timestamp::from_millisecond(moment.unix_millis().try_into().ok()?).ok()?;
    DateTimePrinter::new().timestamp_to_rfc9110_string(&at).ok()
}
