//! `ombre envoys`: what each Envoy does with the traffic, and whether it follows.

use ombre_api::envoys::EnvoyList;
use ombre_plan::filter_kind::FilterKind;
use ombre_release::duration::Moment;
use ombre_runtime::clock::wall;

use super::controller_client::{ControllerArgs, ControllerClient};
use super::output::OutputFormat;
use super::table::{age, moment, optional, table};

/// `ombre envoys`.
#[derive(Clone, Debug, clap::Args)]
pub(crate) struct EnvoysArgs {
    /// The controller.
    #[command(flatten)]
    pub at: ControllerArgs,
    /// Also show each Envoy's workers, its filter and the numbers of the updates it has applied.
    #[arg(long, short)]
    pub verbose: bool,
}

/// Prints all Envoys.
pub(crate) fn run(args: &EnvoysArgs, output: OutputFormat) -> anyhow::Result<()> {
    let client = ControllerClient::new(&args.at)?;
    let answer = client.envoys()?;
    let verbose = args.verbose || output == OutputFormat::Wide;
    output.print(&answer, envoys_text(&answer, verbose, wall()))
}

fn envoys_text(answer: &EnvoyList, verbose: bool, now: Moment) -> String {
    let heads = ["ENVOY", "STATE", "SEEN", "BEHIND FOR", "STATISTICS", "RUNS"];
    let mut rows = vec![heads.map(str::to_owned)];
    let heads = [
        "POLICY",
        "DECISIONS",
        "WORKERS",
        "READS",
        "REJECTED",
        "XDS",
        "FILTER",
    ];
    let mut internals = vec![heads.map(str::to_owned)];
    for view in &answer.envoys {
        let envoy = &view.envoy;
        let statistics = match view.has_statistics {
            true => "read",
            false => "none",
        };
        rows.push([
            envoy.id.to_string(),
            envoy.presence.to_string(),
            format!("{} ago", age(moment(&envoy.last_seen), now)),
            age(view.behind_since.as_deref().and_then(moment), now),
            statistics.to_owned(),
            view.runs
                .replace("what was decided last", "the latest update"),
        ]);
        let stream = envoy.xds.as_ref().and_then(|xds| xds.streams.first());
        internals.push([
            optional(envoy.applied.policy),
            optional(envoy.applied.decisions),
            optional(envoy.workers),
            envoy.reads.to_string(),
            optional(envoy.rejected),
            optional(stream.map(|stream| &stream.stage)),
            optional(envoy.filter.map(FilterKind::name)),
        ]);
    }
    if rows.len() == 1 {
        return "no Envoy has connected: each needs the filter and the cluster `ombre_controller`, which `ombre init` adds".to_owned();
    }
    let text = table(&rows);
    if !verbose {
        return text.trim_end().to_owned();
    }
    let (left, right) = (text.lines(), table(&internals));
    let width = text.lines().map(|line| line.chars().count()).max();
    let lines = left.zip(right.lines()).map(|(left, right)| {
        let width = width.unwrap_or_default();
        format!("{left:width$}  {right}")
    });
    lines.collect::<Vec<_>>().join("\n")
}

#[cfg(test)]
mod tests {
    use ombre_api::envoys::Presence;
    use ombre_delivery::testing::envoy_view;
    use ombre_plan::document::Revision;

    use super::*;

    #[test]
    fn envoys_show_what_they_do() {
        let now = Moment::from_unix_millis(1_767_225_635_000);
        let mut current = envoy_view("edge-1", Presence::Serving);
        current.envoy.applied.policy = Some(Revision::new(5));
        current.envoy.applied.decisions = Some(Revision::new(6));
        let mut behind = envoy_view("edge-2", Presence::Silent);
        behind.envoy.id.instance = Some("a".to_owned());
        behind.behind_since = Some(behind.envoy.last_seen.clone());
        behind.has_statistics = false;
        behind.runs = "shop with 10% for the candidate, not 20%".to_owned();
        let answer = EnvoyList {
            envoys: vec![current, behind],
        };
        let text = envoys_text(&answer, false, now);
        let lines: Vec<&str> = text.lines().collect();
        let [head, first, second] = lines[..] else {
            panic!("{text}")
        };
        assert!(head.ends_with("STATISTICS  RUNS"), "{text}");
        assert!(
            first.starts_with("edge-1      serving  35s ago  -"),
            "{text}"
        );
        assert!(first.ends_with("read        the latest update"), "{text}");
        assert!(
            second.ends_with("none        shop with 10% for the candidate, not 20%"),
            "{text}"
        );
        let wide = envoys_text(&answer, true, now);
        assert!(wide.contains("5       6          -        all"), "{wide}");
        let none = envoys_text(&EnvoyList { envoys: Vec::new() }, false, now);
        assert!(none.starts_with("no Envoy has connected"), "{none}");
    }
}
