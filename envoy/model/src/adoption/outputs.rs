//! The texts of the documents that change, with the references between them.

use super::Adoption;
use crate::configuration::path_of;
use crate::edits::{Edit, applied};
use crate::text::{block, is_json, rewritten};

/// A document to write.
pub struct Output {
    /// The path of its source, as the configuration names it. `None` for the bootstrap.
    pub source: Option<String>,
    /// The source, in the layout of `text`.
    pub before: String,
    /// The result.
    pub text: String,
}

impl Adoption<'_> {
    /// The listeners and routes that a control plane has to send, if they change.
    pub fn dynamic(&self) -> Option<String> {
        let [before, after] =
            [self.before, &self.after].map(|configuration| configuration.document(1).value);
        (self.before.is_dump() && before != after).then(|| block(after) + "\n")
    }

    /// Passes each resource file that changes to `place`, which returns the path of the result. Returns the bootstrap.
    /// A file comes before those that name it.
    ///
    /// # Errors
    /// The first error of `place`.
    pub fn outputs<E>(
        &mut self,
        mut place: impl FnMut(Output) -> Result<String, E>,
    ) -> Result<Output, E> {
        for at in (1..self.before.files.len()).rev() {
            if self.before.document(at) == self.after.document(at) {
                continue;
            }
            let path = place(self.output(at))?;
            let directory = |path: &str| {
                path.rsplit_once('/')
                    .map(|(directory, _)| directory.to_owned())
            };
            let mut edits = Vec::new();
            for source in self
                .after
                .references()
                .iter()
                .filter(|source| self.after.named_by(source) == Some(at))
            {
                let old = path_of(source);
                let is_moved =
                    old.as_ref().and_then(|old| directory(old.value.as_str()?)) != directory(&path);
                let watched = source
                    .get("path_config_source.watched_directory.path")
                    .filter(|_| is_moved);
                edits.extend(old.map(|old| Edit::replace(&old, path.as_str())));
                edits.extend(watched.map(|watched| {
                    Edit::replace(&watched, directory(&path).unwrap_or(".".to_owned()))
                }));
            }
            self.after.documents = applied(&self.after.documents, &edits);
        }
        Ok(self.output(0))
    }

    fn output(&mut self, at: usize) -> Output {
        let [before, after] =
            [self.before, &self.after].map(|configuration| configuration.document(at).value);
        let file = self.before.files.get(at);
        let source = file.filter(|_| at > 0).map(|file| file.path.clone());
        if let Some((file, text)) =
            file.and_then(|file| Some((file, rewritten(&file.text, after)?)))
        {
            return Output {
                source,
                before: file.text.clone(),
                text,
            };
        }
        let name = source
            .as_ref()
            .map_or("the configuration".to_owned(), |path| format!("`{path}`"));
        self.notes.extend(file.map(|_| format!("{name} could not be edited in place: it was regenerated without comments and anchors")));
        let is_json = file.is_some_and(|file| is_json(&file.text));
        let [before, text] = [before, after].map(|value| {
            if is_json {
                format!("{value:#}\n")
            } else {
                block(value) + "\n"
            }
        });
        Output {
            source,
            before,
            text,
        }
    }
}
