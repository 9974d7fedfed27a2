//! The releases that the history tells of.
//!
//! A release leaves a dozen entries. Each is reduced to a `Fact`, and a `Ledger` folds the facts of a service into one
//! record for each release. Nothing else is stored, so the releases of earlier versions have records too.

mod dismissal;
mod fact;
mod ledger;

use std::cmp::Reverse;
use std::collections::BTreeMap;

use ombre_access::ServicePatterns;
use ombre_api::releases::{ReleaseRecord, ReleaseResult};
use ombre_language::policy::Policy;
use ombre_release::duration::Moment;
use ombre_store::{HistoryEntry, HistoryQuery, Store, StoreError};

pub use dismissal::Dismissal;
use fact::Fact;
pub use fact::USUAL_REASON;
use ledger::Ledger;

const PAGE: u32 = 100;
/// The starts to read beyond those that are wanted, so that the oldest wanted release is complete.
const MARGIN: usize = 4;

/// Which releases are wanted.
pub struct Selection {
    pub service: Option<String>,
    pub visible: ServicePatterns,
    pub since: Moment,
    pub limit: usize,
}

/// The selected releases, the newest first.
pub fn list(store: &Store, selection: &Selection) -> Result<Vec<ReleaseRecord>, StoreError> {
    let ledgers = read(store, selection, None)?.into_values();
    let mut records = Vec::from_iter(ledgers.flat_map(Ledger::newest_first));
    records.retain(|it| it.started >= selection.since.unix_millis());
    records.sort_by_key(|it| Reverse(it.started));
    records.truncate(selection.limit);
    Ok(records)
}

/// Ends the releases whose rollout or service is no longer in the policy. No entry gives them a result.
pub fn end_removed(records: &mut [ReleaseRecord], policy: &Policy) {
    for record in records {
        let result = match record.result {
            ReleaseResult::Running => ReleaseResult::Superseded,
            ReleaseResult::OnCanary => ReleaseResult::Promoted,
            _ => continue,
        };
        if policy.planned_release_of(&record.service).is_none() {
            record.result = result;
        }
    }
}

/// The release that an entry starts or gives a new result.
pub fn changed_by(
    store: &Store,
    entry: &HistoryEntry,
) -> Result<Option<ReleaseRecord>, StoreError> {
    let Some(fact) = Fact::of(entry) else {
        return Ok(None);
    };
    let selection = Selection {
        service: Some(entry.service.clone()),
        visible: ServicePatterns::all(),
        since: Moment::default(),
        limit: 0,
    };
    // An entry that could not be stored yet has no number, and follows all others.
    let before = (entry.id > 0).then_some(entry.id);
    let mut ledger = read(store, &selection, before)?
        .remove(&entry.service)
        .unwrap_or_default();
    Ok(ledger.apply(fact).cloned())
}

fn read(
    store: &Store,
    selection: &Selection,
    before: Option<u64>,
) -> Result<BTreeMap<String, Ledger>, StoreError> {
    let mut query = HistoryQuery {
        kind: None,
        service: selection.service.clone(),
        before,
        limit: PAGE,
    };
    let mut facts = Vec::new();
    // A return home looks like a start too.
    let mut starts_left = selection.limit.saturating_mul(2).saturating_add(MARGIN);
    while starts_left > 0 {
        let page = store.history(&query)?;
        let visible = page
            .iter()
            .filter(|it| selection.visible.contain(&it.service));
        for fact in visible.filter_map(Fact::of) {
            if fact.at < selection.since {
                starts_left = starts_left.min(MARGIN);
            }
            starts_left = starts_left.saturating_sub(fact.is_start().into());
            facts.push(fact);
        }
        if page.len() < PAGE as usize {
            break;
        }
        query.before = page.last().map(|entry| entry.id);
    }

    let mut ledgers = BTreeMap::<_, Ledger>::new();
    for fact in facts.into_iter().rev() {
        ledgers.entry(fact.service.clone()).or_default().apply(fact);
    }
    Ok(ledgers)
}
