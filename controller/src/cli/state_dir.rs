//! The option for the state directory.

use std::path::PathBuf;

/// The state directory of a controller.
#[derive(Clone, Debug, clap::Args)]
pub(crate) struct StateDirArgs {
    /// The directory for the controller's database of policies, groups, overrides, releases, history and sync logs.
    /// This state keeps users in their groups across restarts.
    #[arg(
        long,
        value_name = "DIR",
        default_value = "ombre-state",
        env = "OMBRE_STATE_DIR"
    )]
    pub state_dir: PathBuf,
}
