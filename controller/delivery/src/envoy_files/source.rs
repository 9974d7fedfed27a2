//! Reads the configuration that `ombre init` starts from.

use std::path::{Path, PathBuf};
use std::time::{Duration, SystemTime};

use anyhow::{Context, anyhow, bail};
use ombre_envoy::configuration::Configuration;
use ombre_envoy::requirements;
use ombre_language::load::misplaced_space;
use ombre_runtime::http_clients::Clients;
use ombre_runtime::http_clients::address::shown;
use reqwest::Url;

use super::read_bytes;
use crate::envoys::config_dump;

/// How long the Envoy has to answer.
const TIME_LIMIT: Duration = Duration::from_secs(5);

/// What `ombre init` does to a configuration.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Task {
    Adopt,

    Remove,
}

pub struct Source {
    pub name: String,
    pub configuration: Configuration,
    /// The bootstrap, and the files that it names. Empty for a running Envoy.
    pub files: Vec<PathBuf>,
    /// The directory of the bootstrap, as Envoy sees it.
    envoy_dir: Option<PathBuf>,
}

impl Source {
    /// The configuration of a running Envoy.
    pub async fn of_envoy(clients: &Clients, admin: &Url) -> anyhow::Result<Self> {
        let name = shown(admin);
        let dump = config_dump::read(&clients.direct(TIME_LIMIT)?, admin).await;
        let dump = dump.with_context(|| {
            format!("cannot read the configuration from {name} (use --envoy-config to read a file)")
        })?;
        if let Some(sentence) = requirements::outdated(&dump) {
            bail!("{name}: {sentence}");
        }
        Ok(Self {
            name,
            configuration: Configuration::of_dump(&dump),
            files: Vec::new(),
            envoy_dir: None,
        })
    }

    pub fn read(path: &Path, envoy_dir: Option<&Path>) -> anyhow::Result<Self> {
        let text = |path: &Path| {
            let text = String::from_utf8(read_bytes(path)?)
                .map_err(|_| anyhow!("it is not UTF-8: save it as UTF-8, in YAML or JSON"))?;
            if let Some(line) = requirements::template_line(&text) {
                bail!(
                    "line {line} has a template directive: render the template first, and run `ombre init` on the result"
                );
            }
            if let Some(mistake) = misplaced_space(&text) {
                bail!(mistake);
            }
            Ok(text)
        };
        let name = path.display().to_string();
        let configuration = text(path).and_then(|text| Ok(Configuration::parse(&text)?));
        let configuration = configuration.with_context(|| format!("cannot read `{name}`"))?;
        let mut source = Self {
            name,
            configuration,
            files: vec![path.to_owned()],
            envoy_dir: envoy_dir.map(Path::to_owned),
        };
        while let Some(named) = source.configuration.missing_file() {
            let path = source.locate(&named);
            let context = format!(
                "cannot read `{named}`, which `{}` refers to: if Envoy sees this directory under another path, name that with --envoy-dir",
                source.name
            );
            text(&path)
                .and_then(|text| Ok(source.configuration.add_file(named, text)?))
                .context(context)?;
            source.files.push(path);
        }
        Ok(source)
    }

    /// Envoy resolves a relative path from its working directory: this one, or else that of the bootstrap.
    pub fn locate(&self, named: &str) -> PathBuf {
        if let (Some(directory), Some(bootstrap)) = (&self.envoy_dir, self.files.first())
            && let Ok(inside) = Path::new(named).strip_prefix(directory)
        {
            return bootstrap.with_file_name(inside);
        }
        let beside = self
            .files
            .first()
            .map(|bootstrap| bootstrap.with_file_name(named));
        beside
            .filter(|_| !Path::new(named).exists())
            .unwrap_or_else(|| named.into())
    }

    pub fn has(&self, path: &Path) -> bool {
        self.files.iter().any(|own| is_same(own, path))
    }

    /// When a file that the other does not have last changed.
    pub fn edited(&self, other: &Self) -> Option<SystemTime> {
        let own = self.files.iter().filter(|path| !other.has(path));
        own.filter_map(|path| path.metadata().ok()?.modified().ok())
            .max()
    }
}

pub(crate) fn is_same(first: &Path, second: &Path) -> bool {
    first
        .canonicalize()
        .is_ok_and(|first| second.canonicalize().is_ok_and(|second| first == second))
}
