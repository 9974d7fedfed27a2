//! Writes the result of `ombre init`, and prints it.

use std::path::{Path, absolute};

use ombre_delivery::envoy_files::directory::SOCKET;
use ombre_delivery::envoy_files::{NewFile, write};
use ombre_envoy::model::Model;
use serde_json::json;

use super::draft::{Draft, Generator};
use crate::cli::embedded;
use crate::cli::output::OutputFormat;

/// A summary lists this many routes that are not adopted.
const MOST_LEFT: usize = 5;

const HOT_RESTART: &str = "a hot restart of Envoy loses no request: see \"Restarting Envoy\" in docs/envoy/configuration.md";

/// One line for each sentence, with a label.
pub(super) fn lines(label: &str, sentences: &[String]) -> String {
    sentences
        .iter()
        .map(|sentence| [label, ": ", sentence, "\n"].concat())
        .collect()
}

pub(super) fn finish(
    generator: &Generator<'_>,
    mut draft: Draft<'_>,
    format: OutputFormat,
) -> anyhow::Result<()> {
    let Generator {
        args, directory, ..
    } = generator;
    let is_update = directory.output().exists();
    // Envoy watches the files of its dynamic resources, but not its bootstrap.
    let (bootstrap, watched): (Vec<_>, Vec<_>) = draft
        .copies
        .files
        .iter()
        .filter(|file| !file.is_there())
        .partition(|file| file.path == Path::new(&draft.envoy));
    let needs_restart = !bootstrap.is_empty() || args.remove && !watched.is_empty();
    let is_reloaded = !watched.is_empty();
    let [filter, dynamic] =
        ["ombre.wasm", "ombre-dynamic.yaml"].map(|name| directory.path.join(name));
    let mut files = std::mem::take(&mut draft.others);
    if !args.remove {
        let mut file = NewFile::replacing(filter.clone(), embedded::filter()?);
        file.may_exist = is_update || generator.args.force || file.is_there();
        files.push(file);
    }
    if let Some(text) = &draft.dynamic {
        draft.notes.push(format!(
            "`{}` has the listeners and routes that your control plane has to send",
            dynamic.display()
        ));
        let mut file = NewFile::new(dynamic.clone(), text.as_str());
        file.may_exist = generator.args.force || file.is_there();
        files.push(file);
    }
    files.append(&mut draft.copies.files);
    files.extend(draft.checksums.take());
    let changed = files.iter().filter(|file| !file.is_there());
    let written = Vec::from_iter(changed.map(|file| file.path.display().to_string()));
    let needs_restart = needs_restart || written.contains(&filter.display().to_string());
    let next = if needs_restart {
        next_commands(generator, &draft, is_update)?
    } else {
        Vec::new()
    };
    if is_reloaded && !needs_restart {
        draft
            .notes
            .push("Envoy reloads the changed files by itself".to_owned());
    }
    if needs_restart && is_update && !args.remove {
        draft.notes.push(HOT_RESTART.to_owned());
    }
    write(&files)?;

    let models = [&draft.copies.source.configuration, &draft.result].map(Model::of);
    let secrets = models
        .iter()
        .flat_map(Model::secrets)
        .chain(generator.token.as_deref());
    let difference = secrets.fold(draft.copies.difference.replace('\r', ""), |text, secret| {
        text.replace(secret, "<secret>")
    });
    let mut text = summary(&draft, &written, generator.args.diff.then_some(&difference));
    if !next.is_empty() {
        text += &format!("next: {}", next.join("\n      "));
    }
    let answer = json!({
        "policy": generator.policies.first().filter(|path| path.exists()).map(|path| path.display().to_string()),
        "envoy": draft.envoy,
        "filter": filter.display().to_string(),
        "dynamic": draft.dynamic.map(|_| dynamic.display().to_string()),
        "local_socket": draft.socket,
        "difference": difference,
        "written": written,
        "notes": draft.notes,
        "warnings": draft.warnings,
        "left_to_envoy": draft.left,
        "next": next,
    });
    format.print(&answer, text.trim())
}

fn summary(draft: &Draft<'_>, written: &[String], difference: Option<&String>) -> String {
    let result = match written {
        [] if draft.warnings.is_empty() => format!("`{}` is up to date\n", draft.envoy),
        [] => "no file was changed\n".to_owned(),
        _ => format!("wrote `{}`\n", written.join("`, `")),
    };
    let service = |(name, count): (_, &usize)| {
        format!(
            "{name}, with {count} route{}",
            if *count == 1 { "" } else { "s" }
        )
    };
    let mut left = draft.left.clone();
    if difference.is_none() && left.len() > MOST_LEFT {
        // Routes of other services matter least.
        left.sort_by_key(|reason| reason.ends_with("--service"));
        let more = left.drain(MOST_LEFT - 1..).len();
        left.push(format!("{more} more routes, which --diff lists"));
    }
    [
        difference.cloned().unwrap_or_default(),
        result,
        lines("adopted", &Vec::from_iter(draft.routes.iter().map(service))),
        lines("not adopted", &left),
        lines("note", &draft.notes),
        lines("warning", &draft.warnings),
    ]
    .concat()
}

fn next_commands(
    generator: &Generator<'_>,
    draft: &Draft<'_>,
    is_update: bool,
) -> anyhow::Result<Vec<String>> {
    let directory = generator.directory;
    let path = match directory.flags.envoy_dir {
        Some(_) => directory.for_envoy(draft.envoy.as_ref())?,
        None => draft.envoy.clone(),
    };
    let envoy = format!("envoy -c {}", quoted(path.as_ref())?);
    let mut next = if generator.args.remove {
        vec![envoy]
    } else if is_update {
        vec![format!("restart Envoy with `{envoy}`")]
    } else {
        vec![serve_command(generator, draft)?, envoy]
    };
    next.extend(
        draft
            .releasable
            .iter()
            .map(|service| format!("ombre release {service} --build BUILD -- ./deploy")),
    );
    Ok(next)
}

fn serve_command(generator: &Generator<'_>, draft: &Draft<'_>) -> anyhow::Result<String> {
    let flags = &generator.directory.flags;
    let mut words = vec!["ombre serve".to_owned()];
    for path in &generator.policies {
        words.push(format!("--policy {}", quoted(path)?));
    }
    if let Some((_, port)) = flags.controller.first().and_then(|it| it.rsplit_once(':')) {
        words.push(format!("--delivery-listen 0.0.0.0:{port}"));
        words.push(
            if flags.ca.is_some() {
                "--delivery-tls-cert FILE --delivery-tls-key FILE"
            } else {
                "--delivery-insecure"
            }
            .to_owned(),
        );
        words.extend(
            flags
                .cert
                .iter()
                .map(|_| "--delivery-tls-client-ca FILE".to_owned()),
        );
        words.push("--access FILE".to_owned());
    } else {
        let socket = if flags.envoy_dir.is_some() {
            generator.directory.socket()
        } else {
            draft.socket.clone().into()
        };
        if absolute(SOCKET)? != absolute(&socket)? {
            words.push(format!("--local-socket {}", quoted(&socket)?));
        }
        words.extend(
            flags
                .envoy_dir
                .iter()
                .map(|_| "--local-socket-group 101".to_owned()),
        );
    }
    Ok(words.join(" "))
}

fn quoted(path: &Path) -> anyhow::Result<String> {
    Ok(shlex::try_quote(&path.to_string_lossy())?.into_owned())
}
