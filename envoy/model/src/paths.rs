//! Envoy's matches of hosts and paths in the language of policies.

use std::fmt;

use ombre_language::template::Template;

use crate::document::Part;

/// A piece of a path that no route is likely to name.
pub(crate) const ANYTHING: &str = "~any-path";

/// The paths that a route matches.
#[derive(Clone, Copy, Debug)]
pub enum PathMatch<'v> {
    /// One path.
    Exact(&'v str),
    /// All paths that begin with this text.
    Prefix(&'v str),
    /// A path, and all below it.
    Segments(&'v str),
    /// One that a policy cannot express, as it is written.
    Other(&'v str),
}

/// A path of a policy's route.
#[derive(Clone, Debug)]
pub struct PolicyPath {
    /// As the policy has it.
    pub template: String,
    /// One path that it matches.
    pub probe: String,
    /// `/a` for `/a/{*rest}`, which matches that too.
    pub folder: Option<String>,
    /// If it has a pattern: the path before it, and the pattern.
    pub pattern: Option<(String, String)>,
}

impl<'v> PathMatch<'v> {
    /// Reads the `match` of a route.
    pub fn of(matched: &Part<'v>) -> Self {
        let found = (matched.text("path").map(Self::Exact))
            .or_else(|| {
                matched
                    .text("prefix")
                    .map(|it| Self::Prefix(if it.is_empty() { "/" } else { it }))
            })
            .or_else(|| matched.text("path_separated_prefix").map(Self::Segments));
        let Some(found @ (Self::Exact(text) | Self::Prefix(text) | Self::Segments(text))) = found
        else {
            return Self::Other(matched.text("safe_regex.regex").unwrap_or("(a matcher)"));
        };
        let ignores_case = matched
            .get("case_sensitive")
            .is_some_and(|it| it.value == false);
        let is_plain =
            |byte: u8| byte.is_ascii_alphanumeric() || b"/-._~!$&'()*+,=:@".contains(&byte);
        let is_valid = |path: &PolicyPath| Template::parse(&path.template).is_ok();
        let is_known = text.bytes().all(is_plain) && found.in_policy().iter().all(is_valid);
        match is_known && !(ignores_case && text.contains(char::is_alphabetic)) {
            true => found,
            false => Self::Other(text),
        }
    }

    /// Whether it is known to match a path.
    pub fn matches(self, path: &str) -> bool {
        match self {
            Self::Exact(exact) => path == exact,
            Self::Prefix(prefix) => path.starts_with(prefix),
            Self::Segments(prefix) => {
                let rest = path.strip_prefix(prefix);
                rest.is_some_and(|rest| rest.is_empty() || rest.starts_with('/'))
            }
            Self::Other(_) => false,
        }
    }

    /// Paths of a policy that together match the same.
    pub fn in_policy(self) -> Vec<PolicyPath> {
        match self {
            Self::Exact(path) => vec![PolicyPath::exact(path)],
            Self::Segments(path) => vec![PolicyPath::below(path)],
            Self::Prefix(path) => match path.rsplit_once('/') {
                None => vec![PolicyPath::exact(path)],
                Some((folder, "")) => vec![PolicyPath::below(folder)],
                Some((folder, last)) => {
                    vec![PolicyPath::below(path), PolicyPath::longer(folder, last)]
                }
            },
            Self::Other(_) => Vec::new(),
        }
    }
}

impl PolicyPath {
    /// One path.
    pub fn exact(path: &str) -> Self {
        Self {
            template: path.to_owned(),
            probe: path.to_owned(),
            folder: None,
            pattern: None,
        }
    }

    /// Paths by which to compare it with other routes.
    pub fn probes(self) -> impl Iterator<Item = String> {
        self.folder.into_iter().chain([self.probe])
    }

    fn below(folder: &str) -> Self {
        Self {
            template: format!("{folder}/{{*rest}}"),
            probe: format!("{folder}/{ANYTHING}"),
            folder: (!folder.is_empty()).then(|| folder.to_owned()),
            pattern: None,
        }
    }

    /// The prefix `/checkout` matches `/checkouts` too.
    fn longer(folder: &str, start: &str) -> Self {
        let escaped = start.chars().map(|it| match ".$()*+".contains(it) {
            true => format!("[{it}]"),
            false => it.to_string(),
        });
        let pattern = escaped.collect::<String>() + ".+";
        Self {
            template: format!("{folder}/{{more:{pattern}}}/{{*rest}}"),
            probe: format!("{folder}/{start}{ANYTHING}"),
            folder: None,
            pattern: Some((folder.to_owned(), pattern)),
        }
    }
}

impl fmt::Display for PathMatch<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (Self::Exact(text) | Self::Prefix(text) | Self::Segments(text) | Self::Other(text)) =
            self;
        f.write_str(text)
    }
}
