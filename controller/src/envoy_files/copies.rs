//! Names the copies of a configuration's files, and decides which existing files they may replace.

use std::fs;
use std::path::{Path, PathBuf, absolute};
use std::time::Duration;

use ombre_envoy::adoption::Output;
use similar::TextDiff;

use super::NewFile;
use super::source::{Source, Task, is_same};

const DIFF_TIME: Duration = Duration::from_secs(5);

pub(crate) struct Copies<'c> {
    pub(crate) directory: &'c Path,
    pub(crate) source: &'c Source,
    /// The earlier copies that these replace, unless they are the source.
    pub(crate) previous: Option<&'c Source>,
    pub(crate) task: Task,
    pub(crate) files: Vec<NewFile>,
    /// Between the sources and their copies, with secrets.
    pub(crate) difference: String,
}

impl Copies<'_> {
    /// Returns the path by which Envoy finds the copy.
    pub(crate) fn add(&mut self, output: Output) -> anyhow::Result<String> {
        let Some(named) = output.source.as_deref() else {
            let path = self.directory.join(format!("{}-envoy.yaml", self.prefix()));
            self.push(self.source.files.first(), &path, &output);
            return Ok(path.display().to_string());
        };
        let (from, named) = (self.source.locate(named), Path::new(named));
        let name = named.file_name().unwrap_or_default().to_string_lossy();
        let stem = name.strip_prefix("ombre-").unwrap_or(&name);
        let is_original = |bytes: Vec<u8>| bytes == output.text.as_bytes();
        if self.task == Task::Remove && fs::read(from.with_file_name(stem)).is_ok_and(is_original) {
            return Ok(named.with_file_name(stem).display().to_string());
        }
        // A file below the output directory gets its copy beside it, so that a relative path stays relative.
        let [own, directory] =
            [from.with_file_name("."), self.directory.join(".")].map(fs::canonicalize);
        let is_beside =
            own.is_ok_and(|own| directory.is_ok_and(|directory| own.starts_with(directory)));
        let place = |name: String| {
            if is_beside {
                from.with_file_name(name)
            } else {
                self.directory.join(name)
            }
        };
        let mut path = place(format!("{}-{stem}", self.prefix()));
        if stem == "envoy.yaml" || self.files.iter().any(|file| file.path == path) {
            path = place(format!("{}-{}-{stem}", self.prefix(), self.files.len() + 1));
        }
        self.push(Some(&from), &path, &output);
        let found = if is_beside {
            named.with_file_name(path.file_name().unwrap_or_default())
        } else {
            absolute(path)?
        };
        Ok(found.display().to_string())
    }

    fn prefix(&self) -> &'static str {
        if self.task == Task::Remove {
            "plain"
        } else {
            "ombre"
        }
    }

    fn push(&mut self, from: Option<&PathBuf>, path: &Path, output: &Output) {
        let name = from.map_or_else(
            || self.source.name.clone(),
            |from| from.display().to_string(),
        );
        let diff = TextDiff::configure()
            .timeout(DIFF_TIME)
            .diff_lines(&output.before, &output.text);
        self.difference += &diff
            .unified_diff()
            .header(&name, &path.to_string_lossy())
            .to_string();
        let mut file = NewFile::new(path.to_owned(), output.text.as_str());
        file.model = from.and_then(|from| from.metadata().ok());
        file.may_exist = from.is_some_and(|from| is_same(from, path))
            || self.is_previous(path)
            || file.is_there();
        self.files.push(file);
    }

    fn is_previous(&self, path: &Path) -> bool {
        self.previous.is_some_and(|copy| copy.has(path))
    }

    /// The earlier copies that are made anew from their originals. They may have edits of their own.
    pub(crate) fn backups(&self) -> Vec<NewFile> {
        let replaced = self.files.iter().filter(|file| {
            self.is_previous(&file.path) && !self.source.has(&file.path) && !file.is_there()
        });
        let backup = |file: &NewFile| {
            Some(NewFile {
                path: file.path.with_added_extension("bak"),
                bytes: fs::read(&file.path).ok()?,
                model: fs::metadata(&file.path).ok(),
                may_exist: true,
            })
        };
        replaced.filter_map(backup).collect()
    }
}
