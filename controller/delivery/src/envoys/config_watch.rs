//! Follows the configuration of the Envoys whose admin addresses are known, so that the status can say where it does not fit
//! the policy. A dump keeps Envoy's main thread busy, and so it is read after a restart of that Envoy, and rarely otherwise.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use ombre_envoy::check::Summary;
use ombre_language::policy::Policy;
use ombre_runtime::http_clients::Clients;
use ombre_runtime::http_clients::address::{admin_endpoint, shown};
use ombre_runtime::http_clients::body::get;
use parking_lot::Mutex;
use reqwest::{Client, Url};
use serde_json::Value;
use tokio::time::{Instant, sleep};
use tracing::warn;

use super::config_dump;

/// The time between two looks at an Envoy's uptime, and how long it has to answer.
const PAUSE: Duration = Duration::from_secs(5);
/// Another control plane may change listeners without a restart.
const REFRESH: Duration = Duration::from_secs(600);
/// Envoy says its uptime in whole seconds. One that started about when it was read is read again.
const ROUNDING: Duration = Duration::from_secs(1);
/// `/server_info` lists all extensions.
const SIZE_LIMIT: usize = 4 << 20;

/// What was read last.
#[derive(Clone, Debug, Default)]
pub struct ConfigWatch {
    /// By admin address.
    running: Arc<Mutex<BTreeMap<String, Summary>>>,
    /// By the path of an output of `ombre init`.
    written: Arc<Mutex<BTreeMap<String, Summary>>>,
}

impl ConfigWatch {
    /// Follows these Envoys as long as the runtime lives.
    ///
    /// # Errors
    /// When the HTTP client cannot be built.
    pub fn start(clients: &Clients, admins: &[Url]) -> reqwest::Result<Self> {
        let (watch, client) = (Self::default(), clients.direct(PAUSE)?);
        for admin in admins {
            tokio::spawn(watch.clone().follow(client.clone(), admin.clone()));
        }
        Ok(watch)
    }

    /// Admin addresses, each with something there that does not fit this policy.
    pub fn problems_with(&self, policy: &Policy) -> Vec<(String, String)> {
        each(&self.running.lock(), |summary| summary.problems(policy))
    }

    /// Outputs of `ombre init`, each with an edit of this policy that it lacks.
    pub fn outdated_files(&self, policy: &Policy) -> Vec<(String, String)> {
        each(&self.written.lock(), |summary| summary.outdated(policy))
    }

    /// A sentence for each route that leads to a slot of this service without following the filter.
    pub fn bypasses(&self, policy: &Policy, service: &str) -> Vec<String> {
        let mut found = BTreeSet::new();
        for summaries in [&self.running, &self.written] {
            let summaries = summaries.lock();
            found.extend(
                summaries
                    .values()
                    .flat_map(|it| it.bypasses(policy, service)),
            );
        }
        found.into_iter().collect()
    }

    pub fn know_file(&self, path: &Path, summary: Summary) {
        self.written
            .lock()
            .insert(path.display().to_string(), summary);
    }

    async fn follow(self, client: Client, admin: Url) {
        let mut read_at: Option<Instant> = None;
        loop {
            sleep(PAUSE).await;
            let age = read_at.map(|at| at.elapsed());
            // The release loop reports an Envoy that does not answer.
            let Some(uptime) = uptime(&client, &admin).await else {
                continue;
            };
            if age.is_some_and(|age| age < REFRESH.min(uptime.saturating_sub(ROUNDING))) {
                continue;
            }
            read_at = Some(Instant::now());
            let dump = config_dump::read(&client, &admin).await.unwrap_or_default();
            let summary = Summary::of_dump(&dump);
            for problem in summary.unsafe_rescues() {
                warn!(admin = shown(&admin), problem, "rescue is not safe");
            }
            self.running.lock().insert(shown(&admin), summary);
        }
    }
}

fn each(
    summaries: &BTreeMap<String, Summary>,
    problems: impl Fn(&Summary) -> Vec<String>,
) -> Vec<(String, String)> {
    let problems = summaries.iter().flat_map(|(place, summary)| {
        let texts = problems(summary).into_iter();
        texts.map(|text| (place.clone(), text))
    });
    problems.collect()
}

async fn uptime(client: &Client, admin: &Url) -> Option<Duration> {
    let info = get(client, admin_endpoint(admin, "/server_info"), SIZE_LIMIT)
        .await
        .ok()?;
    let info: Value = serde_json::from_slice(&info).ok()?;
    humantime::parse_duration(info.get("uptime_current_epoch")?.as_str()?).ok()
}
