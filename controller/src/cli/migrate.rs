//! `ombre migrate`: brings the tables of a PostgreSQL database up to date.

use anyhow::Context;
use ombre_store::Store;
use serde_json::json;

use super::controller_client::TrustArgs;
use super::output::OutputFormat;
use super::server_args::ServerArgs;

/// `ombre migrate`.
#[derive(Clone, Debug, clap::Args)]
pub(crate) struct MigrateArgs {
    /// The database.
    #[command(flatten)]
    pub server: ServerArgs,
    /// Trusted certificate authorities.
    #[command(flatten)]
    pub trust: TrustArgs,
}

/// Brings the tables up to date. When that fails, nothing changes.
pub(crate) fn run(args: &MigrateArgs, output: OutputFormat) -> anyhow::Result<()> {
    let server = args.server.server(&args.trust.clients()?)?;
    let server = server.context("--store is required")?;
    let (before, after) = Store::migrate(&server)?;
    let roles = Store::other_roles(&server)?;
    if !roles.is_empty() {
        output.warn(format_args!(
            "other roles have privileges on ombre's tables, which hold secrets and decide access and traffic: {}; revoke them unless the controllers connect as these roles",
            roles.join(", ")
        ));
    }
    let text = match before == after {
        true => format!("the tables are up to date: schema {after}"),
        false => format!("migrated the tables to schema {after}"),
    };
    output.print(&json!({ "before": before, "after": after }), text)
}
