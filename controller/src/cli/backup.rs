//! `ombre backup` copies what a controller has stored into one file, and `ombre restore` brings it back.

use std::path::{Path, PathBuf};

use anyhow::Context;
use serde_json::json;

use super::actor::ActorArgs;
use super::controller_client::TrustArgs;
use super::output::OutputFormat;
use super::server_args::ServerArgs;
use super::state_dir::StateDirArgs;
use crate::clock::wall;
use crate::policies::restore_changes::Changes;
use crate::store::{
    ExperimentStore, PostgresServer, Restore, RestoreTarget, Store, StoreError, Stored,
};

/// `ombre backup`.
#[derive(Clone, Debug, clap::Args)]
pub struct BackupArgs {
    /// The state directory.
    #[command(flatten)]
    pub state: StateDirArgs,
    /// The PostgreSQL database, in place of the file in the state directory.
    #[command(flatten)]
    pub server: ServerArgs,
    /// Trusted certificate authorities.
    #[command(flatten)]
    pub trust: TrustArgs,
    /// The backup file to create. It contains the policies and their keys, so it is readable only by you.
    pub file: PathBuf,
}

/// `ombre restore`.
#[derive(Clone, Debug, clap::Args)]
pub struct RestoreArgs {
    /// The state directory.
    #[command(flatten)]
    pub state: StateDirArgs,
    /// The PostgreSQL database, in place of the file in the state directory.
    #[command(flatten)]
    pub server: ServerArgs,
    /// Trusted certificate authorities.
    #[command(flatten)]
    pub trust: TrustArgs,
    /// A backup file written by `ombre backup`.
    pub file: PathBuf,
    /// Show which releases the backup would change, and restore nothing.
    #[arg(long)]
    pub dry_run: bool,
    /// The reason, for the audit log.
    #[arg(long, value_name = "WHY")]
    pub reason: Option<String>,
}

/// Writes the backup.
pub fn backup(args: &BackupArgs, output: OutputFormat) -> anyhow::Result<()> {
    let server = args.server.server(&args.trust.clients()?)?;
    let dir = &args.state.state_dir;
    match &server {
        Some(server) => Store::backup_postgres(server, &args.file)?,
        None => Store::backup(dir, &args.file)?,
    }
    let experiments = ExperimentStore::open_for_backup(server.as_ref(), dir).transpose();
    // The backup of releases is whole, and matters more.
    if let Some(Err(error)) = experiments.map(|store| store?.add_to_backup(&args.file)) {
        output.warn(format_args!(
            "the backup lacks the results of experiments: {error}"
        ));
    }
    let file = args.file.display().to_string();
    output.print(&json!({ "file": file }), format_args!("wrote `{file}`"))
}

/// Restores the backup. Releases come first, and do not depend on the store of experiments.
pub fn restore(args: &RestoreArgs, output: OutputFormat) -> anyhow::Result<()> {
    let server = args.server.server(&args.trust.clients()?)?;
    let dir = &args.state.state_dir;
    let has_experiments = ExperimentStore::is_in_backup(&args.file)?;
    let target = server
        .as_ref()
        .map_or(RestoreTarget::Directory(dir), RestoreTarget::Postgres);
    let restore = Restore::prepare(target, &args.file)?;
    let current = restore.current()?;
    let changes = Changes::between(
        current.as_ref().unwrap_or(&Stored::default()),
        &restore.restored()?,
        wall(),
    );
    let file = args.file.display().to_string();
    let answer = match current {
        Some(_) => json!({ "file": file, "changes": changes }),
        None => json!({ "file": file }),
    };
    if args.dry_run {
        return output.print(
            &answer,
            format_args!("`{file}` can be restored; nothing was changed{changes}"),
        );
    }
    let by = ActorArgs {
        reason: args
            .reason
            .clone()
            .unwrap_or_else(|| format!("restored `{file}`")),
        actor: None,
    };
    restore.commit(&changes.record(&file, (&by.actor(), &by.reason), wall()))?;
    if has_experiments {
        let restored =
            experiments(server.as_ref(), dir).and_then(|store| store.restore(&args.file));
        restored.context(
            "releases, policies and history are restored, but not the results of experiments",
        )?;
    }
    let text =
        format!("restored `{file}`: a running controller goes on from it within seconds{changes}");
    output.print(&answer, text)
}

fn experiments(server: Option<&PostgresServer>, dir: &Path) -> Result<ExperimentStore, StoreError> {
    server.map_or_else(|| ExperimentStore::open(dir), ExperimentStore::connect)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn backup_comes_back() {
        let base = tempfile::tempdir().unwrap();
        let state_dir = base.path().join("state");
        let file = base.path().join("backup");
        let store = Store::open(&state_dir).unwrap();
        store.save_xds_clusters(b"clusters").unwrap();
        let args = BackupArgs {
            state: StateDirArgs { state_dir },
            server: ServerArgs::default(),
            trust: TrustArgs::default(),
            file: file.clone(),
        };
        backup(&args, OutputFormat::Text).unwrap();
        let other = base.path().join("other");
        let args = RestoreArgs {
            state: StateDirArgs {
                state_dir: other.clone(),
            },
            server: ServerArgs::default(),
            trust: TrustArgs::default(),
            file,
            dry_run: false,
            reason: None,
        };
        restore(&args, OutputFormat::Text).unwrap();
        let restored = Store::open(&other).unwrap();
        assert_eq!(restored.xds_clusters().unwrap(), b"clusters");
    }
}
