//! `ombre release --cancel`.

use ombre_api::jobs::{CancelRequest, Cancellation};
use ombre_runtime::terminal::escaped;

use super::args::ReleaseArgs;
use crate::cli::controller_client::{ControllerClient, service_path, typed};
use crate::cli::exit::Ended;
use crate::cli::output::OutputFormat;

pub(super) fn run(args: &ReleaseArgs, output: OutputFormat) -> anyhow::Result<Ended> {
    let (client, service) = (ControllerClient::new(&args.at)?, &args.service);
    let sent = args.request();
    let mut request = CancelRequest::default();
    (request.build, request.actor, request.reason) = (sent.build, sent.actor, sent.reason);
    let path = service_path(service, "/jobs/cancel")?;
    let done: Cancellation = typed(client.post(&path, &request))?;
    output.print(&done, format!("{service}: {}", escaped(&done.text)))?;
    Ok(Ended::Done)
}
