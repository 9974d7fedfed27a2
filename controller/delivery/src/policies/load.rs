//! Keeps the active policy in step with its source: reads it when it changes, publishes what is valid,
//! and says why the rest is not.

mod proposals;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant, SystemTime};

use ombre_language::policy::Policy;
use ombre_language::problem::Problems;
use ombre_runtime::logging::LogLimit;
use ombre_runtime::metrics::{LoadResult, Metrics};
use tokio::sync::watch;
use tokio::task::{JoinError, spawn_blocking};
use tokio::time::{MissedTickBehavior, interval};
use tracing::{error, info, warn};

use super::compiled::Compiled;
use super::publish::{PublishOutcome, Publisher, RejectedFile};
use super::selection::{PolicySet, Selection};
use super::source::{FileSource, PolicySource, Selector};

/// The time between two looks at the files without a notification.
const INTERVAL: Duration = Duration::from_secs(2);

static UNSTORED: LogLimit = LogLimit::new();

/// Checks a policy against the Envoys before it is published.
pub trait PolicyCheck: Send + Sync + 'static {
    /// Whether the policy can be published. A refused one is checked again later.
    ///
    /// # Errors
    /// Why it cannot be published yet.
    fn check(&self, policy: &Policy) -> impl Future<Output = Result<(), Problems>> + Send;
}

/// Loads the policies of one controller.
pub struct Loader<C, S = FileSource> {
    source: S,
    set: PolicySet,
    publisher: Arc<Publisher>,
    metrics: Arc<Metrics>,
    check: C,
    /// A policy that the check refuses: it is checked again, since an Envoy may get what is missing.
    refused: Option<(Policy, Problems)>,
    /// Whether the newest policy could not be stored.
    unstored: bool,
    /// How often the contents of the store had been read when the last loading began.
    reloads: u32,
}

impl<C: PolicyCheck, S: PolicySource> Loader<C, S> {
    /// A loader that has read nothing yet.
    pub const fn new(
        source: S,
        set: PolicySet,
        publisher: Arc<Publisher>,
        metrics: Arc<Metrics>,
        check: C,
    ) -> Self {
        Self {
            source,
            set,
            publisher,
            metrics,
            check,
            refused: None,
            unstored: false,
            reloads: 0,
        }
    }

    /// Loads now and whenever the files change, until `stop` becomes true. A policy that is being published
    /// is published whole.
    pub async fn run(self, mut stop: watch::Receiver<bool>) {
        tokio::select! {
            () = self.work() => {}
            _ = stop.wait_for(|stop| *stop) => {}
        }
    }

    async fn work(mut self) {
        let mut look = interval(INTERVAL);
        look.set_missed_tick_behavior(MissedTickBehavior::Delay);
        let mut done = self.load().await;
        loop {
            if let Err(error) = done {
                error!(%error, "loading failed unexpectedly: the last good policy stays active");
            }
            done = tokio::select! {
                () = self.source.notified() => self.look().await,
                _ = look.tick() => self.look_again().await,
                () = proposals::proposed(&self.publisher) => self.answer().await,
            };
        }
    }

    async fn look(&mut self) -> Result<(), JoinError> {
        match self.source.has_changed().await? {
            true => self.load().await,
            false => Ok(()),
        }
    }

    /// Loads again what could not be stored, what an Envoy was not ready for, or what the store has replaced.
    async fn look_again(&mut self) -> Result<(), JoinError> {
        self.look().await?;
        let has_changed = match &self.refused {
            Some((policy, problems)) => self.check(policy).await.err().as_ref() != Some(problems),
            None => false,
        };
        let is_outdated = self.publisher.status().reloads != self.reloads;
        if has_changed || self.unstored || is_outdated {
            return self.load().await;
        }
        Ok(())
    }

    async fn load(&mut self) -> Result<(), JoinError> {
        // One that follows may have nothing yet with which its files can be compared.
        if !self.publisher.leads() && self.publisher.status().active.is_none() {
            return Ok(());
        }
        let reloads = self.publisher.status().reloads;
        let started = Instant::now();
        let Some(selection) = self.select(None).await? else {
            return Ok(());
        };
        self.reloads = reloads;
        let seconds = started.elapsed().as_secs_f64();
        self.metrics.policy_load_seconds.observe(seconds);
        let checked = match &selection.loaded {
            Some(loaded) => self.check(&loaded.policy).await,
            None => Ok(()),
        };
        let Err(problems) = checked else {
            self.refused = None;
            return self.publish(selection).await;
        };
        let Some(rest) = self.select(Some(problems.clone())).await? else {
            return Ok(());
        };
        let refused = selection.loaded.map(|loaded| loaded.policy);
        self.refused = refused.map(|policy| (policy, problems));
        self.publish(rest).await
    }

    /// Whether the Envoys are ready for the policy, and the releases and experiments under way fit to it.
    async fn check(&self, policy: &Policy) -> Result<(), Problems> {
        let active = self.publisher.status().active;
        let mut problems = active.map_or_else(Vec::new, |active| {
            policy.check_successors(&active.compiled.policy, &active.deciders.releases)
        });
        let stored = self.publisher.slots();
        problems.extend(policy.check_interventions(&stored));
        problems.extend(policy.check_slots(&stored));
        if let Err(found) = self.check.check(policy).await {
            problems.extend(found.iter().cloned());
        }
        Problems::none_of(problems)
    }

    async fn select(&mut self, refused: Option<Problems>) -> Result<Option<Selection>, JoinError> {
        let selector = Selector {
            set: self.set,
            status: self.publisher.status(),
            refused,
            beside: None,
        };
        self.source.select(selector).await
    }

    async fn publish(&mut self, mut selection: Selection) -> Result<(), JoinError> {
        if !self.publisher.leads() {
            self.unstored = self.source.forward(&mut selection).await;
            self.report(selection.rejected);
            return Ok(());
        }
        if !selection.rejected.is_empty() {
            self.metrics.loads(LoadResult::Refused).inc();
        }
        let Some(loaded) = selection.loaded else {
            self.report(selection.rejected);
            return Ok(());
        };
        for warning in &loaded.warnings {
            warn!(%warning, "policy warning");
        }
        let publisher = Arc::clone(&self.publisher);
        let (before, reloads) = (publisher.status().active, self.reloads);
        let edited_at = ombre_runtime::clock::wall();
        let published = spawn_blocking(move || {
            let compiled = Compiled::new(loaded, &publisher.slots());
            let size = compiled.policy.size();
            let releases = publisher.store().read(|store| store.releases());
            (
                size,
                Vec::from_iter(releases.unwrap_or_default().into_values()),
                publisher.publish_policy(compiled, selection.files, reloads),
            )
        });
        let ((services, versions, routes), releases, published) = published.await?;
        if matches!(published, Ok(PublishOutcome::Outdated)) {
            // It is loaded again at the next look.
            self.unstored = true;
            return Ok(());
        }
        // Only now: a file that is not refused any more is active.
        self.report(selection.rejected);
        self.unstored = published.is_err();
        // Also an edit that filters do not see, such as one of `degrade`.
        if let Some(before) = before.filter(|_| published.is_ok()) {
            self.publisher.queue_edit(before, releases, edited_at);
        }
        match published {
            Ok(PublishOutcome::Published(revision)) => {
                info!(%revision, services, versions, routes, "policy published");
            }
            Ok(PublishOutcome::Unchanged(revision)) => {
                info!(%revision, "policy files reloaded: no changes for Envoys");
            }
            Ok(PublishOutcome::Outdated) => {}
            Err(error) => {
                if UNSTORED.pass(&error.to_string()) {
                    error!(%error, "the policy cannot be stored and is not active; retrying");
                }
            }
        }
        Ok(())
    }

    /// Logs and shows which files are held back, if that has changed.
    fn report(&self, rejected: BTreeMap<String, Problems>) {
        let status = self.publisher.status();
        let before = status.rejected.iter();
        if rejected
            .iter()
            .eq(before.map(|file| (&file.path, &file.problems)))
        {
            return;
        }
        let shown = rejected.into_iter().map(|(path, problems)| {
            let mut before = status.rejected.iter();
            let known = before.find(|file| file.path == path && file.problems == problems);
            let mut active = status.active.iter().flat_map(|active| active.files.iter());
            let has_last_good = active.any(|file| file.path == path);
            for problem in problems.iter().filter(|_| known.is_none()) {
                match has_last_good {
                    true => {
                        error!(%problem, "policy file refused: its last good version stays active")
                    }
                    false => error!(
                        %problem,
                        "policy file refused, and it has no good version yet: until it has one, its requests go to Envoy's default cluster"
                    ),
                }
            }
            RejectedFile {
                path,
                problems,
                since: known.map_or_else(SystemTime::now, |file| file.since),
                has_last_good,
            }
        });
        self.publisher.set_rejected(shown.collect());
    }
}

#[cfg(test)]
mod tests;
