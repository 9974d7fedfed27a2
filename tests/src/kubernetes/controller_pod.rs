//! The chart's controller, asked as a person or a pipeline asks it.

use std::path::PathBuf;
use std::process::Command;

use anyhow::{Result, ensure};
use serde_json::Value;

use super::api::text;
use super::pod::Pod;
use crate::{binaries, http};

/// Where `kubectl exec` finds the socket that needs no token.
const ADMIN_SOCKET: &str = "/var/lib/ombre/admin.sock";

/// A running controller. Dropping it kills it.
#[derive(Debug)]
pub struct ControllerPod {
    /// Its process, probes and ports: `api`, `delivery` and `xds`.
    pub pod: Pod,
}

impl ControllerPod {
    /// The address of the API.
    ///
    /// # Errors
    /// When the pod is not shaped like the chart's.
    pub fn url(&self) -> Result<String> {
        let container = self.pod.sandbox.container()?;
        let scheme = text(container, "/readinessProbe/httpGet/scheme")?.to_lowercase();
        Ok(format!("{scheme}://{}", self.pod.address("api")?))
    }

    /// `ombre` with these arguments, as an administrator runs it with `kubectl exec`.
    ///
    /// # Errors
    /// When the program is missing.
    pub fn cli(&self, arguments: &[&str]) -> Result<Command> {
        let mut command = Command::new(binaries::ombre()?);
        command.args(arguments).arg("--admin-socket");
        command.arg(self.admin_socket()?);
        Ok(command)
    }

    /// `ombre` with these arguments and a token, over the API's port.
    ///
    /// # Errors
    /// When the program is missing.
    pub fn cli_as(&self, token: &str, arguments: &[&str]) -> Result<Command> {
        let authority = self.pod.sandbox.dir.join("ca.pem");
        std::fs::write(&authority, &self.pod.sandbox.authority)?;
        let mut command = Command::new(binaries::ombre()?);
        command.args(arguments).args(["--controller", &self.url()?]);
        command.env("OMBRE_TOKEN", token);
        command.env("OMBRE_CA_FILE", authority);
        Ok(command)
    }

    /// What `path` answers to an administrator, as status and text.
    ///
    /// # Errors
    /// When it does not answer.
    pub async fn text(&self, path: &str) -> Result<(u16, String)> {
        let http = http::local_client(&self.admin_socket()?)?;
        let answer = http.get(format!("http://localhost{path}")).send().await?;
        Ok((answer.status().as_u16(), answer.text().await?))
    }

    /// The same as JSON.
    ///
    /// # Errors
    /// When it does not answer with 200 and JSON.
    pub async fn json(&self, path: &str) -> Result<Value> {
        let (status, body) = self.text(path).await?;
        ensure!(status == 200, "{path}: {status}: {body}");
        Ok(serde_json::from_str(&body)?)
    }

    fn admin_socket(&self) -> Result<PathBuf> {
        let sandbox = &self.pod.sandbox;
        let socket = sandbox.localize(sandbox.container()?, ADMIN_SOCKET)?;
        Ok(sandbox.dir.join(socket))
    }
}
