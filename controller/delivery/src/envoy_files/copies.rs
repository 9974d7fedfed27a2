//! Names the copies of a configuration's files.

use std::fs;
use std::path::{Path, PathBuf};
use std::time::Duration;

use ombre_envoy::adoption::Output;
use similar::TextDiff;

use super::NewFile;
use super::directory::Directory;
use super::source::{Source, Task, is_same};

const DIFF_TIME: Duration = Duration::from_secs(5);

pub struct Copies<'c> {
    pub directory: &'c Directory,
    pub source: &'c Source,

    pub task: Task,
    pub files: Vec<NewFile>,
    /// The files that get a copy.
    pub originals: Vec<PathBuf>,
    /// Between the sources and their copies, with secrets.
    pub difference: String,
}

impl Copies<'_> {
    /// Returns the path by which Envoy finds the copy.
    pub fn add(&mut self, output: Output) -> anyhow::Result<String> {
        let Some(named) = output.source.as_deref() else {
            let path = self
                .directory
                .path
                .join(format!("{}-envoy.yaml", self.prefix()));
            self.push(self.source.files.first(), &path, &output);
            return Ok(path.display().to_string());
        };
        let (from, named) = (self.source.locate(named), Path::new(named));
        let name = named.file_name().unwrap_or_default().to_string_lossy();
        let stem = name.trim_prefix("ombre-");
        let is_original = |bytes: Vec<u8>| bytes == output.text.as_bytes();
        if self.task == Task::Remove && fs::read(from.with_file_name(stem)).is_ok_and(is_original) {
            return Ok(named.with_file_name(stem).display().to_string());
        }
        // A file below the output directory gets its copy beside it, so that a relative path stays relative.
        let [own, directory] =
            [from.with_file_name("."), self.directory.path.join(".")].map(fs::canonicalize);
        let is_beside =
            own.is_ok_and(|own| directory.is_ok_and(|directory| own.starts_with(directory)));
        let place = |name: String| {
            if is_beside {
                from.with_file_name(name)
            } else {
                self.directory.path.join(name)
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
            self.directory.for_envoy(&path)?.into()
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
        let is_in_place = from.is_some_and(|from| is_same(from, path));
        file.may_exist = is_in_place || file.is_there();
        if !is_in_place {
            self.originals.extend(from.cloned());
        }
        self.files.push(file);
    }
}
