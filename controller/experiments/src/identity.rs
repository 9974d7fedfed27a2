//! Explains results in which ids and people do not match: one id for many people, or several groups for one person.

use ombre_analysis::Ledger;
use ombre_language::experiments::ExperimentSpec;
use ombre_store::{ExperimentStore, StoreError};

use super::study::Study;

/// What applications send for a user who is not signed in.
const PLACEHOLDERS: &str = "anonymous Anonymous anonymousUser AnonymousUser anon guest unknown undefined null NULL None none nil - -1 00000000-0000-0000-0000-000000000000";
/// No person signs in on this many browsers.
const MAX_BROWSERS: usize = 50;
/// The requests from which one of 32 buckets cannot get a third by chance.
const MIN_REQUESTS: f64 = 100.0;
/// Fewer units may all be first visits of the last minutes.
const MIN_UNITS: u64 = 100;

pub(super) const SHARED_BROWSERS: &str = "are from users who share a browser, which links to none of them; send the visitor ID as their `unit`";

/// Why signed-in users got several groups, and the remedy.
pub(super) fn switch_cause(study: &Study<'_>, ledger: &Ledger) -> &'static str {
    if study.spec.reassigns_at_login() {
        "a login assigns the group again, so set `on_login: keep_group`"
    } else if ledger.logins().moved * 2 > ledger.census().switched {
        "OpenFeature evaluations or requests without the cookie are assigned by the user ID, so pass the visitor ID as `targetingKey`, or forward the cookie"
    } else {
        "each of a user's browsers has its own group; to compare only signed-in users, make the user ID the only `unit`"
    }
}

/// A warning if over three quarters of the `units` are `one_time` cookies. Bounces are rarely that many.
pub(super) fn cookieless(spec: &ExperimentSpec, one_time: &[u64], units: &[u64]) -> Option<String> {
    let [one_time, units] = [one_time, units].map(|it| it.iter().sum::<u64>());
    (units >= MIN_UNITS && one_time > units / 4 * 3).then(|| {
        format!(
            "most units of experiment {} never came back, so its clients probably keep no cookies, and each request draws a new group: put a source that identifies them at the start of `unit`, such as `{{ claim: sub }}` or a header",
            spec.name
        )
    })
}

/// A note if one id seems to stand for many people.
pub(super) fn shared_id(
    store: &ExperimentStore,
    study: &Study<'_>,
    ledger: &Ledger,
) -> Result<Option<String>, StoreError> {
    let browsers = ledger.logins().most_browsers;
    let groups = study.run.strata.iter().flat_map(|it| &it.health);
    let buckets: Vec<_> = groups.flat_map(|it| it.recent.requests()).collect();
    let busiest = buckets.iter().copied().fold(0.0, f64::max);
    let share = busiest / buckets.iter().sum::<f64>();
    let evidence = if let Some(id) = placeholder(store, study)? {
        format!("requests carry the ID `{id}`")
    } else if browsers > MAX_BROWSERS {
        format!("one user ID came from {browsers} browsers")
    } else if busiest >= MIN_REQUESTS && share > 1.0 / 3.0 {
        format!(
            "one ID sent about {:.0}% of the recent requests",
            share * 100.0
        )
    } else {
        return Ok(None);
    };
    Ok(Some(format!(
        "{evidence}: if it is a placeholder for signed-out visitors, they all count as one unit; send no user ID for them, and start over with another `salt`"
    )))
}

fn placeholder(
    store: &ExperimentStore,
    study: &Study<'_>,
) -> Result<Option<&'static str>, StoreError> {
    let Some(measured) = &study.spec.measured else {
        return Ok(None);
    };
    let mut ids = PLACEHOLDERS.split(' ');
    let hash = |id: &str| measured.key.hash(id.as_bytes());
    let seen = store.seen(measured.stratum.run, ids.clone().map(hash))?;
    Ok(ids.find(|id| seen.contains(&hash(id))))
}
