//! What happens to writes when a part dies, stops or is cut off at some moment of a fail-back: the rows of the table
//! in `docs/releasing/sync-log.md`. Two Envoys get writes all the time. The upstreams count them: when the stable version has
//! taken one, the candidate takes no more.

use std::cell::RefCell;
use std::time::Duration;

use anyhow::{Result, ensure};
use ombre_tests::binaries;
use ombre_tests::clock::Clock;
use ombre_tests::controller::Controller;
use ombre_tests::envoy::{
    self, Config, ControllerAddress, Envoy, Example, Launcher, Listeners, Settings,
};
use ombre_tests::feed::{self, Feed};
use ombre_tests::link::Link;
use ombre_tests::poll::eventually;
use ombre_tests::release::{synced_policy, text};
use ombre_tests::stack::{Setup, Stack};
use ombre_tests::upstream::{Faults, Upstream};
use ombre_tests::writes::{PACE, Writer, count};
use serde_json::{Value, json};
use tokio::time::sleep;

const LONG: Duration = Duration::from_secs(60);
/// `drain.timeout` in seconds.
const TIMEOUT: u64 = 10;
/// An Envoy alone refuses writes for this long, and a second or two more until it ticks.
const LEASE: u64 = TIMEOUT + 5 + 2;
/// With a controller that waits for an Envoy at the switch.
const SWITCH: u64 = TIMEOUT + 20 + 2;

/// The programs. `Far` gets its documents through a link.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Part {
    Controller,
    Near,
    Far,
}
use Part::{Controller as Control, Far, Near};

/// One step of a row.
#[derive(Clone, Copy, Debug)]
enum Step {
    /// A person asks for a fail-back.
    Rollback,
    /// The same without freeze and drain.
    Force,
    /// The sync log can be applied from now on.
    Apply,
    /// Waits until the release is in this phase.
    Phase(&'static str),
    /// Waits until the switch is prepared at one Envoy, and the other has not confirmed it.
    OnePrepared,
    /// Waits until an Envoy has refused a push over xDS.
    Refused,
    /// Waits until the leases of a freeze would have lapsed.
    Outlast,
    /// SIGSTOP.
    Stop(Part),
    /// SIGCONT.
    Continue(Part),
    /// SIGKILL.
    Kill(Part),
    /// Starts the controller again.
    Start,
    /// Ends the far Envoy and starts it again.
    Restart,
    /// The network drops what the far Envoy and the controller send to each other.
    Cut,
    Mend,
    /// Sets the controller's clock to so many seconds after the right time.
    Clock(i64),
    /// Refuses writes by an override that lasts so many seconds.
    Freeze(u64),
    /// Waits until this version takes the writes of an Envoy; `none` while they are refused.
    Writes(Part, &'static str),
    /// Waits until a person was called about this.
    Called(&'static str),
    /// Waits until the controller does not wait for the far Envoy any more.
    Silent,
}
use Step::{
    Apply, Called, Continue, Cut, Force, Freeze, Kill, Mend, OnePrepared, Phase, Restart, Rollback,
    Silent, Start, Stop, Writes,
};

/// A row of the table.
struct Row {
    steps: &'static [Step],
    /// The versions that took writes, in this order.
    owners: &'static [&'static str],
    /// The longest time in seconds for which an Envoy may refuse writes. `None` for the rows that a person ends.
    refuses: Option<u64>,
}

/// Everything that a step may change.
struct Scene<'a> {
    controller: &'a mut Controller,
    envoys: [&'a mut Envoy; 2],
    near: &'a Writer,
    far: &'a Writer,
    link: &'a Link,
    log: &'a Upstream,
    clock: &'a Clock,
}

impl Scene<'_> {
    async fn play(&mut self, step: Step) -> Result<()> {
        match step {
            Rollback | Force => {
                let is_forced = matches!(step, Force);
                let command = json!({ "rollback": { "force": is_forced } });
                let (status, text) = self.controller.command("shop", command).await?;
                ensure!(status == 200, "{status}: {text}");
            }
            Apply => self.log.set_faults(Faults::default()),
            Phase(phase) => self.release(phase, |_| true).await?,
            OnePrepared => self.release("preparing", |it| unconfirmed(it) == 1).await?,
            Step::Refused => self.envoy(LONG, "stage", "held").await?,
            Step::Outlast => sleep(Duration::from_secs(LEASE)).await,
            Stop(part) => self.process(part).stop()?,
            Continue(part) => self.process(part).go_on()?,
            Kill(part) => self.process(part).kill()?,
            Start => {
                self.controller.restart()?;
                self.controller.healthy().await?;
            }
            Restart => {
                let [_, far] = &mut self.envoys;
                far.restart()?;
                far.ready().await?;
            }
            Cut => self.link.cut(),
            Mend => self.link.mend(),
            Step::Clock(seconds) => self.clock.set(seconds)?,
            Freeze(seconds) => {
                let now = std::time::SystemTime::UNIX_EPOCH.elapsed()?.as_millis() as u64;
                let frozen = json!({ "v2": { "until": now + seconds * 1000 } });
                let change = json!({ "shop": { "frozen": frozen } });
                let (status, text) = self.controller.patch_overrides(change).await?;
                ensure!(status == 200, "{status}: {text}");
            }
            Writes(part, owner) => {
                let writer = if part == Far { self.far } else { self.near };
                writer.reaches(owner).await?;
            }
            Called(alert) => {
                eventually(LONG, &format!("an alert says `{alert}`"), async || {
                    let history = self.controller.json("/v1/history?service=shop").await?;
                    let entries = history.get("entries").and_then(Value::as_array);
                    let mut alerts = entries.into_iter().flatten();
                    let is_found = alerts.any(|entry| {
                        let named = entry.pointer("/detail/alert").map(Value::to_string);
                        text(entry, "/kind") == "alert"
                            && named.is_some_and(|it| it.contains(alert))
                    });
                    ensure!(is_found, "{history:#}");
                    Ok(())
                })
                .await?;
            }
            Silent => self.envoy(2 * LONG, "presence", "silent").await?,
        }
        Ok(())
    }

    fn process(&mut self, part: Part) -> &mut ombre_tests::process::Process {
        let [near, far] = &mut self.envoys;
        match part {
            Control => self.controller.process(),
            Near => near.process(),
            Far => far.process(),
        }
    }

    async fn envoy(&self, deadline: Duration, field: &str, value: &str) -> Result<()> {
        eventually(deadline, &format!("an Envoy is {value}"), async || {
            let envoys = self.controller.json("/v1/envoys").await?.to_string();
            ensure!(
                envoys.contains(&format!(r#""{field}":"{value}""#)),
                "{envoys}"
            );
            Ok(())
        })
        .await
    }

    async fn release(&self, phase: &str, holds: impl Fn(&Value) -> bool) -> Result<()> {
        eventually(LONG, &format!("the release is `{phase}`"), async || {
            let now = self.controller.json("/v1/services/shop").await?;
            ensure!(text(&now, "/phase") == phase && holds(&now), "{now:#}");
            Ok(())
        })
        .await
    }
}

fn unconfirmed(release: &Value) -> usize {
    let unconfirmed = release.get("unconfirmed").and_then(Value::as_array);
    unconfirmed.map_or(0, Vec::len)
}

fn policy(log: &Upstream) -> String {
    let drain = format!("timeout: {TIMEOUT}s, settle: 100ms");
    synced_policy(log.address(), &drain)
}

/// Starts another Envoy, which gets its documents through the link. Over xDS both have listeners of their own.
fn far(stack: &Stack, feed: Feed, link: &Link, log: &Upstream) -> Result<Envoy> {
    let listeners = Listeners::free()?;
    let config = if feed == Feed::File {
        Config::Example {
            template: Example::Specifier
                .template()?
                .replace("id: envoy-1", "id: far"),
            controller: ControllerAddress::Local(link.path().to_owned()),
            stable: stack.v1.address(),
            canary: stack.v2.address(),
        }
    } else {
        let clusters = [(envoy::STABLE, &stack.v1), (envoy::CANARY, &stack.v2)];
        let clusters = clusters.map(|(name, version)| (name, version.address()));
        let mut text = policy(log) + &feed::clusters(&clusters) + "listeners:\n";
        for (cluster, address) in [
            ("edge", stack.envoy.address()),
            ("far", listeners.traffic.address()),
        ] {
            let nodes = format!("nodes: {{ cluster: {cluster} }}");
            text += &format!(
                "  - {{ name: {cluster}, address: \"{address}\", default_cluster: demo_v1, {nodes} }}\n"
            );
        }
        stack.write_policy(text.as_bytes())?;
        let admin = listeners.admin.address();
        Config::Bootstrap(feed::bootstrap(
            feed,
            "far",
            link.path(),
            admin,
            &["--cluster", "far"],
        )?)
    };
    let dir = stack.dir().join("far");
    std::fs::create_dir(&dir)?;
    let settings = Settings {
        config,
        concurrency: 2,
        launcher: Launcher::Program(binaries::envoy()?),
        environment: Vec::new(),
    };
    Envoy::start(settings, listeners, &dir)
}

/// Plays a row and checks it.
async fn check(feed: Feed, row: &Row) -> Result<()> {
    let owners = run(feed, row).await?;
    ensure!(owners == row.owners, "{owners:?}");
    Ok(())
}

/// Plays a row, and returns the versions that took writes in their order.
async fn run(feed: Feed, row: &Row) -> Result<Vec<String>> {
    let log = Upstream::start("log", ([127, 0, 0, 1], 0).into()).await?;
    log.set_faults(Faults {
        fail: 1.0,
        ..Faults::default()
    });
    let clock = Clock::new()?;
    let setup = Setup::new(&policy(&log)).feed(feed).clock(&clock);
    setup
        .run(async |stack| {
            let target = match feed {
                Feed::File => stack.controller.local_socket(),
                Feed::Sotw | Feed::Delta => stack.controller.xds_socket(),
            };
            let link = Link::start(stack.dir().join("link.sock"), target)?;
            let mut far = far(stack, feed, &link, &log)?;
            far.ready().await?;
            let writers = [Writer::start(&stack.envoy), Writer::start(&far)];
            for writer in &writers {
                writer.reaches("v2").await?;
            }
            // No release waits for an Envoy that is cut off before its first confirmation has arrived.
            eventually(LONG, "both Envoys have confirmed", async || {
                let now = stack.controller.json("/v1/services/shop").await?;
                ensure!(now.pointer("/envoys/running") == Some(&json!(2)), "{now:#}");
                Ok(())
            })
            .await?;
            let change =
                json!([{ "src_ver": "v2", "dst_ver": "v1", "pk": "a", "payload": 1, "ts": 1 }]);
            let (status, text) = stack
                .controller
                .post("/v1/services/shop/sync-log", &change)
                .await?;
            ensure!(status == 200, "{status}: {text}");

            let owners: RefCell<Vec<String>> = RefCell::default();
            let Stack {
                controller,
                envoy,
                v1,
                v2,
                ..
            } = stack;
            let mut scene = Scene {
                controller,
                envoys: [envoy, &mut far],
                near: &writers[0],
                far: &writers[1],
                link: &link,
                log: &log,
                clock: &clock,
            };
            let script = async {
                // The first owner is counted before it changes.
                while owners.borrow().is_empty() {
                    sleep(PACE).await;
                }
                for step in row.steps {
                    println!("{step:?}");
                    scene.play(*step).await?;
                }
                // What is under way reaches its version.
                sleep(Duration::from_millis(100)).await;
                anyhow::Ok(())
            };
            tokio::select! {
                played = script => played?,
                counted = count([v2, v1], &owners) => counted?,
            }
            let seen = writers.each_ref().map(Writer::seen);
            println!("{:?}, {seen:?}", owners.borrow());
            let refused = seen
                .iter()
                .map(|seen| seen.refused)
                .max()
                .unwrap_or_default();
            let longest = row.refuses.map_or(Duration::MAX, Duration::from_secs);
            ensure!(refused <= longest, "writes were refused for {refused:?}");
            Ok(owners.into_inner())
        })
        .await
}

/// Makes a test of each row, with an Envoy that gets its documents in this way, and a long one with the others.
macro_rules! rows {
    ($($name:ident: $feed:ident, $row:expr;)+) => {
        $(#[tokio::test]
        async fn $name() -> Result<()> {
            check(Feed::$feed, &$row).await
        })+
        mod other_feeds {
            mod long {
                use crate::releasing::interruptions::*;
                $(#[tokio::test]
                async fn $name() -> Result<()> {
                    for feed in [Feed::File, Feed::Sotw, Feed::Delta] {
                        if feed != Feed::$feed {
                            check(feed, &$row).await?;
                        }
                    }
                    Ok(())
                })+
            }
        }
    };
}

/// Both versions may take writes for a moment, and no Envoy refuses any.
#[tokio::test]
async fn forced_rollback_refuses_no_write() -> Result<()> {
    let row = Row {
        steps: &[
            Force,
            Phase("failed_back"),
            Writes(Near, "v1"),
            Writes(Far, "v1"),
        ],
        owners: &[],
        refuses: Some(0),
    };
    let owners = run(Feed::File, &row).await?;
    let (first, last) = (owners.first(), owners.last());
    ensure!(
        first.is_some_and(|it| it == "v2") && last.is_some_and(|it| it == "v1"),
        "{owners:?}"
    );
    Ok(())
}

const OLD: &[&str] = &["v2"];
const SWITCHED: &[&str] = &["v2", "v1"];

rows! {
    controller_killed_during_the_freeze: Sotw, Row {
        steps: &[Rollback, Phase("draining"), Kill(Control), Writes(Near, "v2"), Writes(Far, "v2"), Apply, Start, Phase("aborted"), Called("aborted")],
        owners: OLD,
        refuses: Some(LEASE),
    };
}

mod long {
    use super::*;

    #[tokio::test]
    async fn refused_switch_is_not_confirmed_on_the_next_stream() -> Result<()> {
        let row = Row {
            steps: &[
                Rollback,
                Phase("draining"),
                Cut,
                Apply,
                OnePrepared,
                Kill(Control),
                Writes(Far, "v2"),
                Mend,
                Start,
                Step::Refused,
                Kill(Control),
                Start,
                Phase("aborted"),
                Writes(Near, "v2"),
            ],
            owners: OLD,
            refuses: None,
        };
        check(Feed::Sotw, &row).await?;
        check(Feed::Delta, &row).await
    }

    #[tokio::test]
    async fn prepared_switch_finishes_on_new_streams_after_the_deadline() -> Result<()> {
        let row = Row {
            steps: &[
                Rollback,
                Phase("draining"),
                Stop(Far),
                Apply,
                OnePrepared,
                Stop(Control),
                Continue(Far),
                Step::Outlast,
                Kill(Control),
                Start,
                Phase("failed_back"),
                Writes(Near, "v1"),
                Writes(Far, "v1"),
            ],
            owners: SWITCHED,
            refuses: None,
        };
        check(Feed::Sotw, &row).await?;
        check(Feed::Delta, &row).await
    }

    rows! {
        envoy_cut_off_before_the_freeze: File, Row {
            steps: &[Cut, Rollback, Called("freeze_timeout"), Phase("aborted"), Writes(Near, "v2"), Mend],
            owners: OLD,
            refuses: Some(TIMEOUT + 2),
        };
        envoy_stopped_before_the_freeze: Delta, Row {
            steps: &[Stop(Far), Rollback, Phase("aborted"), Called("freeze_timeout"), Continue(Far), Writes(Near, "v2"), Writes(Far, "v2")],
            owners: OLD,
            refuses: Some(TIMEOUT + 2),
        };
        controller_stopped_during_the_freeze: File, Row {
            steps: &[Rollback, Phase("draining"), Stop(Control), Writes(Near, "v2"), Writes(Far, "v2"), Apply, Continue(Control), Phase("aborted"), Called("aborted")],
            owners: OLD,
            refuses: Some(LEASE),
        };
        controller_restarted_during_the_freeze: Delta, Row {
            steps: &[Rollback, Phase("draining"), Kill(Control), Apply, Start, Phase("failed_back"), Writes(Near, "v1"), Writes(Far, "v1")],
            owners: SWITCHED,
            refuses: Some(TIMEOUT + 2),
        };
        envoy_cut_off_during_the_freeze: File, Row {
            steps: &[Rollback, Phase("draining"), Cut, Apply, Writes(Far, "v2"), Phase("aborted"), Called("prepare_timeout"), Writes(Near, "v2"), Mend],
            owners: OLD,
            refuses: Some(SWITCH),
        };
        envoy_stopped_during_the_freeze: Sotw, Row {
            steps: &[Rollback, Phase("draining"), Stop(Far), Apply, Phase("aborted"), Called("prepare_timeout"), Writes(Near, "v2"), Continue(Far), Writes(Far, "v2")],
            owners: OLD,
            refuses: Some(SWITCH),
        };
        envoy_killed_during_the_freeze: File, Row {
            steps: &[Rollback, Phase("draining"), Kill(Far), Apply, Phase("failed_back"), Writes(Near, "v1")],
            owners: SWITCHED,
            refuses: Some(TIMEOUT + 15 + 2),
        };
        controller_killed_while_the_switch_is_prepared: File, Row {
            steps: &[Rollback, Phase("draining"), Cut, Apply, OnePrepared, Kill(Control), Writes(Far, "v2"), Writes(Near, "none"), Mend, Start, Phase("aborted"), Writes(Near, "v2")],
            owners: OLD,
            refuses: None,
        };
        controller_restarted_while_the_switch_is_prepared: Sotw, Row {
            steps: &[Rollback, Phase("draining"), Stop(Far), Apply, OnePrepared, Kill(Control), Start, Continue(Far), Phase("failed_back"), Writes(Near, "v1"), Writes(Far, "v1")],
            owners: SWITCHED,
            refuses: Some(SWITCH),
        };
        envoy_cut_off_from_the_switch: Delta, Row {
            steps: &[Rollback, Phase("draining"), Stop(Near), Apply, OnePrepared, Cut, Continue(Near), Phase("failed_back"), Writes(Near, "v1"), Called("unconfirmed"), Writes(Far, "none"), Mend, Writes(Far, "v1")],
            owners: SWITCHED,
            refuses: None,
        };
        controller_killed_after_the_switch: File, Row {
            steps: &[Rollback, Phase("draining"), Stop(Near), Apply, OnePrepared, Cut, Continue(Near), Phase("failed_back"), Writes(Near, "v1"), Kill(Control), Writes(Far, "none"), Writes(Near, "v1"), Mend, Start, Writes(Far, "v1")],
            owners: SWITCHED,
            refuses: None,
        };
        clock_of_the_controller_set_forward: File, Row {
            steps: &[Rollback, Phase("draining"), Step::Clock(3600), Apply, Phase("failed_back"), Writes(Near, "v1"), Writes(Far, "v1")],
            owners: SWITCHED,
            refuses: Some(TIMEOUT + 2),
        };
        clock_of_the_controller_set_back: Sotw, Row {
            steps: &[Rollback, Phase("draining"), Step::Clock(-3600), Apply, Phase("failed_back"), Writes(Near, "v1"), Writes(Far, "v1")],
            owners: SWITCHED,
            refuses: Some(TIMEOUT + 2),
        };
        override_ends_without_the_controller: Delta, Row {
            steps: &[Freeze(4), Writes(Near, "none"), Writes(Far, "none"), Kill(Control), Writes(Near, "v2"), Writes(Far, "v2"), Start],
            owners: OLD,
            refuses: Some(4 + 2),
        };
    }

    /// The cut after which both versions take writes until a person ends it.
    #[tokio::test]
    async fn envoy_cut_off_for_a_minute_before_is_not_waited_for() -> Result<()> {
        let row = Row {
            steps: &[
                Cut,
                Silent,
                Apply,
                Rollback,
                Phase("failed_back"),
                Writes(Near, "v1"),
                Writes(Far, "v2"),
                Mend,
                Writes(Far, "v1"),
            ],
            owners: &[],
            refuses: Some(TIMEOUT + 2),
        };
        let owners = run(Feed::File, &row).await?;
        ensure!(owners.len() > 2, "{owners:?}");
        Ok(())
    }

    /// Both versions take writes until the new Envoy has a policy.
    #[tokio::test]
    async fn envoy_that_starts_without_the_controller_uses_its_default_cluster() -> Result<()> {
        let row = Row {
            steps: &[
                Cut,
                Restart,
                Writes(Far, "v1"),
                Writes(Near, "v2"),
                Mend,
                Writes(Far, "v2"),
            ],
            owners: &[],
            refuses: Some(0),
        };
        let owners = run(Feed::File, &row).await?;
        ensure!(owners.len() > 2, "{owners:?}");
        Ok(())
    }
}
