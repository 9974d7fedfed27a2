//! `ombre init`: adds ombre to an Envoy's configuration or to a mesh's route, with a policy that moves no request.

mod adoption;
mod coverage;
mod document;
mod dump;
mod files;
mod http_route;
mod insertions;
mod manifest;
mod mesh;
mod mesh_adoption;
mod mesh_args;
mod mesh_route;
#[cfg(test)]
mod mesh_tests;
mod paths;
mod plugin;
mod policy;
mod releases;
mod routes;
mod services;
mod tables;
#[cfg(test)]
mod tests;
mod twins;
mod virtual_service;

use std::fmt::Write as _;
use std::fs;
use std::path::{Path, PathBuf, absolute};
use std::time::Duration;

use anyhow::{Context, anyhow};
use clap::builder::ArgPredicate;
use reqwest::Url;
use serde_json::json;
use similar::TextDiff;

use super::controller_client::{TrustArgs, runtime};
use super::embedded;
use super::output::OutputFormat;
use super::values::address;
use crate::envoys::config_dump;
use crate::http_clients::address::shown;
use adoption::Adoption;
use document::Document;
use files::{read_bytes, secret, write};
pub use mesh_args::{Mesh, MeshArgs};
use twins::Installation;

/// How long the Envoy has to answer.
const TIME_LIMIT: Duration = Duration::from_secs(5);
const SOCKET: &str = "ombre-run/delivery.sock";

/// `ombre init`.
#[derive(Clone, Debug, clap::Args)]
pub struct InitArgs {
    /// The Envoy configuration file to read, in YAML or JSON. It is not modified.
    #[arg(long, value_name = "FILE", conflicts_with = "envoy_admin")]
    pub envoy_config: Option<PathBuf>,
    /// Read the configuration from the running Envoy at this admin address instead. Envoy is not modified.
    #[arg(
        long = "envoy-admin",
        value_name = "URL",
        default_value = "http://127.0.0.1:9901",
        value_parser = address
    )]
    pub envoy_admin: Url,
    /// The output directory for `policy.yaml`, `ombre-envoy.yaml` and `ombre.wasm`. Existing files are never
    /// overwritten. With `--envoy-config`, defaults to that file's directory. With `--for`, pass the route's manifest
    /// file instead.
    #[arg(
        default_value = ".",
        default_value_if("mesh", ArgPredicate::IsPresent, None),
        default_value_if("envoy_config", ArgPredicate::IsPresent, None)
    )]
    pub directory: Option<PathBuf>,
    /// The socket through which Envoy reaches the controller. Defaults to `ombre-run/delivery.sock` in the output
    /// directory.
    #[arg(long, value_name = "PATH")]
    pub local_socket: Option<PathBuf>,
    /// Trusted certificate authorities.
    #[command(flatten)]
    pub trust: TrustArgs,
    /// The options for Istio and Envoy Gateway.
    #[command(flatten)]
    pub meshes: MeshArgs,
}

/// Writes the files, and prints what differs from the original.
pub fn run(args: &InitArgs, output: OutputFormat) -> anyhow::Result<()> {
    if let Some(mesh) = args.meshes.mesh {
        return mesh::run(mesh, args.directory.as_deref(), &args.meshes, output);
    }
    let (source, document) = read(args)?;
    let beside = args.envoy_config.as_deref().and_then(Path::parent);
    let directory = args
        .directory
        .as_deref()
        .or(beside)
        .unwrap_or(Path::new("."));
    let [policy, envoy, filter, dynamic] = [
        "policy.yaml",
        "ombre-envoy.yaml",
        "ombre.wasm",
        "ombre-dynamic.yaml",
    ]
    .map(|name| directory.join(name));
    let installation = Installation {
        filter: absolute(&filter)?.display().to_string(),
        socket: socket(args, directory)?.display().to_string(),
        secret: secret()?,
    };
    let adoption = Adoption::of(&document, &installation)?;
    let mut files = vec![
        (&policy, adoption.policy.as_bytes()),
        (&envoy, adoption.envoy.as_bytes()),
    ];
    files.extend(
        adoption
            .dynamic
            .iter()
            .map(|text| (&dynamic, text.as_bytes())),
    );
    if fs::read(&filter).ok().as_deref() != Some(embedded::filter()?) {
        files.push((&filter, embedded::filter()?));
    }
    write(&files)?;

    let [policy, envoy, filter, dynamic] =
        [policy, envoy, filter, dynamic].map(|it| it.display().to_string());
    let difference = TextDiff::configure()
        .timeout(TIME_LIMIT)
        .diff_lines(&adoption.original, &adoption.envoy);
    let difference = difference
        .unified_diff()
        .header(&source, &envoy)
        .to_string();
    let difference = difference
        .replace(&installation.secret, "<secret>")
        .replace('\r', "");
    let mut text = format!("{difference}\nwrote `{envoy}`, `{policy}` and `{filter}`\n");
    if adoption.dynamic.is_some() {
        let _ = writeln!(
            text,
            "wrote `{dynamic}`: the listeners and routes that your control plane has to send"
        );
    }
    for note in &adoption.notes {
        let _ = writeln!(text, "note: {note}");
    }
    for route in &adoption.left {
        let _ = writeln!(text, "left to Envoy: {route}");
    }
    let socket = installation.socket;
    let option = match absolute(SOCKET)? == Path::new(&socket) {
        true => String::new(),
        false => format!(" --local-socket {socket}"),
    };
    let _ = write!(
        text,
        "next: ombre serve --policy {policy}{option}\n      envoy -c {envoy}"
    );
    let answer = json!({
        "policy": policy,
        "envoy": envoy,
        "filter": filter,
        "dynamic": adoption.dynamic.map(|_| dynamic),
        "local_socket": socket,
        "difference": difference,
        "notes": adoption.notes,
        "left_to_envoy": adoption.left,
    });
    output.print(&answer, text)
}

/// The configuration, and where it is from.
fn read(args: &InitArgs) -> anyhow::Result<(String, Document)> {
    let Some(path) = &args.envoy_config else {
        let admin = shown(&args.envoy_admin);
        let client = args.trust.clients()?.direct(TIME_LIMIT)?;
        let dump = runtime()?.block_on(config_dump::read(&client, &args.envoy_admin));
        let dump =
            dump.with_context(|| format!("nothing from {admin} (--envoy-config reads a file)"))?;
        return Ok((admin, dump::document(&dump)));
    };
    let name = path.display().to_string();
    let document = read_text(path).and_then(|text| Document::parse(&text));
    let document = document.with_context(|| format!("cannot read `{name}`"))?;
    Ok((name, document))
}

fn read_text(path: &Path) -> anyhow::Result<String> {
    String::from_utf8(read_bytes(path)?)
        .map_err(|_| anyhow!("it is not UTF-8: save it as UTF-8, in YAML or JSON"))
}

fn socket(args: &InitArgs, directory: &Path) -> anyhow::Result<PathBuf> {
    let socket = absolute(
        args.local_socket
            .clone()
            .unwrap_or_else(|| directory.join(SOCKET)),
    )?;
    ombre_listen::check_path(&socket).context("name another socket with --local-socket")?;
    Ok(socket)
}
