//! Several controllers with one PostgreSQL, and what Envoy has to know of them.

use std::fs;
use std::process::Command;

use anyhow::{Context, Result, ensure};

use crate::binaries;
use crate::controller::{Controller, Settings};
use crate::envoy::Envoy;
use crate::postgres::Postgres;
use crate::process::Group;
use crate::stack::Stack;

/// What an operator copies into Envoy's configuration.
const DOCS: &str = include_str!("../../docs/operating/high-availability.md");

/// A server with the tables of ombre.
///
/// # Errors
/// When it does not start.
pub fn database() -> Result<Postgres> {
    migrated(Postgres::start()?)
}

/// This server with the tables of ombre.
///
/// # Errors
/// When they cannot be made.
pub fn migrated(database: Postgres) -> Result<Postgres> {
    let migrated = Command::new(binaries::ombre()?)
        .args(["migrate", "--store", &database.url()])
        .output()?;
    ensure!(migrated.status.success(), "{migrated:?}");
    Ok(database)
}

/// Starts another controller with the policy file of a stack, in a folder with this name.
///
/// # Errors
/// When it does not start.
pub async fn another_controller(
    stack: &Stack,
    name: &str,
    arguments: &[impl AsRef<str>],
) -> Result<Controller> {
    let dir = stack.dir().join(name);
    fs::create_dir(&dir)?;
    let mut controller = Controller::start(Settings {
        policy: stack.policy_path().to_owned(),
        dir,
        program: None,
        envoy_admin: String::new(),
        arguments: arguments.iter().map(|it| it.as_ref().to_owned()).collect(),
        environment: Vec::new(),
        group: Group::Shared,
    })?;
    controller.healthy().await?;
    Ok(controller)
}

/// Where Envoy finds a controller.
pub fn endpoint(controller: &Controller) -> String {
    let path = controller.local_socket();
    format!(
        "{{ endpoint: {{ address: {{ pipe: {{ path: {} }} }} }} }}",
        path.display()
    )
}

/// Restarts an Envoy that knows `one` controller with the others too, and with the health checks of the documentation.
///
/// # Errors
/// When its configuration does not name the controller, or Envoy does not start.
pub async fn add_to_envoy<'c>(
    envoy: &mut Envoy,
    one: &Controller,
    others: impl Iterator<Item = &'c Controller>,
) -> Result<()> {
    envoy.restart_with(&add_to_config(&envoy.config()?, one, others)?)?;
    envoy.ready().await
}

/// The configuration for [`add_to_envoy`].
///
/// # Errors
/// When it does not name the controller.
pub fn add_to_config<'c>(
    config: &str,
    one: &Controller,
    others: impl Iterator<Item = &'c Controller>,
) -> Result<String> {
    let checks = DOCS.split_once("      health_checks:");
    let (checks, _) = checks
        .and_then(|(_, rest)| rest.split_once("\n```"))
        .context("the documentation has no health check")?;
    let one = endpoint(one);
    ensure!(config.contains(&one), "there is no {one} in {config}");
    let name = "    - name: ombre_controller\n";
    ensure!(
        config.contains(name),
        "there is no cluster of the controller"
    );
    let all = others.fold(one.clone(), |all, other| all + ", " + &endpoint(other));
    let config = config
        .replace(&one, &all)
        .replace(keepalive(config)?, keepalive(DOCS)?)
        .replace(name, &format!("{name}      health_checks:{checks}\n"));
    Ok(config)
}

/// The values of the first `connection_keepalive` in a text.
fn keepalive(text: &str) -> Result<&str> {
    let rest = text.split_once("connection_keepalive: {");
    let values = rest.and_then(|(_, rest)| rest.split('}').next());
    values.context("there is no keepalive")
}

/// Whether a controller decides. The others follow.
pub async fn leads(controller: &Controller) -> bool {
    let metrics = controller.text("/metrics").await;
    metrics.is_ok_and(|(_, text)| text.lines().any(|line| line == "ombre_standby 0"))
}
