//! All parts in one call: a policy in a directory of its own, two upstreams, the controller and
//! Envoy. A changed policy is waited for by asking every worker of Envoy, not by sleeping.

use std::net::{Ipv4Addr, SocketAddr};
use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use ombre_plan::filter_kind::FilterKind;
use serde_json::json;
use tempfile::TempDir;

use crate::binaries;
use crate::client::{Answer, Ask, Connection, ask};
use crate::clock::Clock;
use crate::controller::{self, Controller};
use crate::envoy::{self, Config, ControllerAddress, Envoy, Example, Launcher, Listeners};
use crate::feed::{self, Feed};
use crate::poll::{SOON, eventually};
use crate::postgres::Postgres;
use crate::process::Group;
use crate::settle::settle;
use crate::several;
use crate::upstream::Upstream;
use crate::{init, module};

/// The path by which the harness checks which policy is active.
pub const PROBE: &str = "/ombre-probe";

/// A piece of what `init --statistics` writes, and one by which it pushes none.
pub const NO_PUSHES: (&str, &str) = ("regex: \"(cluster", "regex: \"nothing(cluster");

/// When this is `postgres`, all controllers have their store in a PostgreSQL.
const STORE: &str = "OMBRE_TEST_STORE";

/// Worker threads of Envoy: more than one, so that a worker that misses a document is seen.
const WORKERS: u32 = 2;

/// How long an upstream may take in the files that users copy.
const TIMEOUT: Duration = Duration::from_secs(15);

/// All parts, running.
#[derive(Debug)]
pub struct Stack {
    /// Envoy; dropped first, since it depends on the others.
    pub envoy: Envoy,
    /// The controller.
    pub controller: Controller,
    /// The upstream behind [`envoy::STABLE`].
    pub v1: Upstream,
    /// The upstream behind [`envoy::CANARY`].
    pub v2: Upstream,
    /// Whether the controller serves xDS.
    has_xds: bool,
    policy: PathBuf,
    matching: Matching,
    /// What stands in the policy after its services.
    sections: String,
    /// The request that shows which policy is active.
    probe: Ask,
    edits: u64,
    /// The store of the controller, if it is no file.
    _database: Option<Postgres>,
    dir: TempDir,
}

/// What the parts are started with.
#[derive(Clone, Debug)]
pub struct Setup {
    policy: String,
    example: Example,
    matching: Matching,
    feed: Feed,
    filter: FilterKind,
    timeout: Duration,
    environment: Vec<(String, String)>,
    files: Vec<(String, String)>,
    policies: Vec<(String, String)>,
    headers: Vec<(String, String)>,
    edits: Vec<(String, String)>,
    init: Vec<String>,
    output_edits: Vec<(String, String)>,
    admin: Option<String>,
    arguments: Vec<String>,
    clock: Vec<(String, String)>,
    bootstrap: Vec<String>,
    program: Option<PathBuf>,
}

/// How the service `shop` gets its requests.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Matching {
    /// It is bound to its clusters, as `ombre init` writes it, if the policy has no other service.
    Bound,
    /// As the policy says.
    AsWritten,
}

impl Setup {
    /// Under this policy, which ends with its list of services: the harness adds one of its own,
    /// by which it checks whether the policy is active.
    pub fn new(policy: &str) -> Self {
        Self {
            policy: policy.to_owned(),
            example: Example::default(),
            matching: Matching::Bound,
            feed: Feed::of_environment(),
            filter: module::default_filter(),
            timeout: TIMEOUT,
            environment: Vec::new(),
            files: Vec::new(),
            policies: Vec::new(),
            headers: Vec::new(),
            edits: Vec::new(),
            init: Vec::new(),
            output_edits: Vec::new(),
            admin: None,
            arguments: Vec::new(),
            clock: Vec::new(),
            bootstrap: Vec::new(),
            program: None,
        }
    }

    /// The same with another configuration of Envoy.
    #[must_use]
    pub fn example(mut self, example: Example) -> Self {
        self.example = example;
        self
    }

    /// The same without a `bind` that the policy lacks, so that its `routes` say which requests a service takes.
    #[must_use]
    pub fn unbound(mut self) -> Self {
        self.matching = Matching::AsWritten;
        self
    }

    /// The same with an Envoy that pushes its statistics, as every one over xDS does.
    #[must_use]
    pub fn statistics(mut self) -> Self {
        self.init.push("--statistics".to_owned());
        self
    }

    /// The same with Envoy fed in another way.
    #[must_use]
    pub fn feed(mut self, feed: Feed) -> Self {
        self.feed = feed;
        self
    }

    /// The same with this filter, for `ombre init` and `ombre bootstrap`.
    #[must_use]
    pub fn filter(mut self, filter: FilterKind) -> Self {
        self.filter = filter;
        self.bootstrap(&["--filter", filter.name()])
    }

    /// The same with another limit to how long an upstream may take.
    #[must_use]
    pub fn timeout(mut self, timeout: Duration) -> Self {
        self.timeout = timeout;
        self
    }

    /// The same with a variable more in Envoy's environment.
    #[must_use]
    pub fn environment(mut self, name: &str, value: &str) -> Self {
        self.environment.push((name.to_owned(), value.to_owned()));
        self
    }

    /// The same with a file more beside the policy.
    #[must_use]
    pub fn file(mut self, name: &str, text: &str) -> Self {
        self.files.push((name.to_owned(), text.to_owned()));
        self
    }

    /// The same with another policy file that the controller watches.
    #[must_use]
    pub fn policy(mut self, name: &str, text: &str) -> Self {
        self.policies.push((name.to_owned(), text.to_owned()));
        self
    }

    /// The same with a header more on the harness's own requests, as a configuration may ask for.
    #[must_use]
    pub fn header(mut self, name: &str, value: &str) -> Self {
        self.headers.push((name.to_owned(), value.to_owned()));
        self
    }

    /// The same with a piece of Envoy's configuration file replaced by another.
    #[must_use]
    pub fn edit(mut self, piece: &str, other: &str) -> Self {
        self.edits.push((piece.to_owned(), other.to_owned()));
        self
    }

    /// The same with a piece of the output of `ombre init` replaced by another.
    #[must_use]
    pub fn edit_output(mut self, piece: &str, other: &str) -> Self {
        self.output_edits.push((piece.to_owned(), other.to_owned()));
        self
    }

    /// The same with another admin address of Envoy for the controller. Without one, if this is empty, the controller has
    /// only what Envoy pushes.
    #[must_use]
    pub fn admin(mut self, url: String) -> Self {
        self.admin = Some(url);
        self
    }

    /// The same with arguments more for the controller.
    #[must_use]
    pub fn arguments(mut self, arguments: &[&str]) -> Self {
        let arguments = arguments.iter().map(|argument| (*argument).to_owned());
        self.arguments.extend(arguments);
        self
    }

    /// The same with another build of the controller.
    #[must_use]
    pub fn program(mut self, program: PathBuf) -> Self {
        self.program = Some(program);
        self
    }

    /// The same with a clock that the test sets, for the controller alone.
    #[must_use]
    pub fn clock(mut self, clock: &Clock) -> Self {
        self.clock = clock.environment();
        self
    }

    /// The same with arguments more for `ombre bootstrap`.
    #[must_use]
    pub fn bootstrap(mut self, arguments: &[&str]) -> Self {
        let arguments = arguments.iter().map(|argument| (*argument).to_owned());
        self.bootstrap.extend(arguments);
        self
    }

    /// Starts all parts, waits until the policy is active on every worker, and hands the stack
    /// to `body`. When that fails, prints the logs.
    ///
    /// # Errors
    /// The error of `body`, or that a part does not start.
    pub async fn run<T>(self, body: impl AsyncFnOnce(&mut Stack) -> Result<T>) -> Result<T> {
        let mut stack = Stack::start(self).await?;
        let result = async {
            stack.ready().await?;
            body(&mut stack).await
        }
        .await;
        if result.is_err() {
            stack.print_logs();
        }
        result
    }
}

impl Stack {
    /// [`Setup::run`] under `policy` and nothing else.
    ///
    /// # Errors
    /// As there.
    pub async fn with<T>(
        policy: &str,
        body: impl AsyncFnOnce(&mut Self) -> Result<T>,
    ) -> Result<T> {
        Setup::new(policy).run(body).await
    }

    /// The same with Envoy fed in this way.
    ///
    /// # Errors
    /// As there.
    pub async fn fed<T>(
        feed: Feed,
        policy: &str,
        body: impl AsyncFnOnce(&mut Self) -> Result<T>,
    ) -> Result<T> {
        Setup::new(policy).feed(feed).run(body).await
    }

    /// Asks once through Envoy, over a connection of its own.
    ///
    /// # Errors
    /// When no answer comes.
    pub async fn ask(&self, request: &Ask) -> Result<Answer> {
        ask(self.envoy.address(), request).await
    }

    /// Waits until every worker answers `request` as `check` wants it.
    ///
    /// # Errors
    /// The last error of `check`, when that takes too long.
    pub async fn on_every_worker(
        &self,
        request: &Ask,
        check: impl Fn(&Answer) -> Result<()>,
    ) -> Result<()> {
        for mut worker in self.envoy.worker_connections().await? {
            eventually(SOON, "every worker answers as it should", async || {
                let answer = worker.ask(request).await?;
                check(&answer).with_context(|| answer.seen())
            })
            .await?;
        }
        Ok(())
    }

    /// [`settle`] for its own Envoy.
    ///
    /// # Errors
    /// As there.
    pub async fn settle(&self) -> Result<()> {
        settle(&self.controller, &[&self.envoy]).await
    }

    /// Changes overrides of the service `shop`. [`Stack::on_every_worker`] waits for their effect.
    ///
    /// # Errors
    /// When the controller refuses the change.
    pub async fn override_shop(&self, change: serde_json::Value) -> Result<()> {
        let services = json!({ "shop": change });
        let (status, text) = self.controller.patch_overrides(services).await?;
        ensure!(status == 200, "the overrides were refused: {status} {text}");
        Ok(())
    }

    /// The policy file.
    pub fn policy_path(&self) -> &Path {
        &self.policy
    }

    /// The socket at which the controller serves xDS.
    ///
    /// # Errors
    /// When Envoy is not fed that way.
    pub fn xds(&self) -> Result<PathBuf> {
        ensure!(self.has_xds, "this stack has no xDS server");
        Ok(self.controller.xds_socket())
    }

    /// Starts another Envoy like the first one, with this `node.id` and these edits of its configuration.
    ///
    /// # Errors
    /// When it does not start, or its configuration has nothing to edit.
    pub async fn another_envoy(&self, node: &str, edits: &[(&str, &str)]) -> Result<Envoy> {
        self.envoy
            .another(node, edits, &self.dir().join(node))
            .await
    }

    /// A directory for files of the test.
    pub fn dir(&self) -> &Path {
        self.dir.path()
    }

    /// Replaces the policy file as an editor does, by rename, and does not wait. What is written
    /// is `policy` alone, without the harness's own service.
    ///
    /// # Errors
    /// When the file cannot be written.
    pub fn write_policy(&self, policy: &[u8]) -> Result<()> {
        replace(&self.policy, policy)
    }

    /// The `clusters` and `listeners` that a policy needs over xDS.
    pub fn sections(&self) -> &str {
        &self.sections
    }

    /// Replaces a file beside the policy as an editor does, by rename, and does not wait.
    ///
    /// # Errors
    /// When it cannot be written.
    pub fn write_file(&self, name: &str, text: &str) -> Result<()> {
        replace(&self.policy.with_file_name(name), text.as_bytes())
    }

    /// Replaces the policy and waits until every worker decides by it.
    ///
    /// # Errors
    /// When it is not active in time.
    pub async fn change_policy(&mut self, policy: &str) -> Result<()> {
        self.save_policy(policy)?;
        self.in_force().await
    }

    /// Replaces the policy and does not wait; [`Stack::in_force`] waits for it.
    ///
    /// # Errors
    /// When the file cannot be written.
    pub fn save_policy(&mut self, policy: &str) -> Result<()> {
        self.edits += 1;
        let text = marked_for(self.matching, policy, self.edits) + &self.sections;
        self.write_policy(text.as_bytes())
    }

    /// As [`Stack::change_policy`], on connections from [`Envoy::worker_connections`] that are
    /// kept for many changes.
    ///
    /// # Errors
    /// When it is not active in time.
    pub async fn change_policy_on(
        &mut self,
        policy: &str,
        workers: &mut [Connection],
    ) -> Result<()> {
        self.save_policy(policy)?;
        decided_by(&self.probe, self.edits, workers).await
    }

    /// Waits until every worker decides by the policy last written by the harness.
    ///
    /// # Errors
    /// When it is not active in time.
    pub async fn in_force(&mut self) -> Result<()> {
        let mut workers = self.envoy.worker_connections().await?;
        decided_by(&self.probe, self.edits, &mut workers).await
    }

    /// The route that [`PROBE`] is decided by once the policy last written by the harness is in
    /// force.
    pub fn probe_route(&self) -> String {
        probe_route(self.edits)
    }

    /// Prints the ends of all logs.
    pub fn print_logs(&mut self) {
        eprintln!("{}", self.controller.process().log_tail());
        eprintln!("{}", self.envoy.process().log_tail());
    }

    async fn start(setup: Setup) -> Result<Self> {
        let Setup {
            policy,
            example,
            mut matching,
            feed,
            filter,
            timeout,
            environment,
            files,
            policies: others,
            headers,
            edits,
            init,
            output_edits,
            admin,
            mut arguments,
            clock,
            bootstrap,
            program,
        } = setup;
        let probe = headers.iter().fold(Ask::get(PROBE), |ask, (name, value)| {
            ask.header(name, value)
        });
        let dir = tempfile::Builder::new().prefix("ombre-").tempdir()?;
        // The policy has a directory of its own, as it has where people edit it.
        let policies = dir.path().join("policies");
        std::fs::create_dir(&policies)?;
        let path = policies.join("policy.yaml");
        for (name, text) in files {
            replace(&policies.join(name), text.as_bytes())?;
        }
        for (name, text) in others {
            let path = policies.join(name);
            replace(&path, text.as_bytes())?;
            arguments.extend(["--policy".to_owned(), path.display().to_string()]);
        }
        let has_store = arguments.iter().any(|argument| argument == "--store");
        let is_shared = std::env::var(STORE).is_ok_and(|store| store == "postgres");
        let database = (is_shared && !has_store).then(several::database);
        let database = database.transpose()?;
        if let Some(database) = &database {
            arguments.extend(["--store".to_owned(), database.url()]);
        }
        let any = SocketAddr::from((Ipv4Addr::LOCALHOST, 0));
        let v1 = Upstream::start("v1", any).await?;
        let v2 = Upstream::start("v2", any).await?;
        let listeners = Listeners::free()?;
        let has_xds = feed != Feed::File;
        let mut sections = String::new();
        if has_xds {
            ensure!(
                example == Example::Adopted && edits.is_empty() && output_edits.is_empty(),
                "there is no file to take or to edit"
            );
            matching = Matching::AsWritten;
            arguments.extend(feed::serving()?);
            let clusters = [(envoy::STABLE, v1.address()), (envoy::CANARY, v2.address())];
            sections = feed::clusters(&clusters)
                + "listeners:\n"
                + &feed::listener(
                    "traffic",
                    listeners.traffic.address(),
                    envoy::STABLE,
                    timeout,
                );
        }
        let text = marked_for(matching, &policy, 0) + &sections;
        replace(&path, text.as_bytes())?;
        let controller = Controller::start(controller::Settings {
            policy: path.clone(),
            dir: dir.path().to_path_buf(),
            program,
            envoy_admin: admin.unwrap_or_else(|| listeners.admin_url()),
            arguments,
            environment: clock,
            group: Group::Shared,
        })?;
        let config = match has_xds {
            true => Config::Bootstrap(feed::bootstrap(
                feed,
                "envoy-1",
                &controller.xds_socket(),
                listeners.admin.address(),
                &bootstrap,
            )?),
            false if example == Example::Adopted => {
                let ports = [
                    (8080, listeners.traffic.address()),
                    (9901, listeners.admin.address()),
                    (9001, v1.address()),
                    (9002, v2.address()),
                ];
                let plain = with_ports(template(example, timeout, edits)?, &ports);
                let mut options = vec!["--policy", "policies/policy.yaml"];
                options.extend(init.iter().map(String::as_str));
                let output = init::adopt(filter, &plain, dir.path(), &options)?;
                Config::Bootstrap(edited(output, output_edits)?)
            }
            false => Config::Example {
                template: template(example, timeout, edits)?,
                controller: ControllerAddress::Local(controller.local_socket()),
                stable: v1.address(),
                canary: v2.address(),
            },
        };
        let settings = envoy::Settings {
            config,
            concurrency: WORKERS,
            launcher: Launcher::Program(binaries::envoy()?),
            environment,
        };
        let envoy = Envoy::start(settings, listeners, dir.path())?;
        Ok(Self {
            envoy,
            controller,
            v1,
            v2,
            has_xds,
            policy: path,
            matching,
            sections,
            probe,
            edits: 0,
            _database: database,
            dir,
        })
    }

    async fn ready(&mut self) -> Result<()> {
        self.controller.healthy().await?;
        self.envoy.ready().await?;
        self.in_force().await
    }
}

/// The configuration file with what the test wants changed in it.
fn template(
    example: Example,
    timeout: Duration,
    mut edits: Vec<(String, String)>,
) -> Result<String> {
    if timeout != TIMEOUT {
        let piece = |timeout: Duration| format!("timeout: {}s }}", timeout.as_secs_f64());
        edits.push((piece(TIMEOUT), piece(timeout)));
    }
    let mut template = example.template()?;
    if example == Example::Adopted {
        template.replace_range(
            template.find("    - name: checkout_v3").context("no v3")?
                ..template.find("node:").context("no node")?,
            "",
        );
        template = template
            .replace("checkout_", "demo_")
            .replace(
                "stat_prefix: traffic",
                &format!("stat_prefix: traffic\n{:16}use_remote_address: true", ""),
            )
            .replace("cluster: demo_v1 }", "cluster: demo_v1, timeout: 15s }");
    }
    let indent = " ".repeat(24);
    let route = "route:\n                            cluster_specifier_plugin: shop";
    let routes = format!(
        "  routes:\n{indent}- {{ match: {{ path: {PROBE} }}, direct_response: {{ status: 200 }} }}\n"
    );
    let template = template
        .replace(
            route,
            "route: { cluster_specifier_plugin: shop, timeout: 15s }",
        )
        .replace("  routes:\n", &routes);
    edited(template, edits)
}

/// Replaces example ports. Free ports have five digits, so none is replaced twice.
fn with_ports(config: String, ports: &[(u16, SocketAddr)]) -> String {
    ports.iter().fold(config, |text, (example, address)| {
        text.replace(&format!(": {example} "), &format!(": {} ", address.port()))
    })
}

fn edited(mut template: String, edits: Vec<(String, String)>) -> Result<String> {
    for (piece, other) in edits {
        ensure!(
            template.contains(&piece),
            "Envoy's configuration has no `{piece}`"
        );
        template = template.replace(&piece, &other);
    }
    Ok(template)
}

/// `policy` with a service whose route carries `edit` in its name, which the response of
/// [`PROBE`] shows.
pub fn marked(policy: &str, edit: u64) -> String {
    marked_for(Matching::AsWritten, policy, edit)
}

fn marked_for(matching: Matching, policy: &str, edit: u64) -> String {
    let (mut policy, mut cluster) = (policy.to_owned(), envoy::STABLE);
    if matching == Matching::Bound {
        // No other service may have a cluster of a bound one.
        cluster = "ombre_controller";
        if policy.matches("\n  - name: ").count() == 1 && !policy.contains("bind:") {
            policy = policy.replace(
                "\n  - name: shop\n",
                "\n  - name: shop\n    bind: [demo_v1]\n",
            );
        }
    }
    let route = probe_route(edit);
    format!(
        "{}\n  - name: ombre-probe\n    routes: [{{ name: {route}, path: {PROBE} }}]\n    \
         versions: [{{ name: v1, cluster: {cluster} }}]\n    default: v1\n",
        policy.trim_end()
    )
}

fn probe_route(edit: u64) -> String {
    format!("probe-{edit}")
}

/// Waits until each of the connections is answered by the policy marked with `edit`.
async fn decided_by(probe: &Ask, edit: u64, workers: &mut [Connection]) -> Result<()> {
    let due = probe_route(edit);
    for worker in workers {
        eventually(SOON, "every worker decides by the policy", async || {
            let answer = worker.ask(probe).await?;
            ensure!(
                answer.decision("route") == Some(due.as_str()),
                "a worker decides by another policy: status {}, x-ombre-decision {:?}, not {due}",
                answer.status,
                answer.header("x-ombre-decision"),
            );
            Ok(())
        })
        .await?;
    }
    Ok(())
}

/// Replaces a file as an editor does, by rename, so that no reader sees it truncated.
///
/// # Errors
/// When it cannot be written.
pub fn replace(path: &Path, content: &[u8]) -> Result<()> {
    let draft = path.with_extension("draft");
    std::fs::write(&draft, content)
        .and_then(|()| std::fs::rename(&draft, path))
        .with_context(|| format!("`{}` cannot be written", path.display()))
}
