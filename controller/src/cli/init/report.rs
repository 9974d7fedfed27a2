//! Writes the result of `ombre init`, and prints it.

use std::fs;
use std::path::{Path, PathBuf, absolute};
use std::time::Duration;

use ombre_envoy::adoption::{Adoption, Output};
use ombre_envoy::installation::Installation;
use serde_json::json;
use similar::TextDiff;

use super::files::{NewFile, lines, write};
use super::source::{Source, is_same};
use super::{InitArgs, SOCKET};
use crate::cli::embedded;
use crate::cli::output::OutputFormat;

const DIFF_TIME: Duration = Duration::from_secs(5);

pub(super) struct Run<'r> {
    pub(super) args: &'r InitArgs,
    pub(super) directory: &'r Path,
    pub(super) source: &'r Source,
    /// The earlier output that this run replaces, unless that is the source.
    pub(super) previous: Option<&'r Source>,
    pub(super) installation: &'r Installation,
    pub(super) secrets: Vec<&'r str>,
    pub(super) policies: Vec<PathBuf>,
}

impl Run<'_> {
    pub(super) fn finish(
        mut self,
        mut adoption: Adoption<'_>,
        format: OutputFormat,
    ) -> anyhow::Result<()> {
        let (mut files, mut difference) = (Vec::new(), String::new());
        let bootstrap =
            adoption.outputs(|output| self.place(output, &mut files, &mut difference))?;
        let envoy = self.place(bootstrap, &mut files, &mut difference)?;
        let [first, filter, dynamic] = ["policy.yaml", "ombre.wasm", "ombre-dynamic.yaml"]
            .map(|name| self.directory.join(name));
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
        // The source is the original, and the earlier copy may have edits of its own.
        let replaced = files.iter().filter(|file| {
            self.previous.is_some_and(|copy| copy.has(&file.path)) && !file.is_there()
        });
        let backups = Vec::from_iter(replaced.filter_map(|file| {
            let (bytes, model) = (fs::read(&file.path).ok()?, fs::metadata(&file.path).ok());
            Some(NewFile {
                path: file.path.with_added_extension("bak"),
                bytes,
                model,
                may_exist: true,
            })
        }));
        notes.extend(backups.iter().map(|file| {
            format!(
                "`{}` is newer than its copy, which is made anew: `{}` is the earlier one",
                self.source.name,
                file.path.display()
            )
        }));
        let given = self
            .args
            .envoy_config
            .as_deref()
            .filter(|given| !self.source.has(given));
        notes.extend(given.map(|given| {
            format!(
                "this run starts from `{}`, the copy of `{}`",
                self.source.name,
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
        let socket = &self.installation.socket;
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
            names => (
                format!("wrote `{names}`"),
                format!("next: ombre serve{serve}\n      envoy -c {envoy}"),
            ),
        };
        let text = format!(
            "{difference}\n{result}\n{}{}{next}",
            lines("note", &notes),
            lines("left to Envoy", &adoption.left)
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

    /// Adds the copy of a document to `files`, and returns the path by which Envoy finds it.
    fn place(
        &self,
        output: Output,
        files: &mut Vec<NewFile>,
        difference: &mut String,
    ) -> anyhow::Result<String> {
        let from = output
            .source
            .as_deref()
            .map(|named| self.source.locate(named))
            .or(self.source.files.first().cloned());
        let named = Path::new(output.source.as_deref().unwrap_or("envoy.yaml"));
        let name = named.file_name().unwrap_or_default().to_string_lossy();
        let (stem, prefix) = (
            name.strip_prefix("ombre-").unwrap_or(&name),
            if self.args.remove { "plain" } else { "ombre" },
        );
        let original = from
            .as_ref()
            .map(|from| from.with_file_name(stem))
            .filter(|_| self.args.remove && output.source.is_some());
        if original.is_some_and(|original| {
            fs::read(original).is_ok_and(|bytes| bytes == output.text.as_bytes())
        }) {
            return Ok(named.with_file_name(stem).display().to_string());
        }
        let mut path = self.directory.join(format!("{prefix}-{stem}"));
        let is_reserved =
            |path: &Path| output.source.is_some() && path.ends_with(format!("{prefix}-envoy.yaml"));
        while is_reserved(&path) || files.iter().any(|file| file.path == path) {
            path = self
                .directory
                .join(format!("{prefix}-{}-{stem}", files.len() + 1));
        }
        let from_name = from.as_ref().map_or_else(
            || self.source.name.clone(),
            |from| from.display().to_string(),
        );
        let diff = TextDiff::configure()
            .timeout(DIFF_TIME)
            .diff_lines(&output.before, &output.text);
        *difference += &diff
            .unified_diff()
            .header(&from_name, &path.to_string_lossy())
            .to_string();
        let mut file = NewFile::new(path.clone(), output.text.as_str());
        file.model = from.as_ref().and_then(|from| from.metadata().ok());
        let is_own = from.as_ref().is_some_and(|from| is_same(from, &path))
            || self.previous.is_some_and(|copy| copy.has(&path));
        file.may_exist = is_own || file.is_there();
        files.push(file);
        let is_beside =
            from.is_some_and(|from| is_same(&from.with_file_name("."), &path.with_file_name(".")));
        let found = match &output.source {
            None => path,
            Some(_) if is_beside => named.with_file_name(path.file_name().unwrap_or_default()),
            Some(_) => absolute(path)?,
        };
        Ok(found.display().to_string())
    }
}
