//! Reads each file that a policy file refers to once, and keeps it as it will be stored: tokens as hashes.

use std::cell::RefCell;
use std::collections::BTreeMap;

use ombre_language::load::{Files, SourceFile, hashed_tokens};
use ombre_store::IncludedFile;

pub struct Includes<'f> {
    files: &'f dyn Files,
    /// By policy file and reference.
    kept: RefCell<BTreeMap<(String, String), Result<SourceFile, String>>>,
}

impl<'f> Includes<'f> {
    pub fn new(files: &'f dyn Files) -> Self {
        let kept = RefCell::default();
        Self { files, kept }
    }

    /// The readable files that this policy file refers to.
    pub fn of(&self, policy: &str) -> Vec<IncludedFile> {
        let kept = self.kept.borrow();
        let own = kept.iter().filter(|((beside, _), _)| beside == policy);
        let own = own.filter_map(|((_, reference), read)| {
            let SourceFile { name, text } = read.clone().ok()?;
            Some(IncludedFile {
                reference: reference.clone(),
                path: name,
                text,
            })
        });
        own.collect()
    }

    pub(crate) fn are_readable(&self) -> bool {
        self.kept.borrow().values().all(Result::is_ok)
    }

    fn keep(
        &self,
        beside: &str,
        path: &str,
        stored: fn(&str) -> String,
    ) -> Result<SourceFile, String> {
        let read = || {
            let mut file = self.files.read(beside, path)?;
            file.text = stored(&file.text);
            Ok(file)
        };
        let key = (beside.to_owned(), path.to_owned());
        let mut kept = self.kept.borrow_mut();
        kept.entry(key).or_insert_with(read).clone()
    }
}

impl Files for Includes<'_> {
    fn read(&self, beside: &str, path: &str) -> Result<SourceFile, String> {
        self.keep(beside, path, str::to_owned)
    }

    fn read_token(&self, beside: &str, path: &str) -> Result<SourceFile, String> {
        self.keep(beside, path, hashed_tokens)
    }
}
