//! `ombre plan`: what policy files would change against those in force, and whom it would move.

use std::path::PathBuf;

use anyhow::anyhow;
use ombre_api::whole::{Described, Whole};
use ombre_delivery::policies::compiled::Compiled;
use ombre_delivery::policies::preview::{InForce, preview};
use ombre_language::decisions::Overrides;
use ombre_language::policy::SlotTables;
use ombre_runtime::clock::wall;
use ombre_runtime::files::{StoredFiles, proposed};
use ombre_server::api::body::LIMIT;
use ombre_server::api::preview::PreviewRequest;
use reqwest::StatusCode;
use serde_json::json;

use super::controller_client::{ControllerArgs, ControllerClient, Refused, typed};
use super::exit::Ended;
use super::output::OutputFormat;

/// `ombre plan`.
#[derive(Clone, Debug, clap::Args)]
pub(crate) struct PlanArgs {
    /// The proposed policy files, or a directory of them. Each replaces the active file that defines the same services.
    #[arg(value_name = "FILE|DIR", required = true)]
    pub files: Vec<PathBuf>,
    /// Compare against this file or directory instead of a running controller. Each release is assumed to be at its
    /// initial share. May be repeated.
    #[arg(long, value_name = "FILE|DIR")]
    pub against: Vec<PathBuf>,
    /// The controller.
    #[command(flatten)]
    pub at: ControllerArgs,
}

/// The field of a preview that decides the exit code.
#[derive(serde::Deserialize)]
struct Previewed {
    changes: bool,
}

/// Prints what would change.
pub(crate) fn run(args: &PlanArgs, output: OutputFormat) -> anyhow::Result<Ended> {
    let given = proposed::read(&args.files)?;
    let changes = if args.against.is_empty() {
        let client = ControllerClient::new(&args.at)?;
        let request = PreviewRequest {
            files: given.into_iter().map(Into::into).collect(),
        };
        let answer = client.post("/v1/policy/preview", &request);
        let answer: Described<Whole<Previewed>> = typed(answer.map_err(with_way_out))?;
        output.print(&answer.subject, answer.text)?;
        answer.subject.changes
    } else {
        let mut files = proposed::read(&args.against)?;
        // One file against another is an edit of it, also if it renames every service.
        if let ([old], [new], [path]) = (
            files.as_mut_slice(),
            given.as_slice(),
            args.against.as_slice(),
        ) && !path.is_dir()
        {
            StoredFiles(std::slice::from_ref(old)).load()?;
            old.path.clone_from(&new.path);
        }
        let compiled = Compiled::new(StoredFiles(&files).load()?, &SlotTables::default());
        let in_force = InForce {
            files: &files,
            compiled: &compiled,
            releases: Default::default(),
            overrides: Overrides::default(),
        };
        let preview = preview(&in_force, &given, wall())?;
        output.print(&json!(preview), &preview)?;
        preview.changes
    };
    Ok(match changes {
        true => Ended::Otherwise,
        false => Ended::Done,
    })
}

/// A policy that is too large for the controller to take, or to compare in time, can be compared here.
fn with_way_out(error: anyhow::Error) -> anyhow::Error {
    const WAY_OUT: &str = "use `--against FILE|DIR` to compare with the active files offline";
    match error.downcast::<Refused>() {
        Ok(mut refused) => {
            if refused.status == StatusCode::PAYLOAD_TOO_LARGE {
                refused.detail = format!(
                    "the files are too large to send (limit: {LIMIT} bytes): pass only the changed files; {WAY_OUT}"
                );
            }
            refused.into()
        }
        Err(error) => anyhow!("{error:#}; {WAY_OUT}"),
    }
}
