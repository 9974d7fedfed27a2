//! `ombre releases`: what was shipped, and what failed.

use console::truncate_str;
use ombre_api::releases::{ReleaseRecord, ReleaseRecords};
use ombre_api::timestamp::{short, span};
use ombre_release::duration::{Millis, Moment};
use serde::Deserialize;

use super::controller_client::{ControllerArgs, ControllerClient, service_name};
use super::endpoint_table::short_id;
use super::output::OutputFormat;
use super::table::{headed, optional};
use super::values::since;

const CAUSE_WIDTH: usize = 70;

/// `ombre releases`.
#[derive(Debug, clap::Args)]
pub(crate) struct ReleasesArgs {
    #[command(flatten)]
    at: ControllerArgs,
    /// Only list the releases of this service.
    service: Option<String>,
    /// Only list releases that began since this time: a duration ago (`7d`) or a UTC time (`2026-12-01T08:00:00Z`).
    #[arg(long, value_name = "TIME", value_parser = since, default_value = "30d")]
    since: Moment,
}

pub(super) fn run(args: &ReleasesArgs, output: OutputFormat) -> anyhow::Result<()> {
    let mut path = format!("/v1/history/releases?since={}", args.since.unix_millis());
    if let Some(service) = &args.service {
        path += &format!("&service={}", service_name(service)?);
    }
    let answer = ControllerClient::new(&args.at)?.get(&path)?;
    let records = ReleaseRecords::deserialize(&answer)?.releases;
    if records.is_empty() {
        return output.print(&answer, format!("no releases since {}", short(args.since)));
    }
    let heading = [
        "STARTED", "SERVICE", "BUILD", "RESULT", "DURATION", "ACTOR", "AFFECTED", "CAUSE",
    ];
    let rows = Vec::from_iter(records.into_iter().map(|it| row(it, output)));
    output.print(&answer, headed(heading, rows))
}

fn row(record: ReleaseRecord, output: OutputFormat) -> [String; 8] {
    let cause = record.cause.unwrap_or_default();
    let (build, cause) = match output {
        OutputFormat::Wide => (record.build, cause),
        _ => (
            short_id(&record.build),
            truncate_str(&cause, CAUSE_WIDTH, "…").into_owned(),
        ),
    };
    let duration = record
        .ended
        .map(|it| span(Millis::new(it.saturating_sub(record.started))));
    [
        short(Moment::from_unix_millis(record.started)),
        record.service,
        build,
        record.result.to_string(),
        optional(duration),
        optional(record.actor),
        optional(record.users_affected),
        cause,
    ]
}
