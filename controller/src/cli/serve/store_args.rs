//! The options of `ombre serve` for what the store keeps, and for the audit log.

use std::path::PathBuf;

use ombre_experiments::ExperimentSettings;
use ombre_release::duration::Millis;
use ombre_store::StoreSettings;
use reqwest::Url;

use crate::cli::values::address;

/// What the store keeps.
#[derive(Clone, Debug, clap::Args)]
pub(crate) struct StoreArgs {
    /// How long to keep audit log entries.
    #[arg(
        long,
        value_name = "DURATION",
        default_value = "400d",
        env = "OMBRE_AUDIT_RETENTION"
    )]
    pub audit_retention: Millis,
    /// Append each audit log entry to this file, one JSON object per line. The file can be rotated.
    #[arg(long, value_name = "FILE", env = "OMBRE_AUDIT_FILE")]
    pub audit_file: Option<PathBuf>,
    /// Post each audit log entry to this URL as JSON, signed like `--webhook`. May be repeated.
    #[arg(
        long = "audit-webhook",
        value_name = "URL",
        env = "OMBRE_AUDIT_WEBHOOK",
        value_parser = address,
        value_delimiter = ','
    )]
    pub audit_webhooks: Vec<Url>,
    /// How far a writer's clock may run ahead of the controller's. A sync log entry with a later timestamp is treated
    /// as written on arrival.
    #[arg(
        long,
        value_name = "DURATION",
        default_value = "500ms",
        env = "OMBRE_SYNC_LOG_MAX_AHEAD"
    )]
    pub sync_log_max_ahead: Millis,
    /// The maximum number of entries in one service's sync log. The limit across all services is four times this. A
    /// rollback must apply the entries within `drain.timeout`.
    #[arg(
        long,
        value_name = "NUMBER",
        default_value_t = StoreSettings::default().sync_log_entries,
        env = "OMBRE_SYNC_LOG_ENTRIES"
    )]
    pub sync_log_entries: u64,
    /// The maximum size of one service's sync log, in bytes. The limit across all services is four times this.
    #[arg(
        long,
        value_name = "NUMBER",
        default_value_t = StoreSettings::default().sync_log_bytes,
        env = "OMBRE_SYNC_LOG_BYTES"
    )]
    pub sync_log_bytes: u64,
    /// The maximum number of units stored per experiment, with up to ten times as many exposures and goals. Beyond this
    /// limit, results are based on a sample of the units.
    #[arg(long, value_name = "NUMBER", default_value_t = ExperimentSettings::default().units, value_parser = clap::value_parser!(u64).range(1000..), env = "OMBRE_EXPERIMENT_UNITS")]
    pub experiment_units: u64,
    /// How long to keep an experiment's data after it is removed from the policy.
    #[arg(
        long,
        value_name = "DURATION",
        default_value = "90d",
        env = "OMBRE_EXPERIMENT_RETENTION"
    )]
    pub experiment_retention: Millis,
}

impl StoreArgs {
    /// How much is kept of experiments.
    pub(super) const fn experiments(&self) -> ExperimentSettings {
        ExperimentSettings {
            units: self.experiment_units,
            retention: self.experiment_retention,
        }
    }

    /// The settings that these options ask for.
    pub(super) const fn settings(&self) -> StoreSettings {
        StoreSettings {
            sync_log_entries: self.sync_log_entries,
            sync_log_bytes: self.sync_log_bytes,
            sync_log_max_ahead: self.sync_log_max_ahead,
            audit_retention: self.audit_retention,
        }
    }
}
