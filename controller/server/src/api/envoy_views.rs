//! The Envoys as people ask about them: what each does with the traffic, and whether that is what was decided.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Instant;

use ombre_access::Principal;
use ombre_api::envoys::EnvoyView;
use ombre_api::timestamp;
use ombre_delivery::envoys::{Envoy, Presence};
use ombre_delivery::policies::publish::PublisherStatus;
use ombre_language::decisions::Decisions;
use ombre_plan::document::{Kind, Revision};
use ombre_plan::share::Share;
use ombre_release::duration::{Millis, Moment};

use super::App;

/// An Envoy that got a document just now is not behind.
const AT_ONCE: Millis = Millis::from_secs(2);
/// The most services that are named for one Envoy.
const MOST_DIFFERENCES: usize = 3;

/// One Envoy, compared with what was decided last. [`EnvoyView`] describes the fields.
#[derive(Clone, Debug)]
pub(super) struct ComparedEnvoy {
    pub(super) envoy: Envoy,
    pub(super) runs: String,
    pub(super) behind_since: Option<Instant>,
    has_statistics: bool,
}

impl From<ComparedEnvoy> for EnvoyView {
    fn from(compared: ComparedEnvoy) -> Self {
        Self {
            envoy: compared.envoy.into(),
            runs: compared.runs,
            behind_since: compared.behind_since.map(timestamp::text_of),
            has_statistics: compared.has_statistics,
        }
    }
}

impl ComparedEnvoy {
    /// All Envoys. A principal sees only the shares of its own services.
    pub(super) fn all(app: &App, principal: &Principal) -> Vec<Self> {
        let (status, snapshot) = (app.publisher.status(), app.releases.snapshot());
        let documents = app.publisher.documents();
        let unseen: BTreeSet<&str> = snapshot.unseen.iter().map(String::as_str).collect();
        // Most Envoys that are behind run the same decisions.
        let mut older = BTreeMap::new();
        let envoys = app.envoys.list().into_iter().map(|envoy| {
            let behind = documents.newer_since(Kind::Decisions, envoy.applied.decisions);
            // It cannot have been behind before it came.
            let behind = behind.map(|since| since.max(envoy.first_seen));
            let is_gone = envoy.presence == Presence::Left;
            Self {
                runs: runs(&envoy, &status, &mut older, principal),
                behind_since: behind.filter(|_| !is_gone && !envoy.ahead),
                has_statistics: !snapshot.sources.is_empty()
                    && !unseen.contains(envoy.id.to_string().as_str()),
                envoy,
            }
        });
        envoys.collect()
    }

    /// An Envoy that does this, and is not behind.
    #[cfg(test)]
    pub(super) fn runs(envoy: Envoy, runs: &str) -> Self {
        Self {
            envoy,
            runs: runs.to_owned(),
            behind_since: None,
            has_statistics: true,
        }
    }

    /// For how long it has been behind, if that is more than a moment.
    pub(super) fn behind_for(&self) -> Option<Millis> {
        let since = self.behind_since?;
        let millis = u64::try_from(since.elapsed().as_millis());
        let time = Millis::new(millis.unwrap_or(u64::MAX));
        (time > AT_ONCE).then_some(time)
    }
}

/// `older` has what the Envoys before did that run older decisions, by revision.
fn runs(
    envoy: &Envoy,
    status: &PublisherStatus,
    older: &mut BTreeMap<Revision, String>,
    principal: &Principal,
) -> String {
    if envoy.is_missing() {
        return "an unknown revision: it has not connected since this controller started"
            .to_owned();
    }
    let Some(active) = &status.active else {
        return "there is no policy yet".to_owned();
    };
    let applied = envoy.applied.decisions.unwrap_or_default();
    if applied == Revision::default() {
        return "no policy: it sends all requests to its default cluster".to_owned();
    }
    if envoy.ahead {
        return "decisions of another controller".to_owned();
    }
    if applied >= active.decisions_revision {
        return "what was decided last".to_owned();
    }
    let newest = &active.decided.decisions;
    let text = older.entry(applied).or_insert_with(|| {
        let decided = status.decided(applied);
        let differences = decided.map(|run| differences(&run.decisions, newest, principal));
        let mut differences = differences.unwrap_or_default();
        let more = differences.len().saturating_sub(MOST_DIFFERENCES);
        differences.truncate(MOST_DIFFERENCES);
        match (differences.is_empty(), more) {
            (true, _) => {
                let at = Moment::from_unix_millis(applied.get());
                format!("the decisions of {}", timestamp::short(at))
            }
            (false, 0) => differences.join(", "),
            (false, more) => format!("{}, and {more} more", differences.join(", ")),
        }
    });
    text.clone()
}

/// The services that an Envoy with these decisions treats otherwise.
fn differences(run: &Decisions, newest: &Decisions, principal: &Principal) -> Vec<String> {
    let services = newest.services.iter();
    let own = services.filter(|(service, _)| principal.services.contain(service));
    let differences = own.filter_map(|(service, decided)| {
        let run = run.services.get(service)?;
        let share = |share: Option<Share>| share.unwrap_or_default();
        match run.share == decided.share {
            true if run == decided => None,
            true => Some(format!("{service} without the latest overrides")),
            false => Some(format!(
                "{service} with {} for the candidate, not {}",
                share(run.share),
                share(decided.share)
            )),
        }
    });
    differences.collect()
}
