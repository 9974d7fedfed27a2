//! Collects errors and warnings while a policy is validated.

use std::cell::RefCell;
use std::sync::Arc;

use crate::problem::Problem;
use crate::raw::Hint;

/// A place in a file, by a path like `services[0].routes[1].path`.
#[derive(Clone, Debug)]
pub(crate) struct Place {
    pub(crate) file: Arc<str>,
    pub(crate) path: String,
    /// The first line of its document, in a file with several. Problems have it until their own line is found.
    pub(crate) document: Option<u64>,
}

/// All problems so far. A policy with errors does not load, one with warnings does.
#[derive(Debug, Default)]
pub(crate) struct Report {
    pub(crate) errors: RefCell<Vec<Problem>>,
    pub(crate) warnings: RefCell<Vec<Problem>>,
    pub(crate) notes: RefCell<Vec<Problem>>,
}

/// A field that is validated: its place, and the report that gets its problems.
#[derive(Clone, Debug)]
pub struct Field<'r> {
    pub(crate) place: Place,
    pub(crate) report: &'r Report,
}

impl Report {
    /// A whole file.
    pub(crate) fn file(&self, name: &str) -> Field<'_> {
        self.at(Place {
            file: name.into(),
            path: String::new(),
            document: None,
        })
    }

    /// The field at a place.
    pub(crate) fn at(&self, place: Place) -> Field<'_> {
        Field {
            place,
            report: self,
        }
    }
}

impl Place {
    fn problem(&self, message: impl Into<String>) -> Problem {
        Problem {
            line: self.document,
            ..Problem::of_field(&self.file, self.path.clone(), message)
        }
    }
}

impl<'r> Field<'r> {
    /// The value of a key in the map at this place.
    pub fn key(&self, key: &str) -> Self {
        let separator = if self.place.path.is_empty() { "" } else { "." };
        self.with(format!("{}{separator}{key}", self.place.path))
    }

    /// An item of the list at this place.
    pub fn item(&self, index: usize) -> Self {
        self.with(format!("{}[{index}]", self.place.path))
    }

    /// All items of the list at this place.
    pub fn items<'l, T>(&self, list: &'l [T]) -> impl Iterator<Item = (Field<'r>, &'l T)> {
        let items = list.iter().enumerate();
        items.map(|(index, item)| (self.item(index), item))
    }

    /// Reports an error.
    pub fn error(&self, message: impl Into<String>) {
        let problem = self.place.problem(message);
        self.report.errors.borrow_mut().push(problem);
    }

    /// Reports something that is allowed but probably a mistake.
    pub fn warning(&self, message: impl Into<String>) {
        let problem = self.place.problem(message);
        self.report.warnings.borrow_mut().push(problem);
    }

    /// The same, unless the service allows it.
    pub(crate) fn hint(&self, allowed: &[Hint], hint: Hint, message: impl Into<String>) {
        if !allowed.contains(&hint) {
            let (message, name) = (message.into(), hint.name());
            self.warning(format!(
                "{message}; if this is intended, write `allow: [{name}]` in the service"
            ));
        }
    }

    /// Reports something that is probably misread, without failing any check.
    pub(crate) fn note(&self, message: impl Into<String>) {
        let problem = self.place.problem(message);
        self.report.notes.borrow_mut().push(problem);
    }

    /// Returns the value, or reports the error and returns `None`.
    pub fn take<T, E: ToString>(&self, result: Result<T, E>) -> Option<T> {
        result.map_err(|error| self.error(error.to_string())).ok()
    }

    fn with(&self, path: String) -> Self {
        let file = Arc::clone(&self.place.file);
        let document = self.place.document;
        self.report.at(Place {
            file,
            path,
            document,
        })
    }
}
