//! `ombre init --for`: reads a route of Istio or Envoy Gateway, and writes the resources that add ombre to it.

use std::path::Path;

use anyhow::{Context, ensure};
use ombre_mesh::adoption::MeshAdoption;
use ombre_mesh::args::{Mesh, MeshArgs};
use ombre_mesh::plugin_files::{CLIENT_TRAFFIC, Input, PLUGIN};
use serde_json::json;

use super::report::lines;
use crate::cli::output::OutputFormat;
use crate::envoy_files::{NewFile, read_bytes, secret, write};

const REPAIR: &str = "with the objects of ombre 43b4065, twins bypass policies with a `sectionName`. To check and repair them, run `kubectl get gatewayclass,gateway,envoyproxy,clienttrafficpolicy,envoyextensionpolicy -A -o yaml | ombre init --for envoy-gateway - --out DIRECTORY`";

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
    let source = if file == Path::new("-") {
        Path::new("/dev/stdin")
    } else {
        file
    };
    let input = read_bytes(source).and_then(|bytes| Input::read(mesh, &bytes, args));
    let input = input.with_context(|| unusable(file))?;
    let directory = args
        .out
        .as_deref()
        .or(file.parent())
        .unwrap_or(Path::new("."));
    let path = args
        .plugin
        .clone()
        .unwrap_or_else(|| directory.join(PLUGIN));
    let plugin = if input.route.is_some() && (args.plugin.is_some() || path.exists()) {
        let plugin = read_bytes(&path)
            .and_then(|bytes| input.existing_plugin(&path.display().to_string(), &bytes));
        let mut plugin = plugin.with_context(|| unusable(&path))?;
        if mesh == Mesh::EnvoyGateway && !path.with_file_name(CLIENT_TRAFFIC).exists() {
            plugin.notes.push(REPAIR.to_owned());
        }
        plugin
    } else {
        let authority = args.delivery_ca.as_deref().map(certificates).transpose()?;
        input.plugin(secret()?, args, authority.as_deref())?
    };
    let shared = plugin.files.into_iter();
    let mut files =
        Vec::from_iter(shared.map(|(name, text)| NewFile::new(directory.join(name), text)));
    let (mut notes, mut left, mut own) = (plugin.notes, Vec::new(), None);
    if let Some(route) = &input.route {
        let adoption =
            MeshAdoption::of(route, &plugin.secret, args).with_context(|| unusable(file))?;
        let paths = ["route", "release"].map(|kind| directory.join(route.file_name(kind)));
        own = Some(paths.each_ref().map(|path| path.display().to_string()));
        let texts = paths.into_iter().zip(adoption.texts()?);
        files.extend(texts.map(|(path, text)| NewFile::new(path, text)));
        notes.extend(adoption.notes);
        left = adoption.left;
    }
    write(&files)?;

    let written = Vec::from_iter(files.iter().map(|file| file.path.display().to_string()));
    let (twinned, release) = own.map(Into::into).unzip();
    let replace = twinned
        .as_ref()
        .map(|twinned: &String| format!("replace the {kind} by `{twinned}`\n      "));
    let text = if written.is_empty() {
        "nothing to change".to_owned()
    } else {
        format!(
            "wrote `{}`\n{}{}next: {}kubectl apply -f {}",
            written.join("`, `"),
            lines("note", &notes),
            lines("left to the mesh", &left),
            replace.unwrap_or_default(),
            written.join(" -f ")
        )
    };
    let answer = json!({
        "written": written,
        "plugin": path.display().to_string(),
        "route": twinned,
        "release": release,
        "notes": notes,
        "left_to_mesh": left,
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
