//! Which version of each policy file becomes active. A broken file holds back only its own edits: its last
//! good version stays beside the new versions of the others.

use std::collections::{BTreeMap, BTreeSet};

use ombre_kubernetes::names::DOCUMENTS;
use ombre_language::load::{Files, Loaded, SourceFile, load};
use ombre_language::problem::{Problem, Problems};
use ombre_release::duration::Moment;
use ombre_runtime::files::includes::Includes;
use ombre_runtime::files::{NewestFile, StoredFiles};
use ombre_store::PolicyFile;

/// Whether edits of several files become active one by one or together.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, clap::ValueEnum)]
pub enum PolicySet {
    /// Activate each valid file, even if others are invalid.
    #[default]
    Independent,
    /// Activate all files together, or none.
    Atomic,
}

/// What the selection chooses from.
pub(crate) struct Candidates<'c> {
    /// The newest version of each file, in their order.
    pub newest: &'c [NewestFile],
    /// Reads what the newest versions refer to.
    pub files: &'c dyn Files,
    /// The versions that are active.
    pub last_good: &'c [PolicyFile],
    /// What is known to be wrong for another reason, such as a cluster that an Envoy does not have.
    pub refused: Option<Problems>,
    /// The time.
    pub now: Moment,
}

/// The files that become active, and why others do not.
#[derive(Debug)]
pub struct Selection {
    /// The policy; `None` when there is no valid file at all.
    pub loaded: Option<Loaded>,
    /// The versions that it was loaded from, in the order of the files.
    pub files: Vec<PolicyFile>,
    /// Files whose newest version is not among them.
    pub rejected: BTreeMap<String, Problems>,
}

impl Candidates<'_> {
    /// Chooses a version of each file.
    #[must_use]
    pub(crate) fn select(self, set: PolicySet) -> Selection {
        let mut choice = Choice {
            rejected: BTreeMap::new(),
            included: Includes::new(self.files),
            from: self,
        };
        if let Some(refused) = &choice.from.refused {
            choice.reject(choice.by_file(refused));
        }
        for file in choice.from.newest {
            if let Err(problem) = &file.text {
                choice.hold_back(&file.path, problem.clone());
            }
        }
        let newest = choice.try_newest();
        let selection = match newest {
            _ if set == PolicySet::Atomic && !choice.rejected.is_empty() => choice.keep_all(),
            Some(loaded) => choice.finish(loaded),
            // What is left contradicts itself: each edit is tried alone, in the order of the files.
            None => choice.one_by_one(),
        };
        // No file at all is no policy, and not an empty one.
        Selection {
            loaded: selection.loaded.filter(|_| !selection.files.is_empty()),
            ..selection
        }
    }
}

struct Choice<'c> {
    from: Candidates<'c>,
    rejected: BTreeMap<String, Problems>,
    /// What the newest versions refer to.
    included: Includes<'c>,
}

/// The files behind the chosen version of each policy file.
impl Files for Choice<'_> {
    fn read(&self, beside: &str, path: &str) -> Result<SourceFile, String> {
        match self.rejected.contains_key(beside) {
            true => StoredFiles(self.from.last_good).read(beside, path),
            false => self.included.read(beside, path),
        }
    }

    fn read_token(&self, beside: &str, path: &str) -> Result<SourceFile, String> {
        match self.rejected.contains_key(beside) {
            true => self.read(beside, path),
            false => self.included.read_token(beside, path),
        }
    }
}

impl Choice<'_> {
    /// Loads the newest versions, without those of the files that turn out to be wrong.
    fn try_newest(&mut self) -> Option<Loaded> {
        // Every round rejects at least one file more.
        for _ in 0..=self.from.newest.len() {
            let mut found = match self.load() {
                Ok(loaded) => match self.moved_away(&loaded) {
                    moved if moved.is_empty() => return Some(loaded),
                    moved => moved,
                },
                Err(problems) => self.by_file(&problems),
            };
            found.retain(|path, _| !self.rejected.contains_key(path));
            if found.is_empty() {
                return None;
            }
            self.reject(found);
        }
        None
    }

    /// Starts from the last good versions and adds the newest one of each file that fits to the rest.
    fn one_by_one(mut self) -> Selection {
        // Also those that were rejected above: the contradiction may be another file's fault.
        let refused = self.from.refused.iter().flat_map(Problems::iter);
        let refused: BTreeSet<&str> = refused.map(|problem| problem.file.as_str()).collect();
        let newest = self.from.newest.iter().filter(|file| file.text.is_ok());
        let mut open: Vec<String> = newest.map(|file| file.path.clone()).collect();
        open.retain(|path| !refused.contains(path.as_str()));
        for path in &open {
            let message =
                "held back: it conflicts with another file whose newest version is refused";
            self.hold_back(path, Problem::of_file(path, message));
        }
        let mut loaded = self.load().ok();
        for path in open {
            let Some(held) = self.rejected.remove(&path) else {
                continue;
            };
            // Loading again for each of a thousand unchanged documents would take minutes.
            if loaded.is_some() && self.is_unchanged(&path) {
                continue;
            }
            match self.load() {
                Ok(with) if self.moved_away(&with).is_empty() => loaded = Some(with),
                Ok(_) => drop(self.rejected.insert(path, held)),
                Err(problems) => drop(self.rejected.insert(path, problems)),
            }
        }
        match loaded {
            Some(loaded) => self.finish(loaded),
            None => self.keep_all(),
        }
    }

    /// Every file as it was.
    fn keep_all(mut self) -> Selection {
        for file in self.from.newest {
            let before = self.last_good(&file.path).map(|before| &before.text);
            if !self.rejected.contains_key(&file.path) && before != file.text.as_ref().ok() {
                let message = "held back: another file of the set is refused";
                self.hold_back(&file.path, Problem::of_file(&file.path, message));
            }
        }
        let loaded = StoredFiles(self.from.last_good).load().ok();
        Selection {
            files: match loaded {
                Some(_) => self.from.last_good.to_vec(),
                None => Vec::new(),
            },
            loaded,
            rejected: self.rejected,
        }
    }

    fn finish(self, loaded: Loaded) -> Selection {
        let newest = self.from.newest.iter().filter_map(|file| {
            if self.rejected.contains_key(&file.path) {
                return self.last_good(&file.path).cloned();
            }
            Some(PolicyFile {
                path: file.path.clone(),
                text: file.text.as_ref().ok()?.clone(),
                included: self.included.of(&file.path),
                accepted_at: self.from.now,
            })
        });
        Selection {
            files: newest.collect(),
            loaded: Some(loaded),
            rejected: self.rejected.clone(),
        }
    }

    /// Loads the chosen version of each file: the newest, or the last good one of a rejected file.
    fn load(&self) -> Result<Loaded, Problems> {
        let sources = self.from.newest.iter().filter_map(|file| {
            let text = match self.rejected.contains_key(&file.path) {
                true => self.last_good(&file.path)?.text.clone(),
                false => file.text.as_ref().ok()?.clone(),
            };
            Some(SourceFile {
                name: file.path.clone(),
                text,
            })
        });
        load(&sources.collect::<Vec<_>>(), self)
    }

    fn last_good(&self, path: &str) -> Option<&PolicyFile> {
        self.from.last_good.iter().find(|file| file.path == path)
    }

    fn newest(&self, path: &str) -> Option<&NewestFile> {
        self.from.newest.iter().find(|file| file.path == path)
    }

    fn is_unchanged(&self, path: &str) -> bool {
        let both = self.newest(path).zip(self.last_good(path));
        both.is_some_and(|(new, old)| old.included.is_empty() && new.text.as_ref() == Ok(&old.text))
    }

    fn hold_back(&mut self, path: &str, problem: Problem) {
        self.rejected.insert(path.to_owned(), problem.into());
    }

    fn reject(&mut self, found: BTreeMap<String, Vec<Problem>>) {
        for (path, problems) in found {
            if let Err(problems) = Problems::none_of(problems) {
                self.rejected.insert(path, problems);
            }
        }
    }

    /// The problems of each policy file, with those of the files that it refers to.
    fn by_file(&self, problems: &Problems) -> BTreeMap<String, Vec<Problem>> {
        let of_files = self.from.newest.iter().map(|file| {
            let included = self.included.of(&file.path);
            let is_own =
                |name: &str| name == file.path || included.iter().any(|it| it.path == name);
            let own = problems.iter().filter(|problem| is_own(&problem.file));
            (file.path.clone(), Vec::from_iter(own.cloned()))
        });
        of_files.filter(|(_, own)| !own.is_empty()).collect()
    }

    /// The edits that take a service out while another file is rejected: the service may have moved there,
    /// and must not disappear in between.
    fn moved_away(&self, loaded: &Loaded) -> BTreeMap<String, Vec<Problem>> {
        let mut found: BTreeMap<String, Vec<Problem>> = BTreeMap::new();
        // Anybody's Release may be refused, and must not hold back the files.
        let Some(broken) = self.rejected.keys().find(|it| !it.starts_with(DOCUMENTS)) else {
            return found;
        };
        let Ok(before) = StoredFiles(self.from.last_good).load() else {
            return found;
        };
        let services: BTreeSet<&str> = loaded.policy.services().map(|(name, _)| name).collect();
        for (name, file) in before.policy.files_of_services() {
            // A file that is gone cannot be held back.
            if !services.contains(name)
                && !self.rejected.contains_key(file)
                && self.newest(file).is_some()
            {
                let message = format!(
                    "held back: service `{name}` is not in it any more, and may have moved to `{broken}`, which is refused"
                );
                let of_file = found.entry(file.to_owned()).or_default();
                of_file.push(Problem::of_file(file, message));
            }
        }
        found
    }
}

#[cfg(test)]
mod tests;
