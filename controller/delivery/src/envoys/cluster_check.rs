//! Checks that Envoy has the clusters which a policy names. A policy with an unknown cluster is refused here,
//! instead of requests being answered with 503 there.

use std::collections::BTreeSet;
use std::time::Duration;

use futures_util::stream::{self, StreamExt};
use ombre_language::policy::Policy;
use ombre_language::problem::{Problem, Problems};
use ombre_runtime::http_clients::Clients;
use ombre_runtime::http_clients::address::{admin_endpoint, shown};
use ombre_runtime::http_clients::body::{BodyError, get};
use ombre_runtime::logging::LogLimit;
use reqwest::{Client, Url};
use serde::Deserialize;
use tracing::warn;

use crate::envoys::stat_name;
use crate::policies::load::PolicyCheck;

/// How long an Envoy has to answer.
const TIME_LIMIT: Duration = Duration::from_secs(1);
/// The number of Envoys that are asked at the same time: with many silent ones a policy is delayed by one
/// second, not by one second each.
const AT_ONCE: usize = 16;
/// A thousand clusters with a dozen endpoints each need about 10 MiB.
const SIZE_LIMIT: usize = 64 << 20;

/// A policy that is refused is checked every two seconds.
static UNREACHABLE: LogLimit = LogLimit::new();
static UNCHECKED: LogLimit = LogLimit::new();

/// The Envoys that are asked.
pub struct ClusterCheck {
    client: Client,
    admins: Vec<Url>,
}

/// Why an Envoy's clusters are not known.
#[derive(Debug, thiserror::Error)]
pub(crate) enum AdminError {
    /// It does not answer.
    #[error(transparent)]
    Body(#[from] BodyError),
    /// It answers with something else.
    #[error("the response is not Envoy's list of clusters: {0}")]
    Answer(#[from] serde_json::Error),
}

/// An Envoy does not answer.
#[derive(Debug, thiserror::Error)]
#[error("no response from the Envoy at {admin}")]
pub struct Unreachable {
    admin: String,
    source: AdminError,
}

#[derive(Deserialize)]
struct Answer {
    #[serde(default)]
    cluster_statuses: Vec<Status>,
}

#[derive(Deserialize)]
struct Status {
    name: String,
}

impl ClusterCheck {
    /// # Errors
    /// When the HTTP client cannot be built.
    pub fn new(clients: &Clients, admins: Vec<Url>) -> Result<Self, reqwest::Error> {
        let client = clients.direct(TIME_LIMIT)?;
        Ok(Self { client, admins })
    }

    /// The clusters of versions whose health an Envoy does not check: it finds out by failed requests alone that their
    /// hosts are down.
    ///
    /// # Errors
    /// When an Envoy does not answer.
    pub async fn without_health_checks(
        &self,
        policy: &Policy,
    ) -> Result<Vec<Problem>, Unreachable> {
        let mut found = Vec::new();
        for url in &self.admins {
            let admin = shown(url);
            let checked = self.checked(url).await.map_err(|source| Unreachable {
                admin: admin.clone(),
                source,
            })?;
            for (file, path, cluster) in policy.named_clusters() {
                if !checked.contains(&stat_name(cluster)) {
                    let message = format!(
                        "the Envoy at {admin} does not check the health of `{cluster}`: add `health_checks` to that cluster, so that Envoy detects unhealthy hosts before requests fail"
                    );
                    found.push(Problem::of_field(file, path.to_owned(), message));
                }
            }
        }
        Ok(found)
    }

    /// The clusters with health checks, by their names in statistics. Only those have a counter of checks.
    async fn checked(&self, admin: &Url) -> Result<BTreeSet<String>, AdminError> {
        let mut url = admin_endpoint(admin, "/stats");
        let filter = r"^cluster\..+\.health_check\.attempt$";
        url.query_pairs_mut().clear().append_pair("filter", filter);
        let body = get(&self.client, url, SIZE_LIMIT).await?;
        let text = String::from_utf8_lossy(&body);
        let names = text.lines().filter_map(|line| {
            let (name, _) = line
                .strip_prefix("cluster.")?
                .split_once(".health_check.attempt")?;
            Some(name.to_owned())
        });
        Ok(names.collect())
    }

    async fn known(&self, admin: &Url) -> Result<BTreeSet<String>, AdminError> {
        let mut url = admin_endpoint(admin, "/clusters");
        url.set_query(Some("format=json"));
        let body = get(&self.client, url, SIZE_LIMIT).await?;
        let answer: Answer = serde_json::from_slice(&body)?;
        let names = answer.cluster_statuses.into_iter();
        Ok(names.map(|status| status.name).collect())
    }
}

impl PolicyCheck for ClusterCheck {
    /// Checks the policy's clusters with every Envoy. An Envoy that does not answer is logged and ignored,
    /// because it may be starting. A policy with its own `clusters` is not checked: Envoy gets them with it.
    ///
    /// # Errors
    /// One problem for each cluster that an Envoy lacks.
    async fn check(&self, policy: &Policy) -> Result<(), Problems> {
        if !policy.clusters().is_empty() {
            return Ok(());
        }
        // Every `ombre init` that knows a home also checks these settings.
        let services = policy.services().zip(policy.needs());
        let (checked, others): (Vec<_>, Vec<_>) =
            services.partition(|((name, _), _)| policy.has_home(name));
        // A front lists the rescues of its members too.
        let is_checked = |pair| {
            checked
                .iter()
                .any(|(_, needs)| needs.rescues.contains(pair))
        };
        let has_rescue = others
            .iter()
            .any(|(_, needs)| !needs.rescues.iter().all(is_checked));
        if has_rescue && self.admins.is_empty() && UNCHECKED.pass("rescue") {
            warn!(
                "rescue is not checked without --envoy-admin, and with some Envoy settings it sends reads over another user's connection: run `ombre doctor --envoy-admin` for each Envoy"
            );
        }
        let asked: Vec<_> = self.admins.iter().map(|admin| self.known(admin)).collect();
        let answers: Vec<_> = stream::iter(asked).buffered(AT_ONCE).collect().await;
        let mut problems = Vec::new();
        let served = services_with_an_envoy(policy, &answers);
        for (admin, answer) in self.admins.iter().zip(answers) {
            match answer {
                Ok(known) => problems.extend(missing(policy, &known, &served, admin)),
                Err(error) => {
                    let admin = shown(admin);
                    if !UNREACHABLE.pass(&admin) {
                        continue;
                    }
                    warn!(
                        admin,
                        error = &error as &dyn std::error::Error,
                        "cluster check skipped: this Envoy is not responding"
                    );
                }
            }
        }
        Problems::none_of(problems)
    }
}

/// An Envoy that does not answer may serve any of them.
fn services_with_an_envoy<'p>(
    policy: &'p Policy,
    answers: &[Result<BTreeSet<String>, AdminError>],
) -> BTreeSet<&'p str> {
    let has = |cluster: &str| {
        answers.iter().any(|answer| {
            answer
                .as_ref()
                .map_or(true, |known| known.contains(cluster))
        })
    };
    let served = policy.serving().filter(|(.., cluster)| has(cluster));
    served.map(|(service, ..)| service).collect()
}

/// A bound service takes no request of an Envoy that has none of its clusters, so another Envoy may serve it.
fn missing(
    policy: &Policy,
    known: &BTreeSet<String>,
    served: &BTreeSet<&str>,
    admin: &Url,
) -> Vec<Problem> {
    let admin = shown(admin);
    let unbound_here = policy.bindings().filter(|(service, bind)| {
        served.contains(service) && !bind.iter().any(|cluster| known.contains(cluster))
    });
    let mut elsewhere = BTreeSet::from_iter(unbound_here.map(|(service, _)| service));
    for (service, ..) in policy
        .serving()
        .filter(|(.., cluster)| known.contains(*cluster))
    {
        elsewhere.remove(service);
    }
    let members = policy.services().map(|(service, _)| service);
    let members = members.filter(|it| {
        policy
            .front_of(it)
            .is_some_and(|front| elsewhere.contains(front))
    });
    elsewhere.extend(Vec::from_iter(members));
    policy.named_clusters().zip(policy.serving())
 .filter(|(_, (service, _, cluster))| !known.contains(*cluster) && !elsewhere.contains(service))
 .map(|((file, path, cluster), _)| { let message = format!("the Envoy at {admin} has no cluster `{cluster}`; add it there first, or correct the name");
            Problem::of_field(file, path.to_owned(), message)
        })
        .collect()
}
