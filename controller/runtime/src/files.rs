//! Reads policy files and the files that they refer to. Remembers every file, also those that could not be
//! read, so that all of them can be watched. Each error names the file and the fix.

mod directory;
pub mod includes;
pub mod proposed;
pub mod watch;

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io::{self, Read};
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

use anyhow::Context;
use ombre_language::load::{Fields, Files, Loaded, SourceFile, load};
use ombre_language::problem::{Problem, Problems};
use ombre_language::text;
use ombre_store::PolicyFile;
use xxhash_rust::xxh64::xxh64;

use directory::DirectoryError;

/// The largest file that is read, in bytes. 100,000 routes with hosts and methods take about 10 MiB.
pub const LARGEST_FILE: u64 = 16 << 20;

/// The newest version of a policy file.
#[derive(Clone, Debug)]
pub struct NewestFile {
    /// The file, as problems name it.
    pub path: String,
    /// Its text, or why it cannot be read.
    pub text: Result<String, Problem>,
}

/// Reads files and takes note of each.
#[derive(Debug, Default)]
pub struct Reader {
    seen: RefCell<BTreeMap<PathBuf, Seen>>,
}

/// The files of one load, as they were at that time.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Inventory(BTreeMap<PathBuf, Seen>);

/// The stamp is cheap to compare, the content is certain.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Seen {
    /// `None` for a file that could not be read. If it exists, it is read again: the reason may pass without a
    /// change of the file, such as no free descriptor.
    stamp: Option<Stamp>,
    content: u64,
}

/// Device, inode, size and times. They change when a file is written or replaced.
type Stamp = (u64, u64, u64, [i64; 4]);

impl Reader {
    /// Reads the policy files.
    ///
    /// # Errors
    /// One problem for each file that cannot be used.
    pub fn policies(&self, paths: &[PathBuf]) -> Result<Vec<SourceFile>, Problems> {
        let (mut sources, mut problems) = (Vec::new(), Vec::new());
        for NewestFile { path: name, text } in self.newest(paths) {
            match text {
                Ok(text) => sources.push(SourceFile { name, text }),
                Err(problem) => problems.push(problem),
            }
        }
        Problems::none_of(problems)?;
        Ok(sources)
    }

    /// The newest version of each policy file, or why it cannot be read. A directory stands for the policy files in it.
    pub fn newest(&self, paths: &[PathBuf]) -> Vec<NewestFile> {
        self.newest_after(paths, &[])
    }

    /// The same for a controller whose active policy has these files.
    pub fn newest_after(&self, paths: &[PathBuf], active: &[PolicyFile]) -> Vec<NewestFile> {
        let mut newest = Vec::new();
        for path in paths {
            let known = active.iter().map(|file| Path::new(&file.path));
            let known = Vec::from_iter(known.filter(|file| file.parent() == Some(path)));
            if path.is_dir() || !known.is_empty() {
                let files = self.in_directory(path, &known).into_iter();
                newest.extend(files.filter(|file| {
                    Path::new(&file.path) == path || !paths.contains(&PathBuf::from(&file.path))
                }));
            } else {
                newest.push(self.file(path));
            }
        }
        newest
    }

    /// Reads one file.
    pub fn file(&self, path: &Path) -> NewestFile {
        NewestFile {
            path: path.display().to_string(),
            text: self.text(path),
        }
    }

    fn in_directory(&self, dir: &Path, known: &[&Path]) -> Vec<NewestFile> {
        let listed = self.list(dir, known).and_then(|paths| {
            let files = paths
                .iter()
                .map(|path| (self.file(path), known.contains(&path.as_path())));
            // A broken edit must not make a policy look like another kind of file, and so remove its services.
            let files = files.filter(|(file, is_known)| {
                *is_known || file.text.as_deref().map_or(true, directory::is_policy)
            });
            let files = Vec::from_iter(files.map(|(file, _)| file));
            if files.is_empty() {
                Err(DirectoryError::Empty)
            } else {
                Ok(files)
            }
        });
        listed.unwrap_or_else(|error| {
            // The directory may be a volume that is not mounted, so its files keep their last good versions.
            let paths = known.iter().copied().chain(known.is_empty().then_some(dir));
            let paths = paths.map(|path| path.display().to_string());
            paths
                .map(|path| NewestFile {
                    text: Err(Problem::of_file(&path, error.to_string())),
                    path,
                })
                .collect()
        })
    }

    fn list(&self, dir: &Path, known: &[&Path]) -> Result<Vec<PathBuf>, DirectoryError> {
        let (stamp, listed) = (stamp(dir), directory::list(dir, known));
        let seen = Seen {
            stamp: stamp.filter(|_| listed.as_ref().is_ok_and(|files| !files.is_empty())),
            content: xxh64(format!("{listed:?}").as_bytes(), 2),
        };
        self.seen.borrow_mut().insert(dir.to_owned(), seen);
        listed
    }

    /// What was read until now.
    pub fn inventory(&self) -> Inventory {
        Inventory(self.seen.borrow().clone())
    }

    fn text(&self, path: &Path) -> Result<String, Problem> {
        // Taken before the text is read: a write between the two then shows as a newer stamp.
        let stamp = stamp(path);
        let bytes = read(path);
        let stamp = stamp.filter(|_| bytes.is_ok());
        let text = bytes.and_then(|bytes| decode(path, bytes));
        let content = match &text {
            Ok(text) => xxh64(text.as_bytes(), 0),
            Err(problem) => xxh64(problem.message.as_bytes(), 1),
        };
        let seen = Seen { stamp, content };
        self.seen.borrow_mut().insert(path.to_owned(), seen);
        text
    }
}

impl Files for Reader {
    fn read(&self, beside: &str, path: &str) -> Result<SourceFile, String> {
        let path = Path::new(beside).with_file_name(path);
        let name = path.display().to_string();
        match self.text(&path) {
            Ok(text) => Ok(SourceFile { name, text }),
            Err(problem) => Err(format!("`{name}`: {}", problem.message)),
        }
    }
}

/// The files of a policy that was stored, as they were then.
pub struct StoredFiles<'f>(pub &'f [PolicyFile]);

impl StoredFiles<'_> {
    /// Loads the policy again.
    ///
    /// # Errors
    /// When this release cannot read what another one has stored.
    pub fn load(&self) -> Result<Loaded, Problems> {
        load(&self.sources(), self)
    }

    /// The fields of the files, as they are written.
    pub fn fields(&self) -> Fields {
        Fields::read(&self.sources(), self)
    }

    fn sources(&self) -> Vec<SourceFile> {
        let sources = self.0.iter().map(|file| SourceFile {
            name: file.path.clone(),
            text: file.text.clone(),
        });
        sources.collect()
    }
}

impl Files for StoredFiles<'_> {
    fn read(&self, beside: &str, path: &str) -> Result<SourceFile, String> {
        let file = self.0.iter().find(|file| file.path == beside);
        let mut included = file.iter().flat_map(|file| &file.included);
        let found = included.find(|file| file.reference == path);
        let found = found.map(|file| SourceFile {
            name: file.path.clone(),
            text: file.text.clone(),
        });
        found.ok_or_else(|| format!("`{path}` is not stored with `{beside}`"))
    }
}

impl Inventory {
    /// An inventory of files that have not been read.
    pub fn unread(paths: &[PathBuf]) -> Self {
        let unread = Seen {
            stamp: None,
            content: 0,
        };
        Self(paths.iter().map(|path| (path.clone(), unread)).collect())
    }

    /// The paths as they were given.
    pub fn paths(&self) -> impl Iterator<Item = &Path> {
        self.0.keys().map(PathBuf::as_path)
    }

    /// Whether the metadata of any file has changed.
    pub fn may_have_changed(&self) -> bool {
        let mut files = self.0.iter();
        files.any(|(path, seen)| stamp(path) != seen.stamp)
    }

    /// Reads the same files again.
    pub fn again(&self) -> Self {
        let reader = Reader::default();
        for path in self.paths() {
            // Errors are part of the comparison.
            if path.is_dir() {
                let _ = reader.list(path, &[]);
            } else {
                let _ = reader.text(path);
            }
        }
        reader.inventory()
    }

    /// Whether the contents, or the errors, are the same.
    pub fn same_content(&self, other: &Self) -> bool {
        self.contents().eq(other.contents())
    }

    fn contents(&self) -> impl Iterator<Item = (&PathBuf, u64)> {
        self.0.iter().map(|(path, seen)| (path, seen.content))
    }
}

fn stamp(path: &Path) -> Option<Stamp> {
    let meta = fs::metadata(path).ok()?;
    let times = [
        meta.mtime(),
        meta.mtime_nsec(),
        meta.ctime(),
        meta.ctime_nsec(),
    ];
    Some((meta.dev(), meta.ino(), meta.size(), times))
}

/// Reads a file that may be a policy. Each message ends with the fix.
fn read(path: &Path) -> Result<Vec<u8>, Problem> {
    let problem = |message: &str| Problem::of_file(path.display().to_string(), message);
    let failure = |error: io::Error| match error.kind() {
        io::ErrorKind::NotFound => problem("no such file; check the path, or create it"),
        io::ErrorKind::PermissionDenied => problem(
            "permission denied; make it readable by the user that runs ombre (chmod, chown)",
        ),
        _ => problem(&format!("cannot be read: {error}")),
    };
    let meta = fs::metadata(path).map_err(failure)?;
    if meta.is_dir() {
        return Err(problem("is a directory; name the file in it"));
    }
    // A pipe, a socket or a device may never end, and opening a pipe would wait for a writer forever.
    if !meta.is_file() {
        return Err(problem("is not a regular file; name a regular file"));
    }
    let mut bytes = Vec::new();
    File::open(path)
        .and_then(|file| file.take(LARGEST_FILE + 1).read_to_end(&mut bytes))
        .map_err(failure)?;
    Ok(bytes)
}

fn decode(path: &Path, bytes: Vec<u8>) -> Result<String, Problem> {
    let problem = |message: &str| Problem::of_file(path.display().to_string(), message);
    if bytes.len() as u64 > LARGEST_FILE {
        return Err(problem(&format!(
            "exceeds the limit of {LARGEST_FILE} bytes; split it into several files"
        )));
    }
    text::decode(&bytes).map_err(|error| Problem {
        line: error.line(),
        ..problem(&error.to_string())
    })
}

/// Reads a file with one token. It may be a pipe.
pub fn read_token(path: &Path) -> anyhow::Result<String> {
    let token = fs::read(path).and_then(|bytes| Ok(text::token(&bytes)?));
    token.with_context(|| format!("`{}` cannot be read", path.display()))
}

#[cfg(test)]
mod tests;
