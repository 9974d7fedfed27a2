//! Tells from a probe's response whether a slot runs the build that was deployed to it. A deploy command may succeed while
//! the old process still holds the port.

use serde::{Deserialize, Serialize};

use super::names;

/// A shorter ID is likely to occur in any response.
const SHORTEST_ID: usize = 6;

/// What the response of a slot may say about its build.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct BuildEvidence {
    /// The ID of the build that was deployed.
    pub deployed: String,
    /// The [distinct](is_distinct) IDs of the builds before it.
    pub earlier: Vec<String>,
    /// Whether this build has answered the same call with its ID at the other slot.
    pub is_expected: bool,
}

/// The build that a response shows.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Shown {
    /// The one that was deployed.
    Deployed,
    /// Another one.
    Stale,
}

impl BuildEvidence {
    /// `None` for a response that does not tell.
    pub fn shown(&self, body: &[u8]) -> Option<Shown> {
        let is_named = |id: &String| names(body, id.as_bytes());
        if is_named(&self.deployed) {
            is_distinct(&self.deployed).then_some(Shown::Deployed)
        } else {
            (self.is_expected || self.earlier.iter().any(is_named)).then_some(Shown::Stale)
        }
    }
}

/// Whether a response hardly has this ID by chance, as it may have `42`, `1.2` or `latest`.
pub fn is_distinct(id: &str) -> bool {
    id.bytes().any(|it| it.is_ascii_digit())
        && (id.len() >= SHORTEST_ID || id.matches('.').count() >= 2)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_distinct_id_tells_the_build() {
        let (deployed, stale) = (Some(Shown::Deployed), Some(Shown::Stale));
        for (id, is_expected, body, shown) in [
            ("1.4.0", false, r#"{"version":"v1.4.0"}"#, deployed),
            ("1.4.0", false, "1.4.0, after 7f3a9c1", deployed),
            ("1.4.0", false, "commit 7f3a9c1", stale),
            ("1.4.0", false, "ok", None),
            ("1.4.0", true, "ok", stale),
            ("42", false, "up for 42 s", None),
            ("42", false, "commit 7f3a9c1", stale),
            ("latest", false, "the latest news", None),
        ] {
            let evidence = BuildEvidence {
                deployed: id.to_owned(),
                earlier: vec!["7f3a9c1".to_owned()],
                is_expected,
            };
            assert_eq!(evidence.shown(body.as_bytes()), shown, "{id} in {body}");
        }
    }
}
