//! The output directory of `ombre init`, and the flags that it remembers.

use std::path::{Path, PathBuf, absolute};

use anyhow::{Context, anyhow};
use ombre_envoy::flags::Flags;
use ombre_language::load::misplaced_space;
use ombre_runtime::files::Reader;

use super::NewFile;

pub const SOCKET: &str = "ombre-run/delivery.sock";
pub(crate) const FLAGS: &str = "ombre-init.yaml";
pub(crate) const OUTPUT: &str = "ombre-envoy.yaml";
const HEAD: &str = "# The flags that `ombre init` remembers. Commit this file, and delete an entry to drop its flag.\n";

pub struct Directory {
    pub path: PathBuf,
    /// Paths on this machine are relative to the directory, so that it can be moved.
    pub flags: Flags,
}

impl Directory {
    pub fn open(path: &Path) -> anyhow::Result<Self> {
        let file = path.join(FLAGS);
        let mut flags = None;
        if file.exists() {
            let text = Reader::default()
                .file(&file)
                .text
                .map_err(|problem| anyhow!("{problem}"))?;
            let parsed = match misplaced_space(&text) {
                Some(mistake) => Err(anyhow!(mistake)),
                None => serde_saphyr::from_str(&text)
                    .map_err(|error| anyhow!("{}", error.without_snippet())),
            };
            flags = parsed.with_context(|| format!("cannot read `{}`", file.display()))?;
        }
        Ok(Self {
            path: path.to_owned(),
            flags: flags.unwrap_or_default(),
        })
    }

    /// The file with the flags, unless it has them already.
    pub fn flags_file(&self) -> anyhow::Result<Option<NewFile>> {
        let text = HEAD.to_owned() + &serde_saphyr::to_string(&self.flags.fields())?;
        let is_changed = Self::open(&self.path)?.flags != self.flags;
        Ok(is_changed.then(|| NewFile::replacing(self.path.join(FLAGS), text)))
    }

    /// Whether it has nothing that an earlier run may have written.
    pub fn is_new(&self) -> bool {
        let files = [
            self.output(),
            self.path.join(FLAGS),
            self.path.join("policy.yaml"),
        ];
        !files.iter().any(|file| file.exists())
    }

    pub fn output(&self) -> PathBuf {
        self.path.join(OUTPUT)
    }

    /// The controller's socket on this machine.
    pub fn socket(&self) -> PathBuf {
        self.path.join(
            self.flags
                .local_socket
                .as_deref()
                .unwrap_or(SOCKET.as_ref()),
        )
    }

    /// A path from this directory, or an absolute one if the file lies elsewhere.
    pub fn relative(&self, path: &Path) -> PathBuf {
        let [path, own] = [path, &self.path.join(".")].map(|it| absolute(it).unwrap_or_default());
        path.trim_prefix(own).to_owned()
    }

    /// The same, but with `..` for a file elsewhere, so that it holds in another checkout.
    pub fn portable(&self, path: &Path) -> PathBuf {
        let resolved = |it: PathBuf| {
            it.canonicalize()
                .or_else(|_| absolute(it))
                .unwrap_or_default()
        };
        let path = resolved(path.with_file_name(".")).join(path.file_name().unwrap_or_default());
        let own = resolved(self.path.join("."));
        let mut parents = own.ancestors().enumerate();
        let found = parents.find_map(|(up, parent)| {
            Some(Path::new(&"../".repeat(up)).join(path.strip_prefix(parent).ok()?))
        });
        found.unwrap_or(path)
    }

    /// The absolute path by which Envoy finds a file.
    pub fn for_envoy(&self, path: &Path) -> anyhow::Result<String> {
        let root = self.flags.envoy_dir.as_ref().unwrap_or(&self.path);
        Ok(absolute(root.join(self.relative(path)))?
            .display()
            .to_string())
    }
}
