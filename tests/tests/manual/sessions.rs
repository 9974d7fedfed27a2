//! Follows the manual in a shell with a real Envoy, and compares each command's output with the page.
//! With `--nocapture`, a test prints the complete output, from which you can update a page.

use anyhow::{Context, Result, ensure};
use ombre_tests::binaries::workspace;
use ombre_tests::poll::eventually;
use ombre_tests::process::{Group, Process};
use ombre_tests::release::LONG;

use super::queries::{Runs, WaitingQueries};
use super::terminal::Terminal;
use super::transcript::{Block, Example, blocks, matches};
use super::{KUBERNETES_TUTORIAL, SMALL_CANARY};
use crate::demo::{demo, printed_address};
use Step::{Alert, Await, Page, Paste, Shell};

#[derive(Clone, Copy)]
enum Step {
    /// The commands of a page, or with `page#Heading` those up to the next heading.
    Page(&'static str),
    /// Commands that bring about what a page assumes.
    Shell(&'static str),
    /// A command that is repeated until it succeeds.
    Await(&'static str),
    /// Waits for a warning with this text in the controller's log.
    Alert(&'static str),
    /// Copies the blocks under a heading into a file.
    Paste(&'static str, &'static str),
}

/// A request must get the answer on its page this many times in a row.
const REQUESTS: usize = 50;

const SERVICE: Step = Page("start/first-canary.md#Start a service");
const OMBRE: Step = Page("start/first-canary.md#Add ombre");

const SEARCH_SERVICE: &str = r"python3 app.py 9004 search > search.log 2>&1 &
sed -i 's|^\( *\)routes:|&\n\1  - { match: { prefix: /search }, route: { cluster: search } }|' envoy.yaml
cat >> envoy.yaml <<END
    - name: search
      load_assignment:
        cluster_name: search
        endpoints: [{ lb_endpoints: [{ endpoint: { address: { socket_address: { address: 127.0.0.1, port_value: 9004 } } } }] }]
END";

const FIRST_CANARY: &[Step] = &[
    Page("start/first-canary.md"),
    Shell(SEARCH_SERVICE),
    Page("envoy/configuration.md#Add a second service"),
    Page("envoy/configuration.md#Restarting Envoy"),
    Page("envoy/configuration.md#Remove ombre"),
];

const FIRST_EXPERIMENT: &[Step] = &[Page("start/first-experiment.md")];

const INCIDENT: &[Step] = &[
    SERVICE,
    Page("../README.md#Add it to your Envoy"),
    Await("curl -si 127.0.0.1:8080 | grep version=home"),
    Shell("ombre release checkout --stable home --build r1\npython3 users.py > traffic.txt &"),
    Page("../README.md#Release a build"),
    Page("operating/troubleshooting.md#See what happened"),
    Page("releasing/rollbacks.md"),
    Shell(
        "OMBRE_SLOT=$(ombre release checkout --idle --build r3 --force) OMBRE_BUILD=r3 ./deploy
ombre release checkout --build r3",
    ),
    Page("operating/troubleshooting.md#Stop the damage"),
    Page("operating/troubleshooting.md#Clean up"),
];

const TASKS: &[Step] = &[
    SERVICE,
    OMBRE,
    Page("reference/policy.md#Validation"),
    Page("releasing/pipelines.md#Previewing an edit"),
    Page("operating/controller.md#Backup and restore"),
    Page("routing/audiences.md#Target an audience"),
    Page("start/concepts.md#Who gets which version"),
    Page("releasing/rollouts.md#Commands"),
];

const ROUTING: &[Step] = &[
    SERVICE,
    OMBRE,
    Page("routing/recipes.md#A second API version"),
    Page("routing/recipes.md#A color for testers"),
    Page("routing/recipes.md#An A/B test of two versions"),
];

const DEGRADING: &[Step] = &[
    SERVICE,
    OMBRE,
    Page("routing/recipes.md#A second API version"),
    Shell(
        "sed -i 's/# degrade_to/degrade_to/' policy.yaml
while sleep 0.25; do curl -s '127.0.0.1:8080/api/v2/cart?[1-5]' || true; done > /dev/null &",
    ),
    Await("ombre status | grep 'v2  *serving'"),
    Shell("kill %?v2.log"),
    Page("routing/versions.md#Failing over"),
    Alert("home serves its requests until it recovers"),
];

const DEMO: &[Step] = &[
    Page("../README.md#Route requests"),
    Await("curl -si 127.0.0.1:8080/api/v2/cart | grep '^x-ombre.*version=v2'"),
];

/// No request has failed since the last check.
const NOTHING_LOST: Step =
    Shell("[ -s traffic.txt ]\n[ $(grep -vc ^200 traffic.txt) = 0 ]\n: > traffic.txt");
const FORGET_LOSSES: Step = Shell(": > traffic.txt");

const API: Step = Page("start/second-api-version.md#Set up the service");
const SOME_TRAFFIC: Step = Await("[ $(grep -c . traffic.txt) -gt 60 ]");

const FROM_V1: &[Step] = &[
    API,
    Page("start/second-api-version.md#Start with v1"),
    SOME_TRAFFIC,
];

const FROM_BOTH_VERSIONS: &[Step] = &[
    API,
    Page("start/second-api-version.md#Or start with both versions"),
    SOME_TRAFFIC,
    Shell("kill -0 $users"),
    NOTHING_LOST,
];

/// What follows either start.
const LIFE_CYCLE: &[Step] = &[
    Page("start/second-api-version.md#Survive a crash of v2"),
    Shell("[ $(grep -c ^404 traffic.txt) = 0 ]"),
    Page("start/second-api-version.md#Release a broken build of v2"),
    FORGET_LOSSES,
    Page("../README.md#Release v2"),
    Page("start/second-api-version.md#Release a good build of v2"),
    NOTHING_LOST,
    Page("start/second-api-version.md#Move the clients"),
    Page("start/second-api-version.md#Deprecate v1"),
    Await("grep '^@.* user-' access.log"),
    Page("start/second-api-version.md#Find the last callers"),
    NOTHING_LOST,
    Page("start/second-api-version.md#Retire v1"),
    Page("start/second-api-version.md#Shut v1 down"),
    // The users end at the first request that gets no response.
    Shell("kill -0 $users\n[ $(grep -vc -e ^200 -e '^410 /api/v1/' traffic.txt) = 0 ]"),
];

/// The policy stays as `init` wrote it.
const PIPELINE: &[Step] = &[
    SERVICE,
    OMBRE,
    Page("releasing/pipelines.md#Releasing a build"),
    Page("operating/troubleshooting.md#Go back"),
];

/// One build fails in the shadow, and the next on the critical route alone.
const RECIPES: &[Step] = &[
    SERVICE,
    Paste("releasing/safeguards.md#The shadow", "mirror.yaml"),
    Paste("releasing/safeguards.md#Critical routes", "critical.yaml"),
    Shell(
        r#"
sed -i 's/^class App.*/&\n    def do_POST(self): self.send_response(500 if build == "unpaid" else 200); self.end_headers()/' app.py
OMBRE_SLOT=home OMBRE_BUILD=r1 ./deploy
sed 's/^/                          /' mirror.yaml | sed -i -e '/route: {/{r /dev/stdin' -e 'd}' envoy.yaml
ombre init --envoy-config envoy.yaml --canary checkout=127.0.0.1:9002
sed -i -e '/rollout:/,$d' -e 's/x-user-id/x-request-id/' policy.yaml
echo '    rollout: { slots: [home, canary], weight: 50, steps: [{ shadow: 50, for: 1m }, 50, 100] }
    degrade: { disable: [test], sustained: { errors: 0.3 } }' >> policy.yaml
envoy -c ombre-envoy.yaml > envoy.log 2>&1 &"#,
    ),
    Await("curl -sf 127.0.0.1:8080"),
    Shell(
        "ombre serve --policy policy.yaml --envoy-admin http://127.0.0.1:9901 > controller.log 2>&1 &",
    ),
    Await("ombre doctor --envoy-admin http://127.0.0.1:9901"),
    Shell(
        r#"
fails() { code=0; ombre release checkout --build $1 -- ./deploy || code=$?; [ $code = 2 ]; }
curl -sN --rate 100/s '127.0.0.1:8080/orders/[1-100000]' > traffic.txt &
fails r2
[ $(grep -c r2 traffic.txt) = 0 ]
sed -i -e 's/{ shadow[^}]*}, //' -e "\$a\\    $(cat critical.yaml)" policy.yaml"#,
    ),
    Await("ombre explain -X POST /shop/purchases | grep route=purchases"),
    Shell(
        "curl -s -X POST --rate 10/s '127.0.0.1:8080/shop/purchases?[1-100000]' &
fails unpaid
ombre history checkout -o yaml | grep 'route: purchases'",
    ),
];

fn blocks_at(place: &str) -> Result<Vec<Block>> {
    let (page, heading) = place.split_once('#').unwrap_or((place, ""));
    let mut blocks = blocks(&workspace().join("docs").join(page))?;
    blocks.retain(|block| heading.is_empty() || block.heading == heading);
    ensure!(!blocks.is_empty(), "{place} has no code block");
    Ok(blocks)
}

async fn follow(steps: &[Step]) -> Result<()> {
    follow_in(Terminal::open().await?, steps).await
}

/// Takes the steps. ombre must print no warning that they do not expect.
async fn follow_in(mut terminal: Terminal, steps: &[Step]) -> Result<()> {
    let mut waiting = WaitingQueries::default();
    for step in steps {
        take(&mut terminal, &mut waiting, step)
            .await
            .inspect_err(|_| eprintln!("{}", terminal.log()))?;
    }
    let mut warnings = warnings(&terminal);
    for step in steps {
        if let Alert(text) = step {
            warnings.retain(|warning| !warning.contains(text));
        }
    }
    ensure!(warnings.is_empty(), "{warnings:#?}");
    Ok(())
}

fn warnings(terminal: &Terminal) -> Vec<String> {
    terminal
        .log()
        .lines()
        .filter(|line| line.starts_with("warning") || line.contains(" WARN "))
        .map(str::to_owned)
        .collect()
}

async fn take(terminal: &mut Terminal, waiting: &mut WaitingQueries, step: &Step) -> Result<()> {
    match *step {
        Page(place) => run_page(terminal, waiting, place).await.context(place),
        Shell(script) => {
            waiting.note_change();
            terminal.script(script).await
        }
        Await(command) => {
            eventually(LONG, command, async || {
                let (succeeded, printed) = terminal.run(command).await?;
                succeeded.then_some(()).context(printed)
            })
            .await
        }
        Alert(text) => {
            eventually(LONG, text, async || {
                let warnings = warnings(terminal);
                ensure!(warnings.iter().any(|it| it.contains(text)), "{warnings:#?}");
                Ok(())
            })
            .await
        }
        Paste(place, file) => {
            let text = String::from_iter(blocks_at(place)?.into_iter().map(|block| block.text));
            terminal
                .script(&format!("cat > {file} <<'END'\n{text}END"))
                .await
        }
    }
}

async fn run_page(
    terminal: &mut Terminal,
    waiting: &mut WaitingQueries,
    place: &str,
) -> Result<()> {
    for block in blocks_at(place)? {
        if block.language == "sh" {
            waiting.note_change();
            terminal.script(&block.text).await?;
        } else if block.language == "diff" {
            waiting.note_change();
            let (file, hunks) = block.hunks()?;
            terminal.edit(file, &hunks)?;
        } else if block.language == "console" {
            for example in block.examples()? {
                let runs = waiting.runs_of(&example.command);
                let printed = run_example(terminal, &example, runs).await?;
                print!("$ {}\n{printed}", example.command);
            }
        }
    }
    Ok(())
}

async fn run_example(terminal: &mut Terminal, example: &Example, runs: Runs) -> Result<String> {
    let mut attempt = async || compare(terminal, example).await;
    match runs {
        Runs::Once => attempt().await,
        Runs::UntilShown => eventually(LONG, "the output is as shown", attempt).await,
        Runs::AlwaysShown => {
            for _ in 1..REQUESTS {
                attempt().await?;
            }
            attempt().await
        }
    }
}

async fn compare(terminal: &mut Terminal, example: &Example) -> Result<String> {
    let Example {
        command,
        output,
        may_fail,
    } = example;
    let (succeeded, printed) = terminal.run(command).await?;
    ensure!(succeeded || *may_fail, "`{command}` failed:\n{printed}");
    ensure!(
        matches(output, &printed),
        "`{command}` printed:\n{printed}\nbut the page shows:\n{output}"
    );
    Ok(printed)
}

#[test]
fn every_shown_output_is_compared() -> Result<()> {
    let mut compared = Vec::new();
    for step in [
        FIRST_CANARY,
        FIRST_EXPERIMENT,
        INCIDENT,
        TASKS,
        ROUTING,
        DEGRADING,
        DEMO,
        FROM_V1,
        FROM_BOTH_VERSIONS,
        LIFE_CYCLE,
        PIPELINE,
    ]
    .into_iter()
    .flatten()
    {
        if let Page(place) = step {
            compared.extend(blocks_at(place)?);
        }
    }
    for page in [KUBERNETES_TUTORIAL, SMALL_CANARY] {
        compared.extend(blocks(&workspace().join(page))?);
    }
    compared.retain(|block| block.language == "console");
    let mut count = 0;
    for page in super::pages()? {
        for block in blocks(&page)? {
            let has_prompt = block
                .text
                .lines()
                .any(|it| it.trim_start().starts_with("$ "));
            if has_prompt || block.language == "console" {
                ensure!(
                    compared.contains(&block),
                    "no test runs {}#{}",
                    page.display(),
                    block.heading
                );
                count += block.text.matches("$ ombre ").count();
            }
        }
    }
    ensure!(count >= 25, "the manual shows only {count} commands");
    Ok(())
}

#[tokio::test]
async fn tutorial_rolls_back_ships_undoes_and_removes() -> Result<()> {
    follow(FIRST_CANARY).await
}

#[tokio::test]
async fn tutorial_finds_and_ships_a_winner() -> Result<()> {
    follow(FIRST_EXPERIMENT).await
}

#[tokio::test]
async fn readme_rolls_back_and_an_operator_responds() -> Result<()> {
    follow(INCIDENT).await
}

#[tokio::test]
async fn task_pages_show_what_commands_print() -> Result<()> {
    follow(TASKS).await
}

#[tokio::test]
async fn readme_works_against_the_demo() -> Result<()> {
    let dir = tempfile::tempdir()?;
    let mut demo = Process::start(
        "the demo",
        demo(&dir)?,
        &dir.path().join("demo.log"),
        Group::Shared,
    )?;
    let result = async {
        let mut curl = "curl".to_owned();
        for (port, label) in [(8080, "traffic"), (8081, "demo page")] {
            let address = printed_address(&demo, label).await?.replace("http://", "");
            curl += &format!(
                " --connect-to 127.0.0.1:{port}:{}",
                address.replace(':', ":''")
            );
        }
        let mut terminal = Terminal::open().await?;
        // The quotes before the demo's own ports keep the terminal from replacing them.
        terminal.script(&format!("alias curl='{curl}'")).await?;
        follow_in(terminal, DEMO).await
    }
    .await;
    demo.terminate(LONG).await?;
    result.with_context(|| demo.log())
}

#[tokio::test]
async fn recipes_route_by_version_color_and_user() -> Result<()> {
    follow(ROUTING).await
}

#[tokio::test]
async fn crashed_v2_fails_over() -> Result<()> {
    follow(DEGRADING).await
}

#[tokio::test]
async fn guide_leads_from_v1_to_its_retirement() -> Result<()> {
    follow(&[FROM_V1, LIFE_CYCLE].concat()).await
}

#[tokio::test]
async fn guide_adopts_both_versions_without_a_lost_request() -> Result<()> {
    follow(FROM_BOTH_VERSIONS).await
}

mod long {
    use super::*;

    #[tokio::test]
    async fn guide_leads_from_both_versions_to_the_retirement() -> Result<()> {
        // An alert during the restart, such as `version_unreached`, would be an unexpected warning.
        let hot_restart = [Shell("restart_envoy"), NOTHING_LOST];
        follow(&[FROM_BOTH_VERSIONS, &hot_restart, LIFE_CYCLE].concat()).await
    }

    #[tokio::test]
    async fn pipeline_ships_a_build_with_the_policy_of_init() -> Result<()> {
        follow(PIPELINE).await
    }

    #[tokio::test]
    async fn shadow_and_critical_recipes_work_after_init() -> Result<()> {
        follow(RECIPES).await
    }
}
