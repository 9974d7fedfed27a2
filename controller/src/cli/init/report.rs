//! Writes the result of `ombre init`, and prints it.

use std::fs;
use std::path::{PathBuf, absolute};

use ombre_envoy::adoption::Adoption;
use serde_json::json;

use super::{InitArgs, SOCKET};
use crate::cli::embedded;
use crate::cli::output::OutputFormat;
use crate::envoy_files::copies::Copies;
use crate::envoy_files::{NewFile, write};

pub(super) struct Run<'r> {
    pub(super) args: &'r InitArgs,
    pub(super) copies: Copies<'r>,
    pub(super) socket: &'r str,
    pub(super) secrets: Vec<&'r str>,
    pub(super) policies: Vec<PathBuf>,
}

/// One line for each sentence, with a label.
pub(super) fn lines(label: &str, sentences: &[String]) -> String {
    sentences
        .iter()
        .map(|sentence| [label, ": ", sentence, "\n"].concat())
        .collect()
}

impl Run<'_> {
    pub(super) fn finish(
        mut self,
        mut adoption: Adoption<'_>,
        format: OutputFormat,
    ) -> anyhow::Result<()> {
        let bootstrap = adoption.outputs(|output| self.copies.add(output))?;
        let envoy = self.copies.add(bootstrap)?;
        let backups = self.copies.backups();
        let Copies {
            directory,
            source,
            mut files,
            difference,
            ..
        } = self.copies;
        let [first, filter, dynamic] =
            ["policy.yaml", "ombre.wasm", "ombre-dynamic.yaml"].map(|name| directory.join(name));
        let (mut notes, is_update) = (
            adoption.notes.clone(),
            files.iter().any(|file| file.may_exist),
        );
        if let Some(text) = &adoption.first_policy {
            files.push(NewFile::new(first.clone(), text.as_str()));
            self.policies.push(first);
        }
        for file in &adoption.edited_policies {
            let (path, model) = (PathBuf::from(&file.name), fs::metadata(&file.name).ok());
            files.push(NewFile {
                model,
                may_exist: true,
                ..NewFile::new(path, file.text.as_str())
            });
        }
        let dynamic = adoption.dynamic().map(|text| NewFile::new(dynamic, text));
        let dynamic_name = dynamic.as_ref().map(|file| file.path.display().to_string());
        notes.extend(dynamic_name.iter().map(|name| {
            format!("`{name}` has the listeners and routes that your control plane has to send")
        }));
        files.extend(dynamic);
        if !self.args.remove {
            let mut wasm = NewFile::new(filter.clone(), embedded::filter()?);
            wasm.may_exist = is_update || self.args.convert || wasm.is_there();
            files.insert(0, wasm);
        }
        notes.extend(backups.iter().map(|file| {
            format!(
                "`{}` is newer than its copy, which was regenerated; the previous copy is `{}`",
                source.name,
                file.path.display()
            )
        }));
        let given = self
            .args
            .envoy_config
            .as_deref()
            .filter(|given| !source.has(given));
        notes.extend(given.map(|given| {
            format!(
                "this run starts from `{}`, the copy of `{}`",
                source.name,
                given.display()
            )
        }));
        files.splice(..0, backups);
        let written = Vec::from_iter(
            files
                .iter()
                .filter(|file| !file.is_there())
                .map(|file| file.path.display().to_string()),
        );
        write(&files)?;

        let difference = self
            .secrets
            .iter()
            .fold(difference.replace('\r', ""), |text, secret| {
                text.replace(secret, "<secret>")
            });
        let socket = self.socket;
        let mut serve = String::from_iter(
            self.policies
                .iter()
                .map(|path| [" --policy ", &path.to_string_lossy()].concat()),
        );
        if absolute(SOCKET)? != absolute(socket)? {
            serve += &format!(" --local-socket {socket}");
        }
        let (result, next) = match written.join("`, `") {
            names if names.is_empty() => (format!("`{envoy}` is up to date"), String::new()),
            names if self.args.remove => (
                format!("wrote `{names}`"),
                format!("next: envoy -c {envoy}"),
            ),
            names if is_update => (
                format!("wrote `{names}`"),
                format!("next: restart Envoy with `envoy -c {envoy}`"),
            ),
            names => (
                format!("wrote `{names}`"),
                format!("next: ombre serve{serve}\n      envoy -c {envoy}"),
            ),
        };
        let text = format!(
            "{difference}\n{result}\n{}{}{next}",
            lines("note", &notes),
            lines("not adopted", &adoption.left)
        );
        let answer = json!({
            "policy": self.policies.first().map(|path| path.display().to_string()),
            "envoy": envoy,
            "filter": filter.display().to_string(),
            "dynamic": dynamic_name,
            "local_socket": socket,
            "difference": difference,
            "written": written,
            "notes": notes,
            "left_to_envoy": adoption.left,
        });
        format.print(&answer, text.trim())
    }
}
