//! `ombre init --for`: reads manifests of Istio or Envoy Gateway, and writes the resources that add ombre to them.

use std::fs;
use std::io::{Write, stdout};
use std::path::{Path, PathBuf};

use anyhow::{Context, ensure};
use ombre_delivery::envoy_files::{NewFile, read_bytes, secret, write};
use ombre_mesh::args::Mesh;
use ombre_mesh::files::{Change, File, render};
use ombre_mesh::helm;
use ombre_mesh::init::{Outcome, Run, Source};
use serde_json::json;

use super::args::InitArgs;
use super::report::lines;
use crate::cli::output::OutputFormat;

const MOST_FILES: usize = 1000;
/// The levels of subdirectories that are read.
const DEEPEST: usize = 16;

pub(super) fn run(mesh: Mesh, init: &InitArgs, output: OutputFormat) -> anyhow::Result<()> {
    let args = &init.meshes;
    args.check_services()?;
    let (kind, name) = (mesh.route_kind(), mesh.name());
    let input = init.directory.as_deref().with_context(|| {
        format!("name the file with the {kind}, or a directory: `ombre init --for {name} FILE`")
    })?;
    let beside = if input.is_dir() {
        Some(input)
    } else {
        input.parent()
    };
    let directory = args.out.as_deref().or(beside).unwrap_or(Path::new("."));
    let plugin = args
        .plugin
        .clone()
        .unwrap_or_else(|| directory.join(File::Plugin.name()));
    let (given, earlier) = (
        given(input)?,
        earlier(directory, &plugin, args.plugin.is_some())?,
    );
    let run = Run {
        mesh,
        args,
        given: &given,
        earlier: &earlier,
    };
    if init.post_render {
        return Ok(stdout().write_all(helm::post_render(&run)?.as_bytes())?);
    }
    let outcome = if init.remove {
        run.remove()
    } else {
        let authority = args.delivery_ca.as_deref().map(certificates).transpose()?;
        run.adopt(&secret()?, authority.as_deref())
    };
    let outcome = outcome.context("cannot use the manifests")?;
    let (kinds, files): (Vec<_>, Vec<_>) = files(&outcome.changes, directory)?.into_iter().unzip();
    write(&files)?;

    let written = Vec::from_iter(files.iter().map(|file| file.path.display().to_string()));
    let paths = |is_wanted: fn(&File) -> bool| {
        Vec::from_iter(
            kinds
                .iter()
                .zip(&written)
                .filter(|(file, _)| is_wanted(file))
                .map(|(_, path)| path.as_str()),
        )
    };
    let routes = paths(|file| matches!(file, File::Route(_)));
    let mut steps = Vec::new();
    if !init.remove
        && let Some(helm::Plugin { name, files, .. }) = helm::plugin(&run, &outcome)?
    {
        let folder = directory.join(&name);
        write(&files.map(|(file, text)| NewFile::replacing(folder.join(file), text)))?;
        steps.extend(apply(&paths(|file| {
            !matches!(file, File::Route(_) | File::Release(_))
        })));
        steps.push(format!("from now on, upgrade the chart with `HELM_PLUGINS={} helm upgrade --post-renderer {name} ...`, which applies the route and the Release", Path::new(".").join(directory).display()));
    } else {
        steps.extend(
            routes
                .iter()
                .map(|it| format!("replace the route by `{it}`")),
        );
        steps.extend(apply(&paths(|_| true)));
    }
    let answer = json!({
        "written": written,
        "plugin": plugin.display().to_string(),
        "route": routes.first(),
        "release": paths(|file| matches!(file, File::Release(_))).first(),
        "notes": outcome.notes,
        "left_to_mesh": outcome.left,
        "delete": outcome.deletions(),
    });
    output.print(&answer, text(&outcome, &written, steps))
}

fn apply(paths: &[&str]) -> Option<String> {
    (!paths.is_empty()).then(|| format!("kubectl apply -f {}", paths.join(" -f ")))
}

fn text(outcome: &Outcome, written: &[String], mut steps: Vec<String>) -> String {
    let mut text = String::new();
    if !written.is_empty() {
        text = format!("wrote `{}`\n", written.join("`, `"));
    }
    let deletions = outcome.deletions();
    steps.extend(deletions.iter().cloned());
    steps.extend(
        deletions
            .first()
            .map(|_| "remove the deleted objects from your manifests too".to_owned()),
    );
    text += &(lines("note", &outcome.notes) + &lines("not adopted", &outcome.left));
    if steps.is_empty() {
        return text + "nothing to change";
    }
    format!("{text}next: {}", steps.join("\n      "))
}

fn unusable(path: &Path) -> String {
    format!("cannot use `{}`", path.display())
}

/// Standard input, a file, or the manifests in a directory.
fn given(input: &Path) -> anyhow::Result<Vec<Source>> {
    match input {
        _ if input == Path::new("-") => Ok(vec![source(Path::new("/dev/stdin"))?]),
        _ if input.is_dir() => manifests(input, DEEPEST)?
            .iter()
            .map(|path| source(path))
            .collect(),
        _ => Ok(vec![source(input)?]),
    }
}

/// The plugin with the objects beside it, and the Releases and patches in the output directory.
fn earlier(directory: &Path, plugin: &Path, is_required: bool) -> anyhow::Result<Vec<Source>> {
    let mut paths = Vec::from(
        [File::Proxy, File::ClientTraffic].map(|file| plugin.with_file_name(file.name())),
    );
    paths.retain(|path| path.exists());
    paths.extend((is_required || plugin.exists()).then(|| plugin.to_owned()));
    let listed = Path::new(".").join(directory);
    if listed.is_dir() {
        let is_earlier =
            |path: &PathBuf| matches!(file_of(path), Some(File::Release(_) | File::Patch(_)));
        paths.extend(manifests(&listed, 0)?.into_iter().filter(is_earlier));
    }
    paths.iter().map(|path| source(path)).collect()
}

/// The files that `kubectl apply --recursive` would read down to `depth`, except hidden ones. Links to directories are skipped.
fn manifests(directory: &Path, depth: usize) -> anyhow::Result<Vec<PathBuf>> {
    let mut paths = Vec::new();
    for entry in fs::read_dir(directory).with_context(|| unusable(directory))? {
        let entry = entry.with_context(|| unusable(directory))?;
        if entry.file_name().as_encoded_bytes().starts_with(b".") {
            continue;
        }
        let path = entry.path();
        let extension = path.extension().and_then(|extension| extension.to_str());
        if depth > 0 && entry.file_type()?.is_dir() {
            paths.extend(manifests(&path, depth - 1)?);
        } else if matches!(extension, Some("yaml" | "yml" | "json")) && path.is_file() {
            paths.push(path);
        }
        ensure!(
            paths.len() <= MOST_FILES,
            "`{}` has more than {MOST_FILES} manifests: pass those of one application",
            directory.display()
        );
    }
    paths.sort();
    Ok(paths)
}

fn file_of(path: &Path) -> Option<File> {
    File::named(path.file_name()?.to_str()?)
}

fn source(path: &Path) -> anyhow::Result<Source> {
    Ok(Source {
        path: path.display().to_string(),
        file: file_of(path),
        bytes: read_bytes(path).with_context(|| unusable(path))?,
    })
}

fn files(changes: &[Change], directory: &Path) -> anyhow::Result<Vec<(File, NewFile)>> {
    let mut files: Vec<(File, NewFile)> = Vec::new();
    for Change { file, .. } in changes {
        if files.iter().any(|(known, _)| known == file) {
            continue;
        }
        let path = directory.join(file.name());
        let own = Vec::from_iter(changes.iter().filter(|change| change.file == *file));
        let existing = path.exists().then(|| read_bytes(&path)).transpose();
        let text = existing.and_then(|existing| render(existing.as_deref(), &own));
        let text = text.with_context(|| format!("cannot write `{}`", path.display()))?;
        let model = fs::metadata(&path).ok();
        files.push((
            file.clone(),
            NewFile {
                may_exist: true,
                model,
                ..NewFile::new(path, text)
            },
        ));
    }
    Ok(files)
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
