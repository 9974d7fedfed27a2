//! Answers the controller's questions about the contract of a release.

use std::collections::BTreeSet;

use ombre_plan::outcomes::Content;

use super::Member;
use crate::checks::FEWEST_USERS;
use crate::evidence::ContractChange;
use crate::finding::{Count, Finding};
use crate::table::{Coverage, EndpointTable};
use crate::tick::{Side, Sides};

impl Member {
    /// What a finding about the contract has found, the strongest evidence first.
    #[must_use]
    pub fn contract_changes(&self, finding: &Finding) -> Vec<ContractChange> {
        self.observed().contract.changes(finding)
    }

    /// The users whose streams filters are to close, so that they reconnect to the candidate.
    #[must_use]
    pub fn reconnects(&self) -> Vec<u32> {
        let users = || self.observed().contract.reconnects();
        self.release.has_users().then(users).unwrap_or_default()
    }

    /// The users who have carried much of its traffic, after those that are `known`. A token that has been split is not
    /// seen again, so they stay until the candidate loses its users.
    #[must_use]
    pub fn heavy_users(&self, known: &[u32]) -> Vec<u32> {
        const MOST: usize = 4;
        if !self.release.has_users() {
            return Vec::new();
        }
        let found = BTreeSet::from_iter(self.observed().evidence.heavy_users());
        let new = found.into_iter().filter(|it| !known.contains(it));
        known.iter().copied().chain(new).take(MOST).collect()
    }

    /// The hashes of the keys whose names its verdict needs.
    #[must_use]
    pub fn asked_keys(&self) -> Vec<u32> {
        let keys = || self.observed().contract.asked_keys();
        self.release.has_users().then(keys).unwrap_or_default()
    }

    /// The unreadable ones among the candidate's sampled responses. `None` if its JSON is not compared, or it has none.
    #[must_use]
    pub fn unreadable_json(&self) -> Option<Count> {
        let (json, whole) = (&self.observed().contract, self.observed().table().whole());
        let has_served_json = whole.is_some_and(|it| {
            let shaped = |side| it.profile[side].shaped(|it| it.content == Content::Json);
            Side::BOTH.into_iter().all(|side| shaped(side) > 0.0)
        });
        // Filters that report some bodies have a reason to skip the JSON.
        let is_unreported = has_served_json && !json.has_reports;
        let is_sampled = json.unreadable.candidate.trials > 0;
        (self.terms.compares_json && (is_sampled || is_unreported))
            .then_some(json.unreadable.candidate)
    }

    /// The part of the traffic whose answers, and whose JSON if that is read, have been compared.
    #[must_use]
    pub fn coverage(&self) -> Coverage {
        let observed = self.observed();
        let lacks_json = |name: &str| {
            observed
                .contract
                .responses_at(name)
                .is_some_and(|it| it < FEWEST_USERS)
        };
        observed.table().coverage(FEWEST_USERS, lacks_json)
    }

    /// Describes the differences in the rows that have a finding about them.
    pub(super) fn describe_contract(&self, table: &mut EndpointTable) {
        let findings = self.view().findings().iter();
        for change in findings.filter_map(|it| self.contract_changes(it).into_iter().next()) {
            if let Some(row) = table
                .rows
                .iter_mut()
                .find(|it| it.endpoint == change.endpoint)
            {
                row.affected = Some(Sides::of(|side| change.users[side].hits));
                row.difference = Some(change.description);
            }
        }
    }
}
