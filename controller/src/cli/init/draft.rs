//! Computes the files that `ombre init` would write for a configuration.

use std::collections::BTreeMap;
use std::fs;
use std::path::{PathBuf, absolute};

use anyhow::{Context, bail, ensure};
use ombre_delivery::envoy_files::NewFile;
use ombre_delivery::envoy_files::copies::Copies;
use ombre_delivery::envoy_files::directory::Directory;
use ombre_delivery::envoy_files::source::{Source, Task};
use ombre_envoy::additions::Additions;
use ombre_envoy::adoption::{Adoption, Existing, Selection};
use ombre_envoy::configuration::Configuration;
use ombre_envoy::flags::Flags;
use ombre_envoy::installation::Installation;
use ombre_envoy::model::Model;
use ombre_envoy::removed_setup::RemovedSetup;
use ombre_envoy::{api_version, cap};
use ombre_evidence::pushed_filter;
use ombre_language::load::{SourceFile, load};
use ombre_runtime::files::{Reader, read_token};

use super::args::InitArgs;

pub(super) struct Generator<'g> {
    pub(super) args: &'g InitArgs,
    pub(super) directory: &'g Directory,
    /// The paths of the policy, which may not exist yet.
    pub(super) policies: Vec<PathBuf>,
    pub(super) token: Option<String>,
    secret: String,
    files: Vec<SourceFile>,
}

/// A result that is not written yet.
pub(super) struct Draft<'d> {
    pub(super) copies: Copies<'d>,
    pub(super) result: Configuration,
    /// The path of the bootstrap.
    pub(super) envoy: String,
    pub(super) socket: String,
    /// The files beside the copies.
    pub(super) others: Vec<NewFile>,
    /// Written last, so that a copy that could not be replaced does not look edited.
    pub(super) checksums: Option<NewFile>,
    pub(super) dynamic: Option<String>,
    /// The number of routes by service.
    pub(super) routes: BTreeMap<String, usize>,
    /// The services with slots.
    pub(super) releasable: Vec<String>,
    pub(super) notes: Vec<String>,
    pub(super) warnings: Vec<String>,
    pub(super) left: Vec<String>,
}

impl<'g> Generator<'g> {
    pub(super) fn new(
        args: &'g InitArgs,
        directory: &'g Directory,
        secret: String,
    ) -> anyhow::Result<Self> {
        let Directory { path, flags } = directory;
        let mut policies = Vec::from_iter(flags.policy.iter().map(|name| path.join(name)));
        let own = path.join("policy.yaml");
        let is_first = policies.is_empty() && !own.exists();
        policies.extend(policies.is_empty().then_some(own));
        let files = if is_first {
            Vec::new()
        } else {
            Reader::default().policies(&policies)?
        };
        let token = flags
            .token_file
            .as_ref()
            .map(|name| read_token(&path.join(name)));
        let token = token.transpose().context("--token-file")?;
        Ok(Self {
            args,
            directory,
            policies,
            token,
            secret,
            files,
        })
    }

    /// Adds ombre and what these flags ask for, or brings them up to date.
    pub(super) fn adopt(&self, source: &'g Source, flags: &Flags) -> anyhow::Result<Draft<'g>> {
        let installation = self.installation(source, flags)?;
        let statistics = pushed_filter();
        let additions = Additions::new(
            flags,
            &installation.socket,
            self.token.as_deref(),
            &statistics,
        );
        let mut notes = Vec::new();
        let configuration = additions.apply(&source.configuration, &mut notes)?;
        let files = self.policy(&configuration, &mut notes)?;
        let typed = &self.args.flags.with_versions_of(&self.directory.flags);
        let files = match self.args.cap {
            Some(percent) => cap::add_to_policy(percent, typed, files)?,
            None => files,
        };
        notes.extend(cap::suggestions(&configuration, typed, &files));
        let policy = load(&files, &Reader::default())
            .context("the policy would be invalid with these flags")?
            .policy;
        let path = source.locate(&installation.last_known());
        let existing = Existing::new(
            &policy,
            &files,
            &path.to_string_lossy(),
            fs::read(&path).ok().as_deref(),
        );
        existing.check_marks(&configuration)?;
        let mut adoption = Adoption::update(&configuration, &installation, &existing);
        adoption.notes.extend(notes);
        if !flags.statistics && policy.lanes().next().is_some() {
            adoption.notes.push("`on_no_hosts` needs Envoy's statistics: pass --statistics, or run `ombre serve` with --envoy-admin".to_owned());
        }
        let routes = adoption.complete(&source.configuration, &existing);
        adoption.skip_unmanaged(&self.directory.flags, &existing);
        let changed = files.iter().filter(|file| !self.files.contains(file));
        Ok(Draft {
            releasable: policy
                .with_slots()
                .map(|(name, _)| name.to_owned())
                .filter(|name| routes.is_empty() || routes.contains_key(name))
                .collect(),
            routes,
            others: changed
                .map(|file| NewFile::replacing(file.name.clone().into(), file.text.clone()))
                .collect(),
            ..self.draft(source, adoption, installation, Task::Adopt)?
        })
    }

    pub(super) fn remove(&self, source: &'g Source) -> anyhow::Result<Draft<'g>> {
        let installation = self.installation(source, &Flags::default())?;
        let loaded = (!self.files.is_empty())
            .then(|| load(&self.files, &Reader::default()))
            .transpose()?;
        let path = source
            .locate(&installation.last_known())
            .display()
            .to_string();
        let last_known = fs::read(&path).ok();
        let existing = loaded
            .as_ref()
            .map(|it| Existing::new(&it.policy, &self.files, &path, last_known.as_deref()));
        if let Some(service) = existing.as_ref().and_then(Existing::unknown_slot) {
            bail!(
                "`{path}` does not say which slot of `{service}` is stable: start the controller, or copy that file from its machine, or make the stable slot the `default` and remove the `rollout`"
            );
        }
        let mut adoption = Adoption::remove(&source.configuration, existing.as_ref())?;
        adoption.remove_canaries(&self.directory.flags);
        self.draft(source, adoption, installation, Task::Remove)
    }

    /// The policy files with the named services and versions. Remembered flags do not bring back what an operator has removed.
    fn policy(
        &self,
        configuration: &Configuration,
        notes: &mut Vec<String>,
    ) -> anyhow::Result<Vec<SourceFile>> {
        let InitArgs {
            meshes, versions, ..
        } = self.args;
        let select = |flags| Selection::new(configuration, flags, &meshes.services, versions);
        if self.files.is_empty() {
            let name = self
                .directory
                .path
                .join("policy.yaml")
                .display()
                .to_string();
            let flags = &self.directory.flags;
            let text = select(flags).first_policy(notes)?;
            let files = vec![SourceFile { name, text }];
            return Ok(api_version::add_to_policy(flags, files, notes)?);
        }
        let policy = load(&self.files, &Reader::default())?.policy;
        let existing = Existing::new(&policy, &self.files, "", None);
        let typed = &self.args.flags.with_versions_of(&self.directory.flags);
        let selection = select(typed);
        if self.directory.is_new() {
            notes.extend(selection.shared_services(&existing));
        }
        let files = replaced(&self.files, &selection.extend(&existing, notes)?);
        Ok(api_version::add_to_policy(typed, files, notes)?)
    }

    /// What the configuration has already takes precedence, and must not contradict the flags.
    fn installation(&self, source: &Source, flags: &Flags) -> anyhow::Result<Installation> {
        let directory = self.directory;
        let socket = directory.for_envoy(&directory.socket())?;
        let new = Installation {
            filter: directory.for_envoy(&directory.path.join("ombre.wasm"))?,
            socket: socket.clone(),
            secret: self.secret.clone(),
        };
        let model = Model::of(&source.configuration);
        if let Some(removed) = RemovedSetup::find(&model) {
            bail!("`{}`: {removed}", source.name);
        }
        let kept = new.keeping(&model);
        if absolute(&kept.socket)? != absolute(&socket)? {
            ensure!(
                flags.local_socket.is_none() && flags.envoy_dir.is_none(),
                "the configuration has the socket `{}` already: omit --local-socket and --envoy-dir, or start from the file without ombre",
                kept.socket
            );
        } else if !self.args.remove && directory.flags.controller.is_empty() {
            ombre_listen::check_path(socket.as_ref())
                .context("name another socket with --local-socket")?;
        }
        Ok(kept)
    }

    fn draft(
        &self,
        source: &'g Source,
        mut adoption: Adoption<'_>,
        installation: Installation,
        task: Task,
    ) -> anyhow::Result<Draft<'g>> {
        let mut copies = Copies {
            directory: self.directory,
            source,
            task,
            files: Vec::new(),
            originals: Vec::new(),
            difference: String::new(),
        };
        let bootstrap = adoption.outputs(|output| copies.add(output))?;
        for path in &copies.originals {
            if task == Task::Adopt {
                adoption.notes.push(format!("Envoy watches a copy of `{}`, and ignores changes of the original until `ombre init` runs again", path.display()));
            }
        }
        Ok(Draft {
            envoy: copies.add(bootstrap)?,
            copies,
            result: adoption.result().clone(),
            socket: installation.socket,
            others: Vec::new(),
            checksums: None,
            dynamic: adoption.dynamic(),
            routes: BTreeMap::new(),
            releasable: Vec::new(),
            notes: adoption.notes,
            warnings: Vec::new(),
            left: adoption.left,
        })
    }
}

fn replaced(files: &[SourceFile], edited: &[SourceFile]) -> Vec<SourceFile> {
    let newest = |file: &SourceFile| {
        edited
            .iter()
            .find(|it| it.name == file.name)
            .unwrap_or(file)
            .clone()
    };
    files.iter().map(newest).collect()
}
