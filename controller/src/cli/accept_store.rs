//! `ombre accept-store`: says what holds after the database of several controllers went back in time.

use std::collections::BTreeMap;

use anyhow::{Context, bail, ensure};
use ombre_runtime::clock::wall;
use ombre_store::{Owner, Store, StoredRelease};
use serde_json::json;

use super::actor::ActorArgs;
use super::controller_client::TrustArgs;
use super::output::OutputFormat;
use super::server_args::ServerArgs;

/// `ombre accept-store`.
#[derive(Clone, Debug, clap::Args)]
pub(crate) struct AcceptStoreArgs {
    /// The database.
    #[command(flatten)]
    pub server: ServerArgs,
    /// Keep this service's candidate at the share stored in the database. May be repeated; `*` selects all remaining
    /// releases.
    #[arg(long, value_name = "SERVICE", value_delimiter = ',')]
    pub candidate: Vec<String>,
    /// Treat this service's candidate as rolled back, so that the stable version serves all requests. May be repeated.
    #[arg(long, value_name = "SERVICE", value_delimiter = ',')]
    pub stable: Vec<String>,
    /// Reason and person.
    #[command(flatten)]
    pub by: ActorArgs,
    /// Trusted certificate authorities.
    #[command(flatten)]
    pub trust: TrustArgs,
}

/// Lets the controllers go on.
pub(crate) fn run(args: &AcceptStoreArgs, output: OutputFormat) -> anyhow::Result<()> {
    let server = args.server.server(&args.trust.clients()?)?;
    let server = server.context("--store is required")?;
    let Some(releases) = Store::behind(&server)? else {
        bail!("the database is up to date: there is nothing to accept");
    };
    let owners = args.owners(&releases)?;
    let actor = args.by.actor();
    Store::accept(&server, &owners, (&actor, &args.by.reason), wall())?;
    let text = "accepted: the controllers resume from the database within seconds";
    output.print(&json!({ "accepted": true }), text)
}

impl AcceptStoreArgs {
    /// Who serves the candidate's share of each release.
    fn owners(
        &self,
        releases: &BTreeMap<String, StoredRelease>,
    ) -> anyhow::Result<BTreeMap<String, Owner>> {
        let named = self.candidate.iter().chain(&self.stable);
        let unknown = named.filter(|name| *name != "*" && !releases.contains_key(*name));
        let unknown: Vec<&str> = unknown.map(String::as_str).collect();
        ensure!(
            unknown.is_empty(),
            "no such release: {}",
            unknown.join(", ")
        );
        let mut open = Vec::new();
        let mut owners = BTreeMap::new();
        for (service, record) in releases {
            let is_named = |names: &[String], name: &str| names.iter().any(|it| it == name);
            let is_stable = is_named(&self.stable, service);
            let is_candidate = is_named(&self.candidate, service);
            let owner = match (is_stable, is_candidate || is_named(&self.candidate, "*")) {
                (true, _) if is_candidate => bail!("`{service}` is named twice"),
                (true, _) => Owner::Stable,
                (false, true) => Owner::Candidate,
                (false, false) => {
                    let share = record.release.phase.share();
                    let candidate = &record.attempt.candidate;
                    open.push(format!("{service}: {candidate} with {share}"));
                    continue;
                }
            };
            owners.insert(service.clone(), owner);
        }
        ensure!(
            open.is_empty(),
            "the database has an earlier state of these releases, and `ombre status` shows what Envoys run now. Choose the version that continues for each, with --candidate SERVICE or --stable SERVICE: {}",
            open.join("; ")
        );
        Ok(owners)
    }
}
