//! `ombre init --for`: reads a route of Istio or Envoy Gateway, and writes the resources that add ombre to it.

use std::path::Path;

use anyhow::{Context, ensure};
use ombre_mesh::adoption::MeshAdoption;
use ombre_mesh::args::{Mesh, MeshArgs};
use ombre_mesh::plugin_files::{PLUGIN, RouteProxies};
use ombre_mesh::route::MeshRoute;
use serde_json::json;

use super::report::lines;
use crate::cli::output::OutputFormat;
use crate::envoy_files::{NewFile, read_bytes, secret, write};

pub(super) fn run(
    mesh: Mesh,
    file: Option<&Path>,
    args: &MeshArgs,
    output: OutputFormat,
) -> anyhow::Result<()> {
    let (kind, name) = (mesh.route_kind(), mesh.name());
    let file = file.with_context(|| {
        format!("name the file with the {kind}: `ombre init --for {name} FILE`")
    })?;
    let unusable = |path: &Path| format!("cannot use `{}`", path.display());
    let route = read_bytes(file).and_then(|bytes| MeshRoute::read(mesh, &bytes, args));
    let route = route.with_context(|| unusable(file))?;
    let proxies = RouteProxies::of(&route).with_context(|| unusable(file))?;
    let directory = args
        .out
        .as_deref()
        .or(file.parent())
        .unwrap_or(Path::new("."));
    let path = args
        .plugin
        .clone()
        .unwrap_or_else(|| directory.join(PLUGIN));
    let plugin = if args.plugin.is_some() || path.exists() {
        let plugin = read_bytes(&path)
            .and_then(|bytes| proxies.existing_plugin(&path.display().to_string(), &bytes));
        plugin.with_context(|| unusable(&path))?
    } else {
        proxies.new_plugin(secret()?, args, || {
            args.delivery_ca.as_deref().map(certificates).transpose()
        })?
    };
    let adoption =
        MeshAdoption::of(&route, &plugin.secret, args).with_context(|| unusable(file))?;

    let own = ["route", "release"].map(|kind| directory.join(route.file_name(kind)));
    let files = plugin
        .files
        .into_iter()
        .map(|(name, text)| (directory.join(name), text));
    let files = files.chain(own.clone().into_iter().zip(adoption.texts()?));
    let files = Vec::from_iter(files.map(|(path, text)| NewFile::new(path, text)));
    write(&files)?;

    let written = Vec::from_iter(files.iter().map(|file| file.path.display().to_string()));
    let [twinned, release] = own.map(|path| path.display().to_string());
    let notes = [plugin.notes, adoption.notes].concat();
    let text = format!(
        "wrote `{}`\n{}{}next: replace `{}` by `{twinned}`\n      kubectl apply -f {}",
        written.join("`, `"),
        lines("note", &notes),
        lines("left to the mesh", &adoption.left),
        file.display(),
        written.join(" -f ")
    );
    let answer = json!({
        "written": written,
        "plugin": path.display().to_string(),
        "route": twinned,
        "release": release,
        "notes": notes,
        "left_to_mesh": adoption.left,
    });
    output.print(&answer, text)
}

/// The text goes into a resource, so it must have no key.
fn certificates(path: &Path) -> anyhow::Result<String> {
    let name = path.display();
    let pem = read_bytes(path).and_then(|bytes| Ok(ombre_language::text::decode(&bytes)?));
    let pem = pem.with_context(|| format!("cannot read `{name}`"))?;
    ensure!(
        pem.contains("-----BEGIN CERTIFICATE-----") && !pem.contains("PRIVATE KEY"),
        "`{name}` must have certificates in PEM, and no private key"
    );
    Ok(pem.replace('\r', ""))
}
