//! `ombre override` and `ombre route`: what people decide beside the releases. Each command changes one thing and leaves the
//! others as they are.

use anyhow::bail;
use ombre_api::messages::OverridesResponse;
use ombre_api::timestamp::short;
use ombre_api::whole::Whole;
use ombre_delivery::policies::overrides::{FLEET, place, sentence_in_force, sentence_of};
use ombre_release::duration::Moment;
use ombre_runtime::terminal::escaped;
use serde_json::{Value, json};

use super::actor::ActorArgs;
use super::controller_client::{ControllerArgs, ControllerClient, service_name, typed};
use super::output::OutputFormat;
use super::propagation::Followers;
use super::table::headed;
use super::values::until;

/// `ombre override`.
#[derive(Clone, Debug, clap::Args)]
pub(crate) struct OverrideArgs {
    /// What to do.
    #[command(subcommand)]
    pub subcommand: OverrideSubcommand,
}

/// The subcommands of `ombre override`.
#[derive(Clone, Debug, clap::Subcommand)]
pub(crate) enum OverrideSubcommand {
    /// List all overrides, with who set them and why.
    List(ListArgs),
    /// Send a version's requests to another version.
    Send(SendArgs),
    /// Reject writes to a version with 503 until the given time.
    Freeze(FreezeArgs),
    /// Remove the overrides of a version, or of a whole service.
    End(EndArgs),
}

/// `ombre override list`.
#[derive(Clone, Debug, clap::Args)]
pub(crate) struct ListArgs {
    /// The controller.
    #[command(flatten)]
    pub at: ControllerArgs,
}

/// `ombre override send`.
#[derive(Clone, Debug, clap::Args)]
pub(crate) struct SendArgs {
    /// The controller.
    #[command(flatten)]
    pub at: ControllerArgs,
    /// The name of the service.
    pub service: String,
    /// The version to take out of service.
    #[arg(id = "of", value_name = "VERSION")]
    pub version: String,
    /// The version that receives its requests. VERSION itself keeps a version with `degrade_to` serving.
    #[arg(long)]
    pub to: String,
    /// Who decides, and why.
    #[command(flatten)]
    pub by: ActorArgs,
}

/// `ombre override freeze`.
#[derive(Clone, Debug, clap::Args)]
pub(crate) struct FreezeArgs {
    /// The controller.
    #[command(flatten)]
    pub at: ControllerArgs,
    /// The name of the service.
    pub service: String,
    /// The version to freeze.
    #[arg(id = "of", value_name = "VERSION")]
    pub version: String,
    /// When the freeze expires: a duration (`10m`), a UTC time (`2026-12-01T08:00:00Z`, `10:03`) or a time with an
    /// offset (`10:03+01:00`).
    #[arg(long, visible_alias = "for", value_name = "TIME", value_parser = until)]
    pub until: Moment,
    /// Who decides, and why.
    #[command(flatten)]
    pub by: ActorArgs,
}

/// `ombre override end`.
#[derive(Clone, Debug, clap::Args)]
pub(crate) struct EndArgs {
    /// The controller.
    #[command(flatten)]
    pub at: ControllerArgs,
    /// The name of the service.
    pub service: String,
    /// The version whose overrides to remove. If omitted, removes all of the service's overrides, including those on
    /// routes.
    #[arg(id = "of", value_name = "VERSION")]
    pub version: Option<String>,
    /// Who decides, and why.
    #[command(flatten)]
    pub by: ActorArgs,
}

/// `ombre route`.
#[derive(Clone, Debug, clap::Args)]
pub(crate) struct RouteArgs {
    /// What to do.
    #[command(subcommand)]
    pub subcommand: RouteSubcommand,
}

/// The subcommands of `ombre route`.
#[derive(Clone, Debug, clap::Subcommand)]
pub(crate) enum RouteSubcommand {
    /// Disable a route, so that its requests get 404.
    Off(RouteOffArgs),
    /// Enable a disabled route.
    On(RouteOnArgs),
}

/// `ombre route off`.
#[derive(Clone, Debug, clap::Args)]
pub(crate) struct RouteOffArgs {
    /// The controller.
    #[command(flatten)]
    pub at: ControllerArgs,
    /// The name of the route in the policy.
    pub route: String,
    /// When to enable the route again: a duration (`10m`), a UTC time (`2026-12-01T08:00:00Z`, `10:03`) or a time with
    /// an offset (`10:03+01:00`). If omitted, it stays disabled until `ombre route on`.
    #[arg(long, visible_alias = "for", value_name = "TIME", value_parser = until)]
    pub until: Option<Moment>,
    /// Who decides, and why.
    #[command(flatten)]
    pub by: ActorArgs,
}

/// `ombre route on`.
#[derive(Clone, Debug, clap::Args)]
pub(crate) struct RouteOnArgs {
    /// The controller.
    #[command(flatten)]
    pub at: ControllerArgs,
    /// The name of the route in the policy.
    pub route: String,
    /// Who decides, and why.
    #[command(flatten)]
    pub by: ActorArgs,
}

/// `ombre blackout`.
#[derive(Clone, Debug, clap::Args)]
pub(crate) struct BlackoutArgs {
    /// The controller.
    #[command(flatten)]
    pub at: ControllerArgs,
    /// Pass `end` to lift the blackout early.
    #[arg(value_enum, value_name = "end")]
    pub end: Option<BlackoutEnd>,
    /// When the blackout expires: a duration (`8h`), a UTC time (`2026-12-01T08:00:00Z`, `10:03`) or a time with an
    /// offset (`10:03+01:00`).
    #[arg(
        long,
        visible_alias = "for",
        value_name = "TIME",
        value_parser = until,
        required_unless_present = "end",
        conflicts_with = "end"
    )]
    pub until: Option<Moment>,
    /// Who decides, and why.
    #[command(flatten)]
    pub by: ActorArgs,
}

/// The word that ends a blackout.
#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
pub(crate) enum BlackoutEnd {
    /// Let rollouts continue.
    End,
}

/// Begins or ends a blackout.
pub(crate) fn blackout(args: &BlackoutArgs, output: OutputFormat) -> anyhow::Result<()> {
    let until = args.until.map(|until| json!({ "until": until }));
    patch(&args.at, &args.by, json!({ "blackout": until }), output)
}

/// Changes or shows overrides.
pub(crate) fn run(args: &OverrideArgs, output: OutputFormat) -> anyhow::Result<()> {
    let (at, by, change) = match &args.subcommand {
        OverrideSubcommand::List(args) => {
            let client = ControllerClient::new(&args.at)?;
            let answer: Whole<OverridesResponse> = typed(client.get("/v1/overrides"))?;
            return output.print(&answer, overrides_text(&answer));
        }
        OverrideSubcommand::Send(args) => {
            let SendArgs { version, to, .. } = args;
            let degraded = json!({ "degraded": { version: to } });
            (&args.at, &args.by, of_service(&args.service, degraded)?)
        }
        OverrideSubcommand::Freeze(args) => {
            let FreezeArgs { version, until, .. } = args;
            let frozen = json!({ "frozen": { version: { "until": until } } });
            (&args.at, &args.by, of_service(&args.service, frozen)?)
        }
        OverrideSubcommand::End(args) => {
            let version = args.version.as_ref().map(
                |version| json!({ "degraded": { version: null }, "frozen": { version: null } }),
            );
            let change = of_service(&args.service, version.unwrap_or_default())?;
            (&args.at, &args.by, change)
        }
    };
    patch(at, by, change, output)
}

/// Switches a route off or on.
pub(crate) fn route(args: &RouteArgs, output: OutputFormat) -> anyhow::Result<()> {
    let (at, by, route, change) = match &args.subcommand {
        RouteSubcommand::Off(args) => {
            let until = args.until.map(|until| json!({ "until": until }));
            let change = until.unwrap_or(Value::Bool(true));
            (&args.at, &args.by, &args.route, change)
        }
        RouteSubcommand::On(args) => (&args.at, &args.by, &args.route, Value::Null),
    };
    patch(at, by, json!({ "routes": { route: change } }), output)
}

fn of_service(service: &str, change: Value) -> anyhow::Result<Value> {
    Ok(json!({ "services": { service_name(service)?: change } }))
}

/// Sends a change, waits a moment until every Envoy does it, and prints all overrides as they are then.
fn patch(
    at: &ControllerArgs,
    by: &ActorArgs,
    mut change: Value,
    output: OutputFormat,
) -> anyhow::Result<()> {
    if let Some(fields) = change.as_object_mut() {
        fields.insert("actor".to_owned(), by.actor().into());
        fields.insert("reason".to_owned(), by.reason.as_str().into());
    }
    let client = ControllerClient::new(at)?;
    let mut answer: Whole<OverridesResponse> = typed(client.patch("/v1/overrides", &change))?;
    if let Some(text) = useless(&change, &answer) {
        bail!(text);
    }
    let followers = Followers::wait(&client);
    answer
        .json
        .insert("envoys_behind".to_owned(), followers.behind());
    let text = format!("{}\n\n{}", overrides_text(&answer), followers.text());
    output.print(&answer, text)
}

/// Why an override that this change sets does nothing, and what the person can do.
fn useless(change: &Value, answer: &OverridesResponse) -> Option<String> {
    let services = change.get("services").and_then(Value::as_object);
    for (service, fields) in services.into_iter().flatten() {
        for (kind, names) in fields.as_object().into_iter().flatten() {
            let names = names.as_object().into_iter().flatten();
            for (name, _) in names.filter(|(_, value)| !value.is_null()) {
                let place = place(service, kind, name);
                let mut idle = answer.without_effect.iter();
                if let Some(problem) = idle.find(|problem| problem.path == place) {
                    return Some(format!(
                        "the override was saved but currently has no effect: {}. To remove it, run `ombre override end {service} {name} --reason WHY`",
                        escaped(&problem.message)
                    ));
                }
            }
        }
    }
    None
}

fn overrides_text(answer: &OverridesResponse) -> String {
    if answer.overrides.is_empty() {
        return "no overrides".to_owned();
    }
    let rows = answer.overrides.iter().map(|entry| {
        let place = place(&entry.service, &entry.field, &entry.name);
        let has_effect = answer.without_effect.iter().all(|it| it.path != place);
        let holds = sentence_of(&entry.field, &entry.name, &entry.value);
        [
            match entry.service.as_str() {
                FLEET => "all".to_owned(),
                service => service.to_owned(),
            },
            short(entry.since),
            entry.actor.clone(),
            sentence_in_force(has_effect, holds),
            entry.reason.clone(),
        ]
    });
    headed(["SERVICE", "SINCE", "SET BY", "OVERRIDE", "REASON"], rows)
}

#[cfg(test)]
mod tests {
    use ombre_language::problem::Problem;

    use super::*;

    #[test]
    fn override_without_effect_is_no_success() {
        let problem = |path: &str| OverridesResponse {
            revision: Default::default(),
            overrides: Vec::new(),
            without_effect: vec![Problem {
                path: path.to_owned(),
                ..Problem::of_file("overrides", "v1 has taken over")
            }],
        };
        let send =
            json!({ "services": { "shop": { "degraded": { "v1": "v2" } } }, "reason": "slow" });
        let end = json!({ "services": { "shop": { "degraded": { "v1": null } } } });
        let all = json!({ "services": { "shop": null } });
        let own = problem("services.shop.degraded.v1");
        for (name, change, answer, expected) in [
            ("this one", &send, &own, true),
            (
                "another one",
                &send,
                &problem("services.shop.degraded.v3"),
                false,
            ),
            ("its end", &end, &own, false),
            ("the end of all", &all, &own, false),
        ] {
            let found = useless(change, answer);
            assert_eq!(found.is_some(), expected, "{name}: {found:?}");
        }
        let entry = json!({ "service": "shop", "field": "degraded", "name": "v1", "value": "v2", "actor": "", "reason": "", "since": 0 });
        let mut answer = own;
        answer.overrides = vec![serde_json::from_value(entry).unwrap()];
        let text = overrides_text(&answer);
        assert!(
            text.contains("currently inactive: requests to v1 are rerouted to v2"),
            "{text}"
        );
    }
}
