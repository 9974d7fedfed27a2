//! The commands to a release: `ombre promote`, `approve`, `accept`, `pause`, `resume`, `rollback`, `set-weight`,
//! `follow-policy` and `unlock`.

use std::collections::{BTreeMap, BTreeSet};

use anyhow::bail;
use ombre_access::ServicePatterns;
use ombre_api::builds::SlotUsage;
use ombre_api::error::ErrorCode;
use ombre_api::messages::{CommandRequest, Running};
use ombre_api::records::Backlog;
use ombre_api::services::CommandResponse;
use ombre_api::whole::Whole;
use ombre_plan::share::Share;
use ombre_release::duration::Millis;
use ombre_release::machine::{Command, PhaseName};
use ombre_runtime::terminal::escaped;
use serde_json::{Value, json};

use super::actor::ActorArgs;
use super::controller_client::{
    ControllerArgs, ControllerClient, Refused, is_not_found, service_path, typed,
};
use super::exit::Ended;
use super::output::OutputFormat;
use super::propagation::wait_until;
use super::release::{self, ReleaseArgs};
use super::values::{duration, share};
use super::wait::{self, WaitFor, Wanted};

/// What a command did to one release.
/// The response to a command.
struct Outcome {
    response: Whole<CommandResponse>,
    /// How many Envoys run its result. `None` once the controller does not answer any more.
    envoys: Option<Running>,
}

/// A command to a release.
#[derive(Clone, Debug, clap::Args)]
pub(crate) struct CommandArgs {
    /// The controller.
    #[command(flatten)]
    pub at: ControllerArgs,
    /// The name of the service, or a pattern that selects several releases: `'*'`, `'shop-*'`.
    pub service: String,
    /// Who gives the command, and why.
    #[command(flatten)]
    pub by: ActorArgs,
    /// Run only if the release is in this phase, such as `ramping`.
    #[arg(long, value_name = "PHASE", value_parser = phase)]
    pub if_phase: Option<PhaseName>,
    /// Run only if the candidate has this share, in percent.
    #[arg(long, value_name = "PERCENT", value_parser = share)]
    pub if_weight: Option<Share>,
    /// An idempotency key: the command runs only once, however often it is sent with this ID. Give each pipeline step
    /// its own, such as `$RUN-promote-2`.
    #[arg(long)]
    pub id: Option<String>,
    /// The gate that `approve` opens.
    #[arg(skip)]
    pub gate: Option<String>,
    /// Whether `set-weight` may give users to a build that has failed.
    #[arg(skip)]
    pub overrules_failure: bool,
}

/// `ombre approve`.
#[derive(Clone, Debug, clap::Args)]
pub(crate) struct ApproveArgs {
    /// The command.
    #[command(flatten)]
    pub command: CommandArgs,
    /// Open this gate manually instead of approving the step.
    #[arg(long, value_name = "NAME")]
    pub gate: Option<String>,
}

/// `ombre promote`.
#[derive(Clone, Debug, clap::Args)]
pub(crate) struct PromoteArgs {
    /// The command.
    #[command(flatten)]
    pub command: CommandArgs,
    /// Wait until the release is stable. Uses the exit codes of `ombre wait`.
    #[arg(long)]
    pub wait: bool,
    /// The maximum time to wait.
    #[arg(
        long,
        value_name = "DURATION",
        default_value = "30m",
        value_parser = duration,
        requires = "wait"
    )]
    pub timeout: Millis,
}

/// `ombre pause`.
#[derive(Clone, Debug, clap::Args)]
pub(crate) struct PauseArgs {
    /// The command.
    #[command(flatten)]
    pub command: CommandArgs,
    /// Also disable automatic rollback, even if the candidate fails. Expires after `--for`.
    #[arg(long)]
    pub unguarded: bool,
    /// How long automatic rollback stays disabled, at most `24h`.
    #[arg(
        long = "for",
        value_name = "DURATION",
        default_value = "1h",
        value_parser = duration,
        requires = "unguarded"
    )]
    pub span: Millis,
}

/// `ombre rollback`.
#[derive(Clone, Debug, clap::Args)]
pub(crate) struct RollbackArgs {
    /// The command.
    #[command(flatten)]
    pub command: CommandArgs,
    /// Switch immediately, without freezing writes or applying the sync log. Candidate writes that have not reached the
    /// stable version are lost; their count is printed first.
    #[arg(long)]
    pub force: bool,
}

/// `ombre set-weight`.
#[derive(Clone, Debug, clap::Args)]
pub(crate) struct SetWeightArgs {
    /// The command.
    #[command(flatten)]
    pub command: CommandArgs,
    /// The candidate's share in percent, with at most three decimals.
    #[arg(value_parser = share)]
    pub weight: Share,
    /// Give users to a build that has failed.
    #[arg(long)]
    pub force: bool,
}

/// `ombre promote`. Of two persons who promote the same step at the same time, one is refused.
pub(crate) fn promote(args: &PromoteArgs, output: OutputFormat) -> anyhow::Result<Ended> {
    let PromoteArgs { command, .. } = args;
    if !args.wait {
        return run(command, Command::Promote, output);
    }
    let client = ControllerClient::new(&command.at)?;
    let promoted = send(&client, command, &command.service, Command::Promote)?;
    output.remark(answer_text(&promoted));
    let wanted = Wanted::of(&command.service, WaitFor::Stable);
    wait::until(&client, &wanted, args.timeout, output)
}

/// `ombre approve`.
pub(crate) fn approve(args: &ApproveArgs, output: OutputFormat) -> anyhow::Result<Ended> {
    let command = CommandArgs {
        gate: args.gate.clone(),
        ..args.command.clone()
    };
    run(&command, Command::Approve, output)
}

/// `ombre set-weight`.
pub(crate) fn set_weight(args: &SetWeightArgs, output: OutputFormat) -> anyhow::Result<Ended> {
    let command = CommandArgs {
        overrules_failure: args.force,
        ..args.command.clone()
    };
    run(&command, Command::SetWeight(args.weight), output)
}

/// `ombre pause`.
pub(crate) fn pause(args: &PauseArgs, output: OutputFormat) -> anyhow::Result<Ended> {
    let command = match args.unguarded {
        true => Command::Unguard(args.span),
        false => Command::Pause,
    };
    run(&args.command, command, output)
}

/// `ombre rollback`.
pub(crate) fn rollback(args: &RollbackArgs, output: OutputFormat) -> anyhow::Result<Ended> {
    let CommandArgs {
        at, service, by, ..
    } = &args.command;
    match run(
        &args.command,
        Command::Rollback { force: args.force },
        output,
    ) {
        Err(error) if is_not_found(&error) && has_previous_build(&args.command) => {
            release::run(&ReleaseArgs::undo(at, service, by), output)
        }
        ended => ended,
    }
}

/// Whether a rollback without a candidate means an undo. Conditions and IDs refer to a release, which has ended.
fn has_previous_build(args: &CommandArgs) -> bool {
    let status = ControllerClient::new(&args.at).and_then(|client| client.builds(&args.service));
    let is_plain = args.if_phase.is_none() && args.if_weight.is_none() && args.id.is_none();
    is_plain
        && status.is_ok_and(|it| it.view.slots.usage == SlotUsage::Previous && !it.later_attempt)
}

/// Sends the command to each service that is meant, waits once for the Envoys, and prints what it did.
pub(crate) fn run(
    args: &CommandArgs,
    command: Command,
    output: OutputFormat,
) -> anyhow::Result<Ended> {
    let client = ControllerClient::new(&args.at)?;
    if !args.service.contains('*') {
        let mut release = carry_out(&client, args, &args.service, command, output)?;
        confirm(&client, vec![&mut release]);
        output.print(&release.response, answer_text(&release))?;
        return Ok(Ended::Done);
    }
    let mut ended = Ended::Done;
    let mut answers = Vec::new();
    // In an emergency one refusal must not stop the rest, and no service waits for the Envoys of another.
    for service in matching(&client, &args.service, command)? {
        let answer = carry_out(&client, args, &service, command, output);
        answers.push(answer.map_err(|error| {
            if !is_done_already(&error) {
                ended = Ended::Failed;
            }
            (service, format!("{error:#}"))
        }));
    }
    confirm(&client, answers.iter_mut().flatten().collect());
    let shown = answers.iter().map(|answer| match answer {
        Ok(outcome) => (json!(outcome.response), answer_text(outcome)),
        Err((service, error)) => (
            json!({ "service": service, "error": error }),
            format!("{service}: {}", escaped(error)),
        ),
    });
    let (answers, lines): (Vec<_>, Vec<_>) = shown.unzip();
    output.print(&json!({ "services": answers }), lines.join("\n"))?;
    Ok(ended)
}

/// Whether a service refuses the command because it is already as the command would make it.
fn is_done_already(error: &anyhow::Error) -> bool {
    let refused = error.downcast_ref::<Refused>();
    refused.is_some_and(|it| it.code == Some(ErrorCode::AlreadyDone))
}

/// The services with a release whose names match.
fn matching(
    client: &ControllerClient,
    pattern: &str,
    command: Command,
) -> anyhow::Result<Vec<String>> {
    let wanted = ServicePatterns::new(vec![pattern.to_owned()]);
    let mut answer = client.services()?;
    // A controller that has just started does not know its releases yet.
    wait_until(|| {
        if !answer.has_begun
            && let Ok(next) = client.services()
        {
            answer = next;
        }
        answer.has_begun
    });
    if !answer.has_begun {
        bail!("the controller is starting: try again");
    }
    let (mut releases, mut groups) = (answer.view.services, BTreeSet::new());
    releases.retain(|release| wanted.contain(&release.service));
    // The members of a group take a step together, and must not take one each.
    releases.retain(|release| {
        command != Command::Promote
            || release.group.is_none()
            || groups.insert((release.group.clone(), release.share))
    });
    let names = Vec::from_iter(releases.into_iter().map(|release| release.service));
    if names.is_empty() {
        bail!(
            "no service with a `rollout` matches `{pattern}` and has a candidate: use `ombre blackout` to hold future builds"
        );
    }
    Ok(names)
}

/// Sends the command. A forced rollback first tells how many writes are lost.
fn carry_out(
    client: &ControllerClient,
    args: &CommandArgs,
    service: &str,
    command: Command,
    output: OutputFormat,
) -> anyhow::Result<Outcome> {
    if !matches!(command, Command::Rollback { force: true }) {
        return send(client, args, service, command);
    }
    let Backlog { waiting, .. } = typed(client.get(&service_path(service, "/sync-log")?))?;
    output.remark(format_args!(
        "discarding {waiting} sync log entries that the stable version does not have yet"
    ));
    let mut release = send(client, args, service, command)?;
    release
        .response
        .json
        .insert("given_up".to_owned(), waiting.into());
    Ok(release)
}

/// Waits a moment until every Envoy runs what was decided for these releases, and notes how many do: `null` when the
/// controller does not answer any more. The commands are carried out in any case.
fn confirm(client: &ControllerClient, mut open: Vec<&mut Outcome>) {
    wait_until(|| {
        open.retain(|outcome| !is_running(outcome));
        let now = match &open[..] {
            [] => return true,
            [one] => client
                .release(&one.response.release.service)
                .map(|it| vec![it.view.release]),
            _ => client.services().map(|it| it.view.services),
        };
        let now = now
            .into_iter()
            .flatten()
            .map(|it| (it.service, it.envoys))
            .collect();
        open.iter_mut()
            .for_each(|outcome| note_envoys(outcome, &now));
        open.iter().all(|outcome| is_running(outcome))
    });
}

/// Sends the command, and returns the release as it is then. `promote` and `approve` mean only the step that is there now.
fn send(
    client: &ControllerClient,
    args: &CommandArgs,
    service: &str,
    command: Command,
) -> anyhow::Result<Outcome> {
    let found = match command {
        // A release that cannot be shown cannot be promoted either, and that answer has the reason.
        Command::Promote | Command::Approve => {
            client.release(service).ok().map(|it| it.view.release)
        }
        _ => None,
    };
    let body = CommandRequest {
        command,
        actor: Some(args.by.actor()),
        reason: args.by.reason.clone(),
        if_phase: args.if_phase.or(found.as_ref().map(|found| found.phase)),
        if_weight: args.if_weight.or(found.map(|found| found.share)),
        force: args.overrules_failure,
        gate: args.gate.clone(),
        id: args.id.clone(),
    };
    let response: Whole<CommandResponse> =
        typed(client.post(&service_path(service, "/commands")?, &body))?;
    Ok(Outcome {
        envoys: Some(response.release.envoys),
        response,
    })
}

fn is_running(outcome: &Outcome) -> bool {
    outcome.envoys.is_some_and(|it| it.running >= it.serving)
}

/// Updates how many Envoys run it. That is unknown when `now` lacks the service.
fn note_envoys(outcome: &mut Outcome, now: &BTreeMap<String, Running>) {
    outcome.envoys = now.get(&outcome.response.release.service).copied();
    let json = &mut outcome.response.json;
    json.insert("envoys".to_owned(), json!(outcome.envoys));
}

/// What the command did, who runs it, and what comes next; or why it did nothing.
fn answer_text(outcome: &Outcome) -> String {
    let Running { serving, running } = outcome.envoys.unwrap_or_default();
    let CommandResponse {
        done,
        moved,
        release,
    } = &*outcome.response;
    let envoys = match serving {
        _ if !moved => String::new(),
        _ if outcome.envoys.is_none() => {
            "; propagation status unknown, see `ombre envoys`".to_owned()
        }
        0 => "; no Envoy is connected".to_owned(),
        all if all == running => format!("; {all}/{all} Envoys updated"),
        all => format!("; {running}/{all} Envoys updated, see `ombre envoys`"),
    };
    let [service, done, next] = [&release.service, done, &release.next].map(|it| escaped(it));
    format!("{service}: {done}{envoys}\nnext: {next}")
}

fn phase(text: &str) -> Result<PhaseName, String> {
    serde_json::from_value(Value::from(text)).map_err(|_| {
        let names = <PhaseName as strum::VariantNames>::VARIANTS;
        format!("expected one of {}", names.join(", "))
    })
}

#[cfg(test)]
mod tests {
    use ombre_engine::testing::Story;

    use super::*;

    #[test]
    fn refusal_is_no_failure_when_nothing_is_left_to_do() {
        for (code, expected) in [
            (Some(ErrorCode::AlreadyDone), true),
            (Some(ErrorCode::Conflict), false),
            (None, false),
        ] {
            let refused = Refused {
                status: 409,
                code,
                detail: "no".to_owned(),
                problems: Vec::new(),
            };
            assert_eq!(is_done_already(&refused.into()), expected, "{code:?}");
        }
        assert!(!is_done_already(&anyhow::anyhow!("no answer")));
    }

    #[test]
    fn answer_says_how_many_envoys_run_it() {
        let envoys = |serving: u64, running: u64| json!({ "serving": serving, "running": running });
        for (name, now, expected) in [
            (
                "all",
                json!({ "shop": envoys(2, 2) }),
                "; 2/2 Envoys updated",
            ),
            (
                "of many",
                json!({ "other": envoys(1, 1), "shop": envoys(3, 1) }),
                "; 1/3 Envoys updated",
            ),
            ("no answer", json!({}), "; propagation status unknown"),
        ] {
            let response = CommandResponse {
                done: "moved".to_owned(),
                moved: true,
                release: Story::new("").detail(|_| {}).release,
            };
            let mut release = Outcome {
                response: Whole::of(&response).unwrap(),
                envoys: Some(Running {
                    serving: 2,
                    running: 0,
                }),
            };
            note_envoys(&mut release, &serde_json::from_value(now).unwrap());
            let text = answer_text(&release);
            assert!(
                text.starts_with(&format!("shop: moved{expected}")),
                "{name}: {text}"
            );
            assert_eq!(is_running(&release), name == "all", "{name}");
        }
    }
}
