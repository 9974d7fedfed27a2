//! Counts the failed requests that clients see from a fault of the candidate to its end. Each round runs the same fault on
//! two stacks at once, one with a mechanism and one without.

use std::fmt::Write as _;
use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use ombre_tests::client::Ask;
use ombre_tests::feed::Feed;
use ombre_tests::load::{Load, Shot};
use ombre_tests::poll::eventually;
use ombre_tests::release::{LONG, prints, release, text};
use ombre_tests::rescue;
use ombre_tests::stack::{Setup, Stack};
use ombre_tests::upstream::Faults;
use serde_json::{Value, json};
use tokio::time::sleep;

use crate::requests::{Effort, policies};
use crate::{failback, report};

const BREAKER: &str = "    local_breaker: true\n";
const RESCUE: &str = "      rescue: {}\n";
/// Together 200 requests/s, evenly spaced.
const CONNECTIONS: u32 = 8;
const PACE: Duration = Duration::from_millis(40);
const WITHOUT_CONTROLLER: Duration = Duration::from_secs(60);
const HEAD: &str = "| fault | rounds | failed without | failed with | ratio | failed reads with | seconds without | seconds with | ratio |
| --- | --- | --- | --- | --- | --- | --- | --- | --- |
";

struct Case {
    name: &'static str,
    mechanisms: Mechanisms,
    /// The part of the candidate's requests that fail.
    fail: f64,
    end: End,
    rounds: usize,
}

enum Mechanisms {
    /// Those of the README's policy, at its first step.
    Readme,
    /// These lines, in a policy that gives the candidate half of the users.
    Lines(&'static [&'static str]),
}

#[derive(Clone, Copy)]
enum End {
    FailBack,
    /// The controller is down.
    Time,
}

/// Means over the rounds.
#[derive(Default)]
struct Harm {
    failed: f64,
    reads: f64,
    seconds: f64,
}

pub(crate) async fn measure(effort: Effort) -> Result<()> {
    let case = |name, lines, fail, end, rounds| Case {
        name,
        mechanisms: Mechanisms::Lines(lines),
        fail,
        end,
        rounds,
    };
    let cases = [
        Case {
            name: "all fail, the README's policy",
            mechanisms: Mechanisms::Readme,
            fail: 1.0,
            end: End::FailBack,
            rounds: effort.of(12, 4),
        },
        case(
            "all fail, breaker",
            &[BREAKER][..],
            1.0,
            End::FailBack,
            effort.of(12, 4),
        ),
        case(
            "all fail, breaker, controller down",
            &[BREAKER],
            1.0,
            End::Time,
            1,
        ),
        case(
            "a fifth fails, rescue",
            &[RESCUE],
            0.2,
            End::FailBack,
            effort.of(4, 2),
        ),
    ];
    let (mut markdown, mut rows) = (HEAD.to_owned(), Vec::new());
    for case in cases {
        let Case { name, rounds, .. } = &case;
        let [without, with] = case.mechanisms.setups()?;
        let (mut off, mut on) = (Harm::default(), Harm::default());
        for round in 0..*rounds {
            tokio::try_join!(
                case.run(without.clone(), round, &mut off),
                case.run(with.clone(), round, &mut on)
            )?;
        }
        let (ratio, delay) = (on.failed / off.failed, on.seconds / off.seconds);
        writeln!(
            markdown,
            "| {name} | {rounds} | {:.1} | {:.1} | {ratio:.3} | {:.1} | {:.2} | {:.2} | {delay:.2} |",
            off.failed, on.failed, on.reads, off.seconds, on.seconds
        )?;
        let [without, with] = [off, on].map(|harm| json!({ "failed": harm.failed, "failed_reads": harm.reads, "seconds": harm.seconds }));
        rows.push(json!({ "fault": name, "rounds": rounds, "without": without, "with": with }));
    }
    print!("{markdown}");
    report::write("harm", &markdown, &Value::Array(rows))
}

impl Mechanisms {
    /// A stack without them, and one with them.
    fn setups(&self) -> Result<[Setup; 2]> {
        Ok(match self {
            Self::Readme => {
                let with = policies::readme()?;
                let without = with.replace(BREAKER, "").replace("rescue: {}", "");
                [without, with].map(|policy| Setup::new(&policy))
            }
            Self::Lines(lines) => ["", &lines.concat()]
                .map(|lines| rescue::setup(Feed::File, &format!("{}{lines}", failback::POLICY))),
        })
    }
}

impl Case {
    async fn run(&self, setup: Setup, round: usize, harm: &mut Harm) -> Result<()> {
        setup
            .admin(String::new())
            .run(async |stack| {
                if let Mechanisms::Readme = self.mechanisms {
                    prints(
                        stack,
                        &["release", "shop", "--build", &round.to_string()],
                        "is the candidate",
                    )
                    .await?;
                }
                let loads = traffic(stack).await?;
                // So that the faults do not synchronize with the controller's ticks.
                sleep(Duration::from_millis(round as u64 * 377 % 1000)).await;
                let rounds = self.rounds as f64;
                harm.seconds += self.fault(stack).await?.as_secs_f64() / rounds;
                // Requests fail until Envoy has the decision.
                sleep(Duration::from_millis(300)).await;
                for load in loads {
                    let report = load.stop().await?;
                    ensure!(report.lost == 0, "{report:?}");
                    harm.failed += report.failed.values().sum::<u64>() as f64 / rounds;
                    harm.reads += report.failed.get("GET").copied().unwrap_or(0) as f64 / rounds;
                }
                Ok(())
            })
            .await
    }

    /// Returns how long it lasted.
    async fn fault(&self, stack: &mut Stack) -> Result<Duration> {
        if let End::Time = self.end {
            stack.controller.kill()?;
        }
        stack.v2.set_faults(Faults {
            fail: self.fail,
            ..Faults::default()
        });
        let start = Instant::now();
        match self.end {
            End::FailBack => {
                while text(&release(stack).await?, "/phase") != "failed_back" {
                    ensure!(start.elapsed() < 5 * LONG, "the release does not fail back");
                    sleep(Duration::from_millis(25)).await;
                }
            }
            End::Time => sleep(WITHOUT_CONTROLLER).await,
        }
        Ok(start.elapsed())
    }
}

/// 199 users, nine in ten of whose requests are reads. Returns when both versions are judged.
async fn traffic(stack: &Stack) -> Result<Vec<Load>> {
    let mut shots = Vec::from_iter((0..1990).map(|number| {
        let method = if number % 10 == 0 { "POST" } else { "GET" };
        Shot::new(
            method,
            Ask::new(method, "/shop/a").header("x-user-id", (number % 199).to_string()),
            None,
        )
    }));
    let mut loads = Vec::new();
    for _ in 0..CONNECTIONS {
        loads.push(Load::start(stack.envoy.address(), 1, PACE, shots.clone())?);
        shots.rotate_left(23);
        sleep(PACE / CONNECTIONS).await;
    }
    eventually(LONG, "both versions are judged", async || {
        let now = release(stack).await?;
        ensure!(
            now.pointer("/judgement/stable/requests")
                .and_then(Value::as_u64)
                > Some(500),
            "{now:#}"
        );
        Ok(())
    })
    .await?;
    Ok(loads)
}
