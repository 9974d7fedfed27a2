//! The changes that a pod template makes on purpose. The annotation stays in Git after its build is promoted, so a line
//! counts only while the stable template lacks it.

use std::collections::BTreeSet;

use ombre_plan::outcomes::{ExpectedChange, ExpectedLinesError};
use serde::{Deserialize, Serialize};

/// On the pod template, by the user: one change a line.
pub(crate) const EXPECT: &str = "ombre.dev/expect";

/// The lines of the annotation, with their comments. A new comment declares the same change again.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Declaration(Vec<String>);

impl Declaration {
    /// Normalizes whitespace, so that reformatting a manifest declares nothing.
    pub(crate) fn new(annotation: &str) -> Self {
        let normalized = |line: &str| Vec::from_iter(line.split_whitespace()).join(" ");
        Self(annotation.lines().map(normalized).collect())
    }

    pub(crate) const fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// The changes in the lines that the stable template lacks.
    pub(crate) fn added_to(&self, stable: &Self) -> Result<Vec<String>, ExpectedLinesError> {
        let inherited = BTreeSet::from_iter(&stable.0);
        // The other lines are blanked, so that an error has the line number of the annotation.
        let lines = self.0.iter().map(|line| {
            if inherited.contains(line) {
                ""
            } else {
                without_comment(line)
            }
        });
        let changes = ExpectedChange::parse_lines(&Vec::from_iter(lines).join("\n"))?;
        Ok(changes.iter().map(ToString::to_string).collect())
    }

    /// Whether one of its changes is also a line of the stable template.
    pub(crate) fn inherits_from(&self, stable: &Self) -> bool {
        let inherited = BTreeSet::from_iter(&stable.0);
        let mut changes = self.0.iter().filter(|it| !without_comment(it).is_empty());
        changes.any(|line| inherited.contains(line))
    }
}

/// A `#` inside a path is a hashed segment, so only one that begins a word starts a comment.
fn without_comment(line: &str) -> &str {
    if line.starts_with('#') {
        return "";
    }
    line.split_once(" #").map_or(line, |(change, _)| change)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn added(stable: &str, template: &str) -> Result<Vec<String>, ExpectedLinesError> {
        Declaration::new(template).added_to(&Declaration::new(stable))
    }

    #[test]
    fn only_lines_that_stable_lacks_count() {
        for (name, stable, template, expected) in [
            ("new", "", "/a\nGET /b 404", "/a, GET /b 404"),
            ("inherited", "/a", "/a", ""),
            ("appended", "/a", "/a\n/b", "/b"),
            ("shortened", "/a\n/b", "/b", ""),
            ("reformatted", "/a 404\n/b", " /b\r\n\n/a\t 404\n", ""),
            ("declared again", "/a # v2", "/a # v3", "/a"),
            ("comment line", "/a", "# v3\n/a", ""),
            ("hashed segment", "", "/feed/#1f3c # gone", "/feed/#1f3c"),
            ("inherited mistake", "/**", "/**\n/b", "/b"),
        ] {
            let changes = added(stable, template).unwrap();
            assert_eq!(changes.join(", "), expected, "{name}");
        }
    }

    #[test]
    fn error_has_the_line_number_of_the_annotation() {
        let error = ExpectedLinesError::EveryPath(3);
        assert_eq!(added("/a", "/a\n# all\n/**"), Err(error));
    }
}
