//! Runs one line of a scenario. Recording and checking both get their facts from here.
//!
//! `record` omits and prints the steps that a release does not support. A step is `[! ]ACTION[ ~ TEXT][ | FIELDS]`:
//!
//! - `!`: The action is expected to fail.
//! - `ACTION`: `METHOD PATH [BODY]`, `ombre ARGUMENTS [&]`, or a keyword of this file. Its facts are the status or exit
//!   code, and the path and type of each JSON field.
//! - `~ TEXT`: Polls until the answer contains the text.
//! - `| FIELDS`: Also records the values of these fields, in each object that has the first one.

use std::fs;
use std::ops::Range;

use anyhow::{Context, Result, ensure};
use futures_util::future::try_join_all;
use ombre_tests::client::{Ask, Connection, ask};
use ombre_tests::poll::{SOON, eventually};
use ombre_tests::stack::replace;
use serde_json::{Deserializer, Value, json};
use tokio::time::timeout;

use super::chain;
use super::facts::{self, Facts};
use super::fixtures::output;
use super::installation::{BROKEN_AT_HOME, Installation};

/// The cookies of the users who have an open page, one on each line.
const PINS: &str = "pins.txt";

#[derive(Default)]
pub(super) struct Outcome {
    pub(super) failed: bool,
    pub(super) text: String,
    pub(super) facts: Facts,
}

impl Installation {
    /// Runs `[! ]ACTION[ ~ AWAITED TEXT][ | FIELDS]`.
    pub(super) async fn step(&mut self, step: &str) -> Result<Outcome> {
        let (action, values) = split(step.trim_start_matches("! "), " | ");
        let mut outcome = match split(action, " ~ ") {
            (action, "") => self.act(action).await.context(step.to_owned())?,
            (action, awaited) => {
                let attempt = async || {
                    let outcome = self.act(action).await?;
                    let is_final = outcome.failed || outcome.text.contains(awaited);
                    ensure!(is_final, "{}", outcome.text);
                    Ok(outcome)
                };
                eventually(SOON, step, attempt).await?
            }
        };
        let values: Vec<&str> = values.split_whitespace().collect();
        let documents = Deserializer::from_str(&outcome.text).into_iter::<Value>();
        for document in documents.map_while(Result::ok) {
            facts::of_json(&document, "$", &values, &mut outcome.facts);
        }
        Ok(outcome)
    }

    async fn act(&mut self, action: &str) -> Result<Outcome> {
        let mut outcome = Outcome::default();
        let Outcome {
            failed,
            text,
            facts,
        } = &mut outcome;
        match split(action, " ") {
            ("ombre", arguments) if arguments.ends_with('&') => {
                self.spawn(arguments.trim_end_matches('&'))?
            }
            ("ombre", arguments) => {
                let output = self.ombre(arguments)?.output()?;
                *failed = !output.status.success();
                *text = String::from_utf8([output.stdout, output.stderr].concat())?;
                facts.insert(format!("exit {}", output.status.code().context("killed")?));
            }
            ("HELP", _) => *facts = self.help("")?,
            ("OPENAPI", _) => {
                *facts = facts::of_openapi(&self.get("/v1/openapi.json").await?.json().await?)
            }
            ("METRICS", _) => {
                *text = self.get("/metrics").await?.text().await?;
                *facts = facts::of_metrics(text);
                facts.extend(self.envoy.stats("^wasmcustom").await?.into_keys());
            }
            ("EDIT", edit) => {
                let (path, (from, to)) = (self.dir.path().join("policy.yaml"), split(edit, " => "));
                let edited = fs::read_to_string(&path)?.replace(from, to);
                replace(&path, edited.as_bytes())?;
            }
            ("WRITE", file) => {
                let (name, content) = split(file, " ");
                fs::write(self.dir.path().join(name), content)?;
            }
            ("FILE", name) => match fs::read_to_string(self.dir.path().join(name)) {
                Ok(content) => *text = content,
                Err(_) => *failed = true,
            },
            ("LISTEN", path) => self.events = Some((self.get(path).await?, String::new())),
            ("EVENTS", _) => *text = self.read_events().await?,
            ("USERS", path) => {
                let parts = (0..1000)
                    .step_by(50)
                    .map(|from| self.users(path, from..from + 50));
                facts.extend(try_join_all(parts).await?.into_iter().flatten());
            }
            ("PAGES", path) => *text = self.open_pages_at_one_share(path).await?,
            ("CALLS", paths) => {
                let (caller, callee) = split(paths, " ");
                *facts = chain::call(self, caller, callee).await?;
                *failed = facts.is_empty();
            }
            ("SEAL", caller) => chain::seal(self, caller).await?,
            ("UNSEAL", callee) => {
                *facts = chain::unseal(self, callee).await?;
                *failed = facts.is_empty();
            }
            ("ASK", request) => *text = self.ask(request).await?.to_string(),
            // For a request whose answer depends on timing.
            ("SEND", request) => drop(self.request(request)?.send().await?),
            ("OUTAGE", service) => {
                let (path, awaited) = (format!("/{service}/a"), r#""phase":"failed_back""#);
                self.load_until(service, &path, &[awaited]).await?;
            }
            ("HOLD", service) => {
                // The hold can begin before a trial has confirmed the fault.
                let awaited = [r#""is_home_held":true"#, r#""stable_alerted":true"#];
                self.load_until(service, BROKEN_AT_HOME, &awaited).await?;
            }
            ("PROMOTE", service) => self.promote(service).await?,
            _ => {
                let answer = self.request(action)?.send().await?;
                *failed = !answer.status().is_success();
                facts.insert(format!("status {}", answer.status().as_u16()));
                *text = answer.text().await?;
            }
        }
        Ok(outcome)
    }

    async fn get(&self, path: &str) -> Result<reqwest::Response> {
        let answer = self.request(&format!("GET {path}"))?.send().await?;
        Ok(answer.error_for_status()?)
    }

    /// The flags of a command and of all commands below it.
    fn help(&self, command: &str) -> Result<Facts> {
        let help = output(&mut self.ombre(&format!("{command} -h"))?)?;
        let mut facts = facts::of_help(&format!("ombre{command}"), &help);
        let listed = split(&help, "Commands:\n").1.lines();
        let names = listed.map_while(|line| line.split_whitespace().next());
        for name in names.filter(|name| *name != "help") {
            facts.extend(self.help(&format!("{command} {name}"))?);
        }
        Ok(facts)
    }

    /// Reads on in the stream, and returns all events so far as `{"name": data}`.
    async fn read_events(&mut self) -> Result<String> {
        let (stream, read) = self.events.as_mut().context("LISTEN comes first")?;
        let chunk = timeout(SOON, stream.chunk()).await??;
        read.push_str(&String::from_utf8_lossy(
            &chunk.context("the stream ended")?,
        ));
        let events = read.split_inclusive("\n\n").filter_map(|event| {
            let event = event.strip_prefix("event: ")?.strip_suffix("\n\n")?;
            let (name, data) = split(event, "\ndata: ");
            Some(format!("{{\"{name}\":{data}}}"))
        });
        Ok(events.collect())
    }

    /// The version that serves each user, and the groups that it receives.
    async fn users(&self, path: &str, numbers: Range<u32>) -> Result<Facts> {
        let mut connection = Connection::open(self.envoy.address()).await?;
        let mut facts = Facts::new();
        let pins = fs::read_to_string(self.dir.path().join(PINS)).unwrap_or_default();
        let mut pins = pins.lines().skip(numbers.start as usize);
        for user in numbers.map(|number| format!("user-{number}")) {
            let mut request = Ask::get(path).header("x-user-id", &user);
            if let Some(pin) = pins.next() {
                request = request.header("cookie", pin);
            }
            if let Ok(echo) = connection.ask(&request).await?.echo() {
                let groups = echo.header("x-ombre-group").unwrap_or("no group");
                facts.insert(format!("{user} gets {} in {groups}", echo.version));
            }
        }
        Ok(facts)
    }

    /// `ombre release` returns before Envoy has the release. If that arrives during a pass, the first users are pinned to
    /// the stable version, so two passes must agree.
    async fn open_pages_at_one_share(&self, path: &str) -> Result<String> {
        eventually(SOON, "the share is steady", async || {
            let versions = self.open_pages(path).await?;
            ensure!(versions == self.open_pages(path).await?, "users have moved");
            Ok(versions)
        })
        .await
    }

    /// Lets the first 200 users load a page, and keeps their pins. Returns the versions that served them.
    async fn open_pages(&self, path: &str) -> Result<String> {
        let mut connection = Connection::open(self.envoy.address()).await?;
        let mut pins = String::new();
        let mut versions = String::new();
        for number in 0..200 {
            let request = Ask::get(path)
                .header("x-user-id", format!("user-{number}"))
                .header("sec-fetch-mode", "navigate");
            let answer = connection.ask(&request).await?;
            let (pin, _) = split(answer.header("set-cookie").context("no pin")?, ";");
            pins += &format!("{pin}\n");
            versions += &answer.echo()?.version;
        }
        fs::write(self.dir.path().join(PINS), pins)?;
        Ok(versions)
    }

    /// Sends `METHOD PATH [HEADER:VALUE]` through Envoy.
    pub(super) async fn ask(&self, line: &str) -> Result<Value> {
        let (method, rest) = split(line, " ");
        let (path, header) = split(rest, " ");
        // `lifecycle.yaml` admits only its demo user.
        let mut request = Ask::new(method, path).header("authorization", "Basic ZGVtbzpkZW1v");
        if let Some((name, value)) = header.split_once(':') {
            request = request.header(name, value);
        }
        let answer = ask(self.envoy.address(), &request).await?;
        let (version, retry) = (answer.decision("version"), answer.header("retry-after"));
        Ok(json!({
            "status": answer.status,
            "version": version,
            "slot": answer.decision("slot"),
            "retry-after": retry,
            "deprecation": answer.header("deprecation"),
            "sunset": answer.header("sunset"),
            "link": answer.header("link"),
        }))
    }

    /// Promotes the candidate of a service with slots, step by step, until its slot is stable.
    async fn promote(&self, service: &str) -> Result<()> {
        let mut refusal = String::new();
        eventually(2 * SOON, "the build is promoted", async || {
            let command = format!("promote {service} --actor ann --reason ready");
            // More refusals would push the other entries off the first page of the audit log.
            if !refusal.contains("already at 100%") {
                refusal = String::from_utf8(self.ombre(&command)?.output()?.stderr)?;
            } else {
                // Without traffic, a build at 100% is watched for 20 s, in case its requests hang.
                self.users(&format!("/{service}/a"), 0..3).await?;
            }
            let slots = self.get(&format!("/v1/services/{service}/builds")).await?;
            let slots = slots.text().await?;
            ensure!(slots.contains(r#""usage":"previous""#), "{slots} {refusal}");
            Ok(())
        })
        .await
    }

    /// Sends users to a path that one version fails, until the release has these texts.
    async fn load_until(&self, service: &str, path: &str, awaited: &[&str]) -> Result<()> {
        eventually(3 * SOON, &awaited.join(" and "), async || {
            // Many at once: a fail-back needs fewer failures than the breaker, and ends them.
            try_join_all((0..20).map(|it| self.users(path, it * 5..it * 5 + 5))).await?;
            let release = self.get(&format!("/v1/services/{service}")).await?;
            let release = release.text().await?;
            ensure!(awaited.iter().all(|it| release.contains(it)), "{release}");
            Ok(())
        })
        .await
    }
}

fn split<'t>(text: &'t str, separator: &str) -> (&'t str, &'t str) {
    text.split_once(separator).unwrap_or((text, ""))
}
