//! `ombre experiment import`: streams a file of events to the controller, in batches. Importing it again is harmless.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::fs::File;
use std::io::{self, Read};
use std::path::PathBuf;
use std::time::Duration;

use anyhow::{Context, bail, ensure};
use ombre_api::experiments::{
    EventAction, EventFindings, EventReceipt, ExperimentList, RowProblem,
};
use ombre_api::timestamp::short;
use ombre_experiments::event_file::row::{Dialect, Field, FileError, Place, Row};
use ombre_experiments::event_file::{self, Clock, Decimal, Zone};
use ombre_release::duration::Moment;
use ombre_runtime::clock::wall;
use serde::Serialize;
use serde_json::json;
use serde_json::value::{RawValue, to_raw_value};

use crate::cli::controller_client::{
    ControllerArgs, ControllerClient, Refused, service_path, typed,
};
use crate::cli::output::OutputFormat;

/// Live events and exposures wait for the commit of a batch, so it is kept short.
const BATCH_ROWS: usize = 2000;
const BATCH_BYTES: usize = 900 << 10;
/// The seconds before each further attempt while the store is unavailable.
const BACKOFF: [u64; 4] = [1, 2, 4, 8];

/// `ombre experiment import`.
#[derive(Clone, Debug, clap::Args)]
pub(crate) struct ImportArgs {
    /// The controller.
    #[command(flatten)]
    at: ControllerArgs,
    /// The file, or `-` for standard input. Events have the fields `id`, `event`, `unit`, `value` and `at`.
    file: PathBuf,
    /// The service that the events belong to. Defaults to the only one with experiments.
    #[arg(long)]
    service: Option<String>,
    /// Check the events and look up their units, but store nothing.
    #[arg(long)]
    dry_run: bool,
    /// Overwrite stored events that have the same name and ID.
    #[arg(long)]
    replace: bool,
    /// Delete stored events that have the same name and ID, and the same unit if a row has one.
    #[arg(long, conflicts_with = "replace")]
    delete: bool,
    /// Read a field from another column, such as `unit=customer`. `at=now` uses the current time. Can be repeated.
    #[arg(long, value_name = "FIELD=NAME", value_parser = column)]
    column: Vec<(Field, String)>,
    /// The name of events that have none.
    #[arg(long, value_name = "NAME")]
    event: Option<String>,
    /// The zone of times without an offset, such as `UTC` or `Europe/Berlin`.
    #[arg(long, value_name = "ZONE")]
    timezone: Option<Zone>,
    /// The format of times, such as `%m/%d/%Y %H:%M`.
    #[arg(long, value_name = "FORMAT")]
    time_format: Option<String>,
    /// The decimal separator, for values such as `1,234`.
    #[arg(long)]
    decimal: Option<Decimal>,
}

/// What became of the rows so far.
#[derive(Default, Serialize)]
struct Summary {
    dry_run: bool,
    rows: usize,
    new: usize,
    known: usize,
    unmatched: Option<usize>,
    rejected: usize,
    ignored: usize,
    without_time: usize,
    /// The sum of the values of the new and known events, to compare with the source.
    total: f64,
    /// The first and the last time, in Unix milliseconds.
    period: Option<[u64; 2]>,
    problems: Vec<Problem>,
    #[serde(skip)]
    first_rejection: Option<String>,
}

/// Rows that were skipped for one reason.
#[derive(Serialize)]
struct Problem {
    first: String,
    rows: usize,
    detail: String,
}

struct Upload<'a> {
    args: &'a ImportArgs,
    client: ControllerClient,
    path: String,
    rows: Vec<(Place, Row)>,
    body: Vec<Box<RawValue>>,
    bytes: usize,
    summary: Summary,
}

pub(super) fn run(args: &ImportArgs, output: OutputFormat) -> anyhow::Result<()> {
    let unreadable = || format!("cannot read `{}`", args.file.display());
    let input: Box<dyn Read> = if args.file.as_os_str() == "-" {
        Box::new(io::stdin())
    } else {
        Box::new(File::open(&args.file).with_context(unreadable)?)
    };
    let (mut upload, mut sent) = (Upload::new(args)?, Ok(()));
    let read = event_file::read(input, &args.dialect(), |place, row| {
        sent = upload.push(place, row);
        sent.is_ok()
    });
    if matches!(read, Err(FileError::Row(..))) {
        upload.rows.clear();
    }
    let done = sent
        .and_then(|()| upload.flush())
        .and(read.with_context(unreadable));
    let summary = &upload.summary;
    if done.is_ok() || summary.rows > 0 {
        output.print(summary, &upload)?;
    }
    done?;
    if let Some(first) = &summary.first_rejection {
        bail!(
            "{first} ({} of {} rows rejected; importing the fixed file counts no event twice)",
            summary.rejected,
            summary.rows
        );
    }
    ensure!(
        summary.ignored < summary.rows.max(1),
        "no row belongs to a goal of a running experiment"
    );
    Ok(())
}

impl ImportArgs {
    fn dialect(&self) -> Dialect {
        Dialect {
            clock: Clock {
                now_ms: wall().unix_millis(),
                zone: self.timezone.clone(),
                format: self.time_format.clone(),
            },
            decimal: self.decimal,
            columns: self.column.clone(),
            event: self.event.clone(),
            ids_only: self.delete,
            is_export: true,
        }
    }

    fn action(&self) -> Option<EventAction> {
        let flags = [
            (self.dry_run, EventAction::Check),
            (self.delete, EventAction::Delete),
            (self.replace, EventAction::Replace),
        ];
        flags
            .into_iter()
            .find_map(|(is_set, action)| is_set.then_some(action))
    }
}

impl<'a> Upload<'a> {
    fn new(args: &'a ImportArgs) -> anyhow::Result<Self> {
        let client = ControllerClient::new(&args.at)?;
        let service = args
            .service
            .clone()
            .map_or_else(|| only_service(&client), Ok)?;
        let action = args
            .action()
            .map(|action| format!("/{}", <&str>::from(action)));
        let query = if args.delete { "?ids-only=true" } else { "" };
        Ok(Self {
            path: service_path(
                &service,
                &format!("/events{}{query}", action.unwrap_or_default()),
            )?,
            summary: Summary {
                dry_run: args.dry_run,
                ..Summary::default()
            },
            rows: Vec::new(),
            body: Vec::new(),
            bytes: 0,
            client,
            args,
        })
    }

    /// Of an invalid row only the name is sent, so that the controller rejects and counts it too.
    fn push(&mut self, place: Place, row: Row) -> anyhow::Result<()> {
        let text = match &row {
            Ok(parsed) => to_raw_value(parsed)?,
            Err(invalid) => to_raw_value(&json!({ "event": invalid.event }))?,
        };
        self.bytes += text.get().len();
        self.body.push(text);
        self.rows.push((place, row));
        if self.rows.len() >= BATCH_ROWS || self.bytes >= BATCH_BYTES {
            self.flush()
        } else {
            Ok(())
        }
    }

    fn flush(&mut self) -> anyhow::Result<()> {
        let Some((first, _)) = self.rows.first() else {
            return Ok(());
        };
        let found = self
            .post()
            .with_context(|| format!("the import stopped at {first}, and is safe to repeat"))?;
        self.summary.add(&self.rows, &found);
        self.rows.clear();
        self.body.clear();
        self.bytes = 0;
        Ok(())
    }

    fn post(&self) -> anyhow::Result<EventFindings> {
        let mut answer = self.client.post(&self.path, &self.body);
        for seconds in BACKOFF {
            if answer.as_ref().is_err_and(|error| {
                matches!(error.downcast_ref(), Some(Refused { status: 503, .. }))
            }) {
                std::thread::sleep(Duration::from_secs(seconds));
                answer = self.client.post(&self.path, &self.body);
            }
        }
        match self.args.action() {
            Some(_) => typed(answer),
            None => typed::<EventReceipt>(answer).map(Into::into),
        }
    }
}

impl Summary {
    const MAX_PROBLEMS: usize = 20;

    fn add(&mut self, rows: &[(Place, Row)], found: &EventFindings) {
        self.rows += rows.len();
        self.new += found.new;
        self.known += found.known;
        self.rejected += found.rejected.len();
        self.ignored += found.ignored.len();
        self.unmatched = found
            .unmatched
            .map(|more| more + self.unmatched.unwrap_or(0));
        if let (None, Some(problem)) = (&self.first_rejection, found.rejected.first()) {
            self.first_rejection = rows
                .get(problem.row)
                .map(|(place, row)| format!("{place}: {}", reason(row, &problem.detail)));
        }
        let skipped: BTreeMap<_, _> = found
            .rejected
            .iter()
            .chain(&found.ignored)
            .map(|RowProblem { row, detail }| (*row, detail))
            .collect();
        for (at, (place, row)) in rows.iter().enumerate() {
            match (row, skipped.get(&at)) {
                (_, Some(detail)) => self.note(*place, &reason(row, detail)),
                (Err(_), None) => {}
                (Ok(parsed), None) => {
                    self.total += parsed.value.unwrap_or(0.0);
                    self.without_time += usize::from(parsed.at.is_none());
                    if let Some(at) = parsed.at {
                        self.period = Some(
                            self.period
                                .map_or([at; 2], |[first, last]| [first.min(at), last.max(at)]),
                        );
                    }
                }
            }
        }
    }

    fn note(&mut self, place: Place, detail: &str) {
        if let Some(known) = self
            .problems
            .iter_mut()
            .find(|known| known.detail == detail)
        {
            known.rows += 1;
        } else if self.problems.len() < Self::MAX_PROBLEMS {
            self.problems.push(Problem {
                first: place.to_string(),
                rows: 1,
                detail: detail.to_owned(),
            });
        }
    }
}

impl fmt::Display for Upload<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Summary {
            rows,
            new,
            known,
            rejected,
            ignored,
            total,
            without_time,
            ..
        } = self.summary;
        let stored = if self.args.delete {
            format!("{known} deleted, {new} not found")
        } else if self.args.replace {
            format!("{known} replaced, {new} added")
        } else {
            format!("{new} accepted, {known} duplicates")
        };
        let mode = if self.args.dry_run { " (dry run)" } else { "" };
        write!(
            f,
            "{rows} rows: {stored}, {rejected} rejected, {ignored} ignored{mode}"
        )?;
        if total != 0.0 {
            write!(f, "\nthe values total {total:.2}")?;
        }
        if let Some([first, last]) = self
            .summary
            .period
            .map(|ends| ends.map(|at| short(Moment::from_unix_millis(at))))
        {
            write!(f, "\nthe times are from {first} to {last}")?;
        }
        if without_time > 0 && !self.args.delete {
            write!(
                f,
                "\n{without_time} events have no time, and count as of now; `--column at=NAME` names their column"
            )?;
        }
        if let Some(unmatched) = self
            .summary
            .unmatched
            .filter(|count| *count > 0 && !self.args.delete)
        {
            write!(f, "\n{unmatched} events match no unit yet")?;
        }
        self.summary.problems.iter().try_for_each(
            |Problem {
                 first,
                 rows,
                 detail,
             }| match rows - 1 {
                0 => write!(f, "\n{first}: {detail}"),
                more => write!(f, "\n{first} and {more} more: {detail}"),
            },
        )
    }
}

/// The controller saw only the name of a row that was invalid here.
fn reason(row: &Row, answered: &str) -> String {
    row.as_ref()
        .map_or_else(|invalid| invalid.error.to_string(), |_| answered.to_owned())
}

fn only_service(client: &ControllerClient) -> anyhow::Result<String> {
    let list: ExperimentList = typed(client.get("/v1/experiments"))
        .context("cannot find the service, so pass `--service`")?;
    let services: BTreeSet<_> = list
        .experiments
        .into_iter()
        .map(|experiment| experiment.service)
        .collect();
    match Vec::from_iter(services).as_slice() {
        [only] => Ok(only.clone()),
        [] => bail!("no service has an experiment"),
        several => bail!(
            "several services have experiments: pass `--service` with one of `{}`",
            several.join("`, `")
        ),
    }
}

fn column(text: &str) -> anyhow::Result<(Field, String)> {
    let pair = text
        .split_once('=')
        .and_then(|(field, name)| Some((field.parse().ok()?, name.to_owned())));
    pair.context("write FIELD=NAME, where FIELD is `id`, `event`, `unit`, `value` or `at`")
}
