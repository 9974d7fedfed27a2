//! Loads policy files. Every mistake is found here and reported with file, place and fix; a loaded policy
//! cannot fail later.

mod clusters;
mod collisions;
mod damage;
mod documents;
mod extensions;
mod fields;
mod notes;
mod secrets;
mod yaml;
mod yaml_node;

use std::collections::HashMap;

pub use damage::misplaced_space;
pub use fields::{FieldChange, Fields};
use secrets::Secrets;
use serde::de::DeserializeOwned;
use yaml::ScannedFile;

use crate::policy::audience::KnownMatchers;
use crate::policy::hints::dropped;
use crate::policy::names::KnownNames;
use crate::policy::service::Included;
use crate::policy::{Cluster, Listener, Policy, Service};
use crate::policy::{chain, groups, members, roles, token};
use crate::problem::{Problem, Problems};
use crate::raw::{RawExperimentSource, RawPolicy, RawService, RawToken, RawVerification};
use crate::report::{Field, Report};
pub use crate::source::{Files, SourceFile};

const API_VERSION: &str = "ombre/v1";
/// More problems than this would not help to fix a file.
const MAX_PROBLEMS: usize = 50;

/// The content of a `token_file` with hashes instead of its tokens, which means the same.
pub fn hashed_tokens(text: &str) -> String {
    token::hashed(text)
}

/// A valid policy.
#[derive(Debug)]
pub struct Loaded {
    /// The policy.
    pub policy: Policy,
    /// What is allowed but probably a mistake.
    pub warnings: Vec<Problem>,
}

/// Loads a file that is not a policy, with messages like those of a policy. `check` reports to the root of the
/// document.
///
/// # Errors
/// Every problem that was found, at most 50.
pub fn load_other<R: DeserializeOwned, T>(
    file: SourceFile,
    check: impl FnOnce(&Field<'_>, R) -> T,
) -> Result<T, Problems> {
    let report = Report::default();
    let read = yaml::read_one(&report, &file);
    let checked = read.map(|(root, raw)| check(&root, raw));
    let name = file.name.clone();
    let sources = Sources {
        files: &NoFiles,
        policies: &[],
        others: vec![file],
        tokens: Vec::new(),
    };
    Problems::none_of(sources.locate(report.errors.into_inner()))?;
    checked.ok_or_else(|| Problem::of_file(name, "cannot be read").into())
}

/// Checks the `apiVersion` at the root of a document.
pub fn check_api_version(root: &Field<'_>, version: &str) {
    if version != API_VERSION {
        let at = root.key("apiVersion");
        at.error(format!("`{version}` is not known: write `{API_VERSION}`"));
    }
}

/// Loads one policy from all of these files. Several documents in a file count like several files.
///
/// # Errors
/// Every problem that was found, at most 50.
pub fn load(policies: &[SourceFile], files: &dyn Files) -> Result<Loaded, Problems> {
    let report = Report::default();
    let policies = Vec::from_iter(policies.iter().map(ScannedFile::new));
    let mut sources = Sources {
        files,
        policies: &policies,
        others: Vec::new(),
        tokens: Vec::new(),
    };
    let mut policy = Policy::default();
    let (mut known, mut matchers) = (KnownNames::default(), KnownMatchers::default());
    let mut debug_file = None;
    for (root, raw) in policies
        .iter()
        .flat_map(|file| file.read::<RawPolicy>(&report))
    {
        check_api_version(&root, &raw.api_version);
        let has_more = !raw.clusters.is_empty() || !raw.listeners.is_empty() || raw.debug.is_some();
        if raw.services.is_none() && !has_more {
            let at = root.key("services");
            at.error("is missing: list the services to release");
        }
        let mut services = raw.services.unwrap_or_default();
        members::prepare(&root.key("services"), &mut services);
        for (at, raw) in root.key("services").items(&services) {
            let included = sources.included(&at, raw);
            let service = roles::validate(&at, raw, |raw| {
                Service::validate(&at, raw, &included, &mut known, &mut matchers)
            });
            policy.services.extend(service);
        }
        for (at, raw) in root.key("clusters").items(&raw.clusters) {
            let cluster = Cluster::validate(&at, raw, &mut known.clusters);
            policy.clusters.extend(cluster);
        }
        for (at, raw) in root.key("listeners").items(&raw.listeners) {
            let listener = Listener::validate(&at, raw, &mut known.listeners);
            policy.listeners.extend(listener);
        }
        if let Some(raw) = &raw.debug {
            let at = root.key("debug");
            if let Some(first) = debug_file.replace(root.place.file.clone()) {
                at.error(format!(
                    "is already given in {first}: one token traces the requests of all services"
                ));
            }
            let content = sources.token_file(&at, raw);
            let token = token::debug(&at, raw, content.as_deref());
            if token.header().contains('_') {
                at.key("header").warning(dropped(token.header()));
            }
            policy.debug = Some(token);
        }
    }
    policy.methods = known.methods;
    members::link(&report, &mut policy.services);
    collisions::check(&report, &policy.services);
    groups::check(&report, &policy.services);
    chain::link(&report, &mut policy.services);
    clusters::check(&report, &policy, &known.clusters);
    let mut errors = report.errors.into_inner();
    // Mistakes in the YAML come first. They have their lines already.
    errors.sort_by_key(|problem| problem.column.is_none());
    Problems::none_of(sources.locate(errors))?;
    let warnings = sources.locate(report.warnings.into_inner());
    policy.notes = sources.locate(report.notes.into_inner());
    Ok(Loaded { policy, warnings })
}

/// Loads a policy from a text, which is `policy.yaml` in problems. It cannot name other files.
///
/// # Errors
/// Every problem that was found, at most 50.
pub fn load_text(text: &str) -> Result<Loaded, Problems> {
    let file = SourceFile {
        name: "policy.yaml".to_owned(),
        text: text.to_owned(),
    };
    load(&[file], &NoFiles)
}

/// Whether a valid policy file shows a secret: a token, or a URL with a password. Comments count too, with everything
/// that looks like a token there.
pub fn has_secret(file: &SourceFile) -> bool {
    let comments = file.text.lines().filter_map(|line| line.split_once('#'));
    let mut comments = comments.map(|(_, comment)| comment.to_ascii_lowercase());
    let in_comment = comments.any(|comment| {
        comment.split("token").skip(1).any(|rest| {
            let rest = rest.trim_start_matches(['"', '\'']).trim_start();
            rest.starts_with([':', '='])
        })
    });
    let report = Report::default();
    let scanned = ScannedFile::new(file);
    let policies = scanned.read::<RawPolicy>(&report);
    in_comment
        || !report.errors.borrow().is_empty()
        || policies.iter().any(|(_, it)| secrets::has_inline(it))
        || scanned
            .documents()
            .any(|it| secrets::in_extensions(&it.root))
}

/// For a policy without other files.
struct NoFiles;

impl Files for NoFiles {
    fn read(&self, _: &str, path: &str) -> Result<SourceFile, String> {
        Err(format!(
            "`{path}` cannot be read: this policy is a text without a folder"
        ))
    }
}

/// The files of a policy.
struct Sources<'f> {
    files: &'f dyn Files,
    policies: &'f [ScannedFile<'f>],
    /// These are scanned again if they have a problem.
    others: Vec<SourceFile>,
    /// What the files of tokens contain.
    tokens: Vec<Secrets>,
}

impl<'f> Sources<'f> {
    /// Reads the files that a service names: its experiments and its token.
    fn included<'r>(&mut self, service: &Field<'r>, raw: &RawService) -> Included<'r>
    where
        'f: 'r,
    {
        let one = raw.experiment.iter();
        let one = one.map(|source| (service.key("experiment"), source));
        let list = service.key("experiments");
        let experiments = one.chain(list.items(&raw.experiments));
        let experiments = experiments.flat_map(|(at, source)| match source {
            RawExperimentSource::Inline(inline) => vec![(at, (**inline).clone())],
            RawExperimentSource::File(path) => {
                let file = self.file(&at, path);
                file.map_or_else(Vec::new, |file| ScannedFile::new(&file).read(at.report))
            }
        });
        Included {
            experiments: experiments.collect(),
            files: self.files,
            token: match &raw.verification {
                RawVerification::Token(raw) => self.token_file(&service.key("verification"), raw),
                RawVerification::Off | RawVerification::Open => None,
            },
        }
    }

    /// Reads the token that is in a file of its own.
    fn token_file(&mut self, at: &Field<'_>, raw: &RawToken) -> Option<String> {
        let at = at.key("token_file");
        let path = raw.token_file.as_deref()?;
        let file = at.take(self.files.read_token(&at.place.file, path))?;
        self.tokens.push(Secrets::of_token_file(&file.text));
        Some(file.text)
    }

    fn file(&mut self, at: &Field<'_>, path: &str) -> Option<SourceFile> {
        let file = at.take(self.files.read(&at.place.file, path))?;
        self.others.push(file.clone());
        Some(file)
    }

    /// Adds line and column to the first problems, hides secrets, and drops the other problems.
    fn locate(&self, mut problems: Vec<Problem>) -> Vec<Problem> {
        problems.truncate(MAX_PROBLEMS);
        let mut scanned = HashMap::new();
        for problem in &mut problems {
            for tokens in &self.tokens {
                problem.message = tokens.hide(&problem.message);
            }
            // A mistake in the YAML has its line already, and quotes no secret of its file.
            if problem.column.is_some() {
                continue;
            }
            if let Some(policy) = self.policies.iter().find(|it| it.file.name == problem.file) {
                policy.locate(problem);
            } else if let Some(file) = self.others.iter().find(|it| it.name == problem.file) {
                scanned
                    .entry(&file.name)
                    .or_insert_with(|| ScannedFile::new(file))
                    .locate(problem);
            }
        }
        problems
    }
}
