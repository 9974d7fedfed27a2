//! `ombre backup` copies what a controller has stored into one file, and `ombre restore` brings it back.

use std::path::{Path, PathBuf};

use anyhow::anyhow;
use ombre_delivery::policies::restore_changes::Changes;
use ombre_runtime::clock::wall;
use ombre_store::{PostgresServer, Restore, RestoreTarget, Store, StoreKind, Stored};
use serde_json::json;

use super::actor::ActorArgs;
use super::controller_client::TrustArgs;
use super::output::OutputFormat;
use super::server_args::ServerArgs;
use super::state_dir::StateDirArgs;

/// `ombre backup`.
#[derive(Clone, Debug, clap::Args)]
pub(crate) struct BackupArgs {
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
pub(crate) struct RestoreArgs {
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
    /// List everything that the restore would undo, and change nothing.
    #[arg(long)]
    pub dry_run: bool,
    /// The reason, for the audit log.
    #[arg(long, value_name = "WHY")]
    pub reason: Option<String>,
}

/// Writes the backup.
pub(crate) fn backup(args: &BackupArgs, output: OutputFormat) -> anyhow::Result<()> {
    let server = args.server.server(&args.trust.clients()?)?;
    let from = target(server.as_ref(), &args.state.state_dir);
    let file = args.file.display().to_string();
    Store::backup_all(from, &args.file).map_err(|(store, error)| match store {
        StoreKind::Releases => error.into(),
        StoreKind::Experiments => anyhow!(
            "the backup is incomplete: `{file}.partial` has everything but the results of experiments: {error}"
        ),
    })?;
    output.print(&json!({ "file": file }), format_args!("wrote `{file}`"))
}

/// Restores the backup. Releases come first, and do not depend on the store of experiments.
pub(crate) fn restore(args: &RestoreArgs, output: OutputFormat) -> anyhow::Result<()> {
    let server = args.server.server(&args.trust.clients()?)?;
    let target = target(server.as_ref(), &args.state.state_dir);
    let restore = Restore::prepare_all(target, &args.file)?;
    let (current, restored, empty) = (restore.current()?, restore.restored()?, Stored::default());
    let before = current.as_ref().unwrap_or(&empty);
    let mut changes = Changes::between(before, &restored, wall());
    changes.add_records([before, &restored], &restore.inventories()?);
    let file = args.file.display().to_string();
    let answer = if current.is_some() || args.dry_run {
        json!({ "file": file, "changes": changes })
    } else {
        json!({ "file": file })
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
    let record = changes.record(&file, (&by.actor(), &by.reason), wall());
    restore.commit_each(&record).map_err(|(store, error)| match store {
        StoreKind::Releases => error.into(),
        StoreKind::Experiments => anyhow!("releases, policies and history are restored, but not the results of experiments: {error}"),
    })?;
    let text =
        format!("restored `{file}`; a running controller picks it up within seconds{changes}");
    output.print(&answer, text)
}

fn target<'a>(server: Option<&'a PostgresServer>, dir: &'a Path) -> RestoreTarget<'a> {
    server.map_or(RestoreTarget::Directory(dir), RestoreTarget::Postgres)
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
