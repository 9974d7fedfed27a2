//! Sorts the rows of a tick into the scopes that they belong to.

use std::collections::{BTreeMap, BTreeSet};

use ombre_plan::outcomes::{Endpoint, Remark, SAMPLED_USERS, SampleLabel};

use super::parameters::Parameters;
use crate::finding::Scope;
use crate::samples::{Ending, Row};
use crate::tick::{Side, Sides, TickRows};

pub(super) type Scoped<'r> = BTreeMap<Scope, Sides<Vec<&'r Row>>>;

/// The compared requests, by route, Envoy and zone.
pub(super) fn of_requests<'r>(
    tick: &TickRows<'r>,
    is_compared: impl Fn(Side, &Row) -> bool,
) -> Scoped<'r> {
    let mut scoped = Scoped::new();
    for side in Side::BOTH {
        let mut add = |scope, row| scoped.entry(scope).or_default()[side].push(row);
        for row in tick.rows[side] {
            if row.decided && row.minted {
                add(Scope::FirstVisits, row);
            }
            if is_compared(side, row) {
                add(Scope::All, row);
                add(Scope::Route(row.route.clone()), row);
            }
        }
        for envoy in tick.details.iter().flat_map(|details| &details.envoys) {
            for row in Sides::from(&envoy.outcomes)[side]
                .iter()
                .filter(|row| is_compared(side, row))
            {
                add(Scope::Envoy(envoy.node.clone()), row);
                add(Scope::Zone(envoy.zone.clone()), row);
            }
        }
    }
    // The routes without a name are a different mix in each report.
    scoped.remove(&Scope::Route(String::new()));
    scoped.remove(&Scope::Zone(String::new()));
    scoped
}

/// The sampled users, by route, section and endpoint. An endpoint that `is_new` has no users on the stable version.
pub(super) fn of_sample<'r>(
    sample: Sides<&'r [Row]>,
    parameters: &Parameters,
    is_new: impl Fn(Endpoint<'_>) -> bool,
) -> Scoped<'r> {
    let mut scoped = Scoped::new();
    for (label, mut rows) in by_label(sample) {
        let mut add = |scope, rows: &Sides<Vec<&'r Row>>| {
            let all = scoped.entry(scope).or_default();
            all.candidate.extend(&rows.candidate);
            all.stable.extend(&rows.stable);
        };
        if let Some(SampleLabel {
            endpoint, route, ..
        }) = SampleLabel::parse(label)
        {
            if endpoint.is_write() {
                // Only a declared refusal has this remark here. As a success, it would look like a form that is shown again.
                rows.candidate.retain(|row| !is_inert(row));
            }
            add(Scope::Route(endpoint.name().to_owned()), &rows);
            if let Some(pattern) = parameters.pattern(endpoint) {
                add(Scope::Route(pattern), &rows);
            }
            if is_new(endpoint) {
                // Nothing shows which statuses are usual there.
                rows.candidate.retain(|row| {
                    row.count(|it| it.is_client_error() || it == Ending::Redirect) == 0
                });
            }
            if !endpoint.is_hashed_file() {
                endpoint
                    .sections()
                    .chain([route.to_owned()])
                    .for_each(|name| add(Scope::Route(name), &rows));
            }
        }
        // Probes keep no cookies, so they would pass for a crowd.
        for side in Side::BOTH {
            rows[side].retain(|row| !is_inert(row));
        }
        add(Scope::All, &rows);
    }
    scoped
}

/// Each version has its own sample. Cutting both at one fingerprint gives every user the same chance.
pub(crate) fn by_label(sample: Sides<&[Row]>) -> BTreeMap<&str, Sides<Vec<&Row>>> {
    let mut labels = BTreeMap::<_, Sides<Vec<_>>>::new();
    for side in Side::BOTH {
        for row in sample[side] {
            if row.unit.is_none() {
                // An earlier release has forwarded the report, and kept only the users that stand out.
                return BTreeMap::new();
            }
            labels.entry(Remark::split(&row.route).0).or_default()[side].push(row);
        }
    }
    for Sides { candidate, stable } in labels.values_mut() {
        let users = BTreeSet::from_iter(candidate.iter().chain(&*stable).map(|row| row.unit));
        if let Some(cut) = users.into_iter().nth(SAMPLED_USERS) {
            candidate.retain(|row| row.unit < cut);
            stable.retain(|row| row.unit < cut);
        }
    }
    labels
}

fn is_inert(row: &Row) -> bool {
    Remark::split(&row.route).1.is_some_and(Remark::is_inert)
}
