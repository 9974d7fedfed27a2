//! A change that a build makes on purpose, such as a removed endpoint. Filters count its responses alike for both
//! versions: as successes, without a shape or a latency. A declared field of JSON is only left out of the structure, and
//! filters need not know of a declared slowdown.

use std::fmt;
use std::str::FromStr;

use serde::{Deserialize, Serialize};

use super::Ending;
use super::endpoint::{HASHED_FILES, has_mask, is_hashed_file, segments};
use crate::json::{JsonRules, is_field_name};

const LONGEST: usize = 200;
/// Reports do not tell redirects apart, so a verdict names them all.
const ANY_REDIRECT: (&str, u16) = ("3xx", 300);
const ONLY: &str = "only";
const FIELD: &str = "field";
const SLOWER: &str = "slower";

/// `[METHOD] PATH [[only] STATUS]`, such as `GET /legacy/** 404`, or `field NAME`, or `slower`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(from = "EncodedChange", into = "EncodedChange")]
pub struct ExpectedChange(Subject);

#[derive(Clone, Debug, PartialEq, Eq)]
enum Subject {
    Responses(Responses),
    /// A key at any depth, or its hash where a verdict does not show the name.
    Field(String),
    /// Any latency within the policy's limit.
    Slower,
}

#[derive(Clone, Debug, PartialEq, Eq)]
struct Responses {
    method: Option<String>,
    path: String,
    status: Option<u16>,
    /// Whether the endpoints still serve other requests, whose successes are compared as usual.
    is_status_only: bool,
}

/// A change in plans and in stored state, where no field can be added. [`ONLY`] precedes the path's first slash. Earlier
/// filters skip that part, so they apply the change as if it lacked the word. A field has the method [`FIELD`], which no
/// request has, and its name as the path. So it is with [`SLOWER`].
#[derive(Serialize, Deserialize)]
struct EncodedChange {
    method: Option<String>,
    path: String,
    status: Option<u16>,
}

/// Why a text is not an [`ExpectedChange`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error(
    "not a valid change: write `[METHOD] PATH [STATUS]` without a query in at most {LONGEST} characters, like `GET /legacy/** 404`, or `field NAME` for a key of JSON, or `slower`"
)]
#[non_exhaustive]
pub struct ExpectedChangeError;

/// Why a commit's declaration is refused.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum ExpectedLinesError {
    /// The line with this number is malformed.
    #[error("line {0} is {ExpectedChangeError}")]
    Malformed(usize),
    /// The line with this number would excuse the whole service.
    #[error(
        "line {0} matches every path: name the endpoints that change, like `GET /legacy/** 404`"
    )]
    EveryPath(usize),
    /// There are this many changes.
    #[error("{0} changes exceed the limit of {most}: combine them, like `GET /legacy/** 404`", most = ExpectedChange::MOST)]
    TooMany(usize),
}

impl ExpectedChange {
    /// The most that a policy, or a command, can declare.
    pub const MOST: usize = 32;
    /// A build that is slower, and otherwise compared as usual.
    pub const SLOWER: Self = Self(Subject::Slower);

    /// Reads the changes that a commit declares, one a line. Blank lines and repetitions are skipped.
    ///
    /// # Errors
    /// When a line is malformed or matches every path, or there are too many.
    pub fn parse_lines(text: &str) -> Result<Vec<Self>, ExpectedLinesError> {
        let lines = (1..).zip(text.lines().map(str::trim));
        let mut lines = lines.filter(|(_, line)| !line.is_empty());
        let mut changes = Vec::new();
        while let Some((number, line)) = lines.next() {
            let change: Self = line
                .parse()
                .map_err(|_| ExpectedLinesError::Malformed(number))?;
            if matches!(&change.0, Subject::Responses(it) if it.has_every_path() && !it.is_single_refusal())
            {
                return Err(ExpectedLinesError::EveryPath(number));
            }
            if !changes.contains(&change) {
                changes.push(change);
            }
            if changes.len() > Self::MOST {
                return Err(ExpectedLinesError::TooMany(changes.len() + lines.count()));
            }
        }
        Ok(changes)
    }

    /// Whether it declares a response. Without `only`, that includes successes, so that both versions count the same
    /// requests alike.
    pub fn covers(&self, method: &[u8], target: &[u8], ending: Ending, status: u16) -> bool {
        matches!(&self.0, Subject::Responses(it) if it.covers(method, target, ending, status))
    }

    /// Whether it declares responses, which filters then count differently.
    pub const fn is_of_responses(&self) -> bool {
        matches!(self.0, Subject::Responses(_))
    }

    /// Whether it declares a field of JSON, and no response.
    pub const fn is_field(&self) -> bool {
        matches!(self.0, Subject::Field(_))
    }

    /// The hash of that field's key.
    pub fn key(&self, rules: &JsonRules) -> Option<u32> {
        let Subject::Field(name) = &self.0 else {
            return None;
        };
        Some(key_hash(name).unwrap_or_else(|| rules.key(name.as_bytes())))
    }
}

impl Responses {
    fn covers(&self, method: &[u8], target: &[u8], ending: Ending, status: u16) -> bool {
        let is_expected = match self.status {
            Some(expected) if self.is_status_only => {
                status == expected || expected == ANY_REDIRECT.1 && ending == Ending::Redirect
            }
            Some(expected) => status == expected || ending.is_success(),
            None => ending.is_success() || ending.is_client_error(),
        };
        is_expected
            && self
                .method
                .as_ref()
                .is_none_or(|own| own.as_bytes() == method)
            && self.has_path(target)
    }

    /// Whether it excuses one 4xx and nothing else. Such a response never shows that a build works.
    fn is_single_refusal(&self) -> bool {
        self.is_status_only && matches!(self.status, Some(400..500))
    }

    fn has_every_path(&self) -> bool {
        self.path.ends_with("**") && self.path.bytes().all(|byte| b"/*".contains(&byte))
    }

    fn has_path(&self, target: &[u8]) -> bool {
        if self.path == HASHED_FILES {
            return is_hashed_file(target);
        }
        let mut sent = segments(target);
        for pattern in self.path.split('/').skip(1).map(str::as_bytes) {
            match (pattern, sent.next()) {
                (b"**", _) => return true,
                ([b'*', suffix @ ..], Some(segment)) if segment.ends_with(suffix) => {}
                (_, Some(segment)) if segment == pattern => {}
                (_, Some(segment)) if mask(pattern).is_some_and(|it| has_mask(segment, it)) => {}
                _ => return false,
            }
        }
        sent.next().is_none()
    }
}

/// The hash in a name such as `0x1f3c9a2b`. No field's name begins with a digit.
fn key_hash(name: &str) -> Option<u32> {
    let digits = name.strip_prefix("0x").filter(|it| it.len() == 8)?;
    u32::from_str_radix(digits, 16).ok()
}

/// The hash in a segment such as `#1f3c`, which stands for a word that verdicts do not show.
fn mask(segment: &[u8]) -> Option<u16> {
    let digits = segment.strip_prefix(b"#").filter(|it| it.len() == 4)?;
    u16::from_str_radix(str::from_utf8(digits).ok()?, 16).ok()
}

/// Replaces the parameters of a router's template, such as `{id}`, `:id` or `<int:id>`, by the wildcards that filters match.
fn with_wildcards(path: &str) -> String {
    let last = path.matches('/').count();
    let segments = path.split('/').enumerate().map(|(position, segment)| {
        let enclosed = [('{', '}'), ('<', '>'), ('[', ']')]
            .into_iter()
            .find_map(|(open, close)| segment.strip_prefix(open)?.rsplit_once(close));
        match enclosed {
            Some((name, ""))
                if position == last
                    && ["*", "...", "path:"].iter().any(|it| name.starts_with(it)) =>
            {
                "**".to_owned()
            }
            Some((_, suffix)) if !suffix.contains('*') => ["*", suffix].concat(),
            None if segment.len() > 1 && segment.starts_with(':') => "*".to_owned(),
            _ => segment.to_owned(),
        }
    });
    Vec::from_iter(segments).join("/")
}

impl From<ExpectedChange> for EncodedChange {
    fn from(ExpectedChange(subject): ExpectedChange) -> Self {
        let other = |kind: &str, path| Self {
            method: Some(kind.to_owned()),
            path,
            status: None,
        };
        let change = match subject {
            Subject::Responses(responses) => responses,
            Subject::Field(name) => return other(FIELD, name),
            Subject::Slower => return other(SLOWER, String::new()),
        };
        let mark = if change.is_status_only { ONLY } else { "" };
        Self {
            method: change.method,
            path: [mark, &change.path].concat(),
            status: change.status,
        }
    }
}

impl From<EncodedChange> for ExpectedChange {
    fn from(encoded: EncodedChange) -> Self {
        match encoded.method.as_deref() {
            Some(FIELD) => return Self(Subject::Field(encoded.path)),
            Some(SLOWER) => return Self::SLOWER,
            _ => {}
        }
        let unmarked = encoded.path.strip_prefix(ONLY).map(str::to_owned);
        Self(Subject::Responses(Responses {
            method: encoded.method,
            is_status_only: unmarked.is_some(),
            path: unmarked.unwrap_or(encoded.path),
            status: encoded.status,
        }))
    }
}

impl fmt::Display for ExpectedChange {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.0 {
            Subject::Responses(responses) => responses.fmt(f),
            Subject::Field(name) => write!(f, "{FIELD} {name}"),
            Subject::Slower => f.write_str(SLOWER),
        }
    }
}

impl fmt::Display for Responses {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if let Some(method) = &self.method {
            write!(f, "{method} ")?;
        }
        f.write_str(&self.path)?;
        if self.is_status_only {
            write!(f, " {ONLY}")?;
        }
        match self.status {
            Some(status) if status == ANY_REDIRECT.1 => write!(f, " {}", ANY_REDIRECT.0),
            Some(status) => write!(f, " {status}"),
            None => Ok(()),
        }
    }
}

impl FromStr for ExpectedChange {
    type Err = ExpectedChangeError;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        if text.trim() == SLOWER {
            return Ok(Self::SLOWER);
        }
        if let [FIELD, name] = Vec::from_iter(text.split_whitespace().take(3)).as_slice()
            && (is_field_name(name.as_bytes()) || key_hash(name).is_some())
        {
            return Ok(Self(Subject::Field((*name).to_owned())));
        }
        let mut words = text.split_whitespace().peekable();
        let method = words.next_if(|word| word.bytes().all(|byte| byte.is_ascii_alphabetic()));
        let path = words.next().unwrap_or_default();
        let is_status_only = words.next_if_eq(&ONLY).is_some();
        let status = words.next().map(|word| {
            if word == ANY_REDIRECT.0 {
                ANY_REDIRECT.1
            } else {
                word.parse().unwrap_or(0)
            }
        });
        let is_valid = text.len() <= LONGEST
            && path.starts_with('/')
            && !path.contains("**/")
            && path
                .bytes()
                .all(|byte| byte.is_ascii_graphic() && !b"?;".contains(&byte))
            && path
                .split('/')
                .all(|it| !it.contains('#') || mask(it.as_bytes()).is_some())
            && status.map_or(!is_status_only, |status| (200..600).contains(&status))
            && words.next().is_none();
        let responses = Responses {
            method: method.map(|method| method.to_ascii_uppercase().replace("GRPC", "POST")),
            path: with_wildcards(path),
            status,
            is_status_only,
        };
        let change = Self(Subject::Responses(responses));
        is_valid.then_some(change).ok_or(ExpectedChangeError)
    }
}

#[cfg(test)]
mod tests {
    #[cfg(target_arch = "wasm32")]
    use wasm_bindgen_test::wasm_bindgen_test as test;

    use super::*;
    use crate::outcomes::endpoint::{Endpoint, write_name};

    #[test]
    fn covers_only_the_declared_responses() {
        use Ending::{Forbidden, NotFound, Ok, ServerError};
        for (text, target, ending, status, expected) in [
            ("/old", "/old?page=2", NotFound, 404, true),
            ("/old", "/old/7", NotFound, 404, false),
            ("/old/{id} 404", "/old/7", NotFound, 404, true),
            ("/old/:id/<int:part>", "/old/7/8", NotFound, 404, true),
            ("/old/{id}", "/old/7/8", NotFound, 404, false),
            ("/old/[id].json", "/old/7.json", NotFound, 404, true),
            ("/old/{*rest}", "/old/7/8", NotFound, 404, true),
            ("/old:list", "/old:get", NotFound, 404, false),
            ("/old", "/old", ServerError, 500, false),
            ("post /old/* 404", "/old/7", NotFound, 404, true),
            ("POST /old/* 404", "/old/7", Ok, 200, true),
            ("POST /old/* 404", "/old/7", Forbidden, 403, false),
            ("/old only 403", "/old", Forbidden, 403, true),
            ("/old only 403", "/old", NotFound, 404, false),
            ("/old only 403", "/old", Ok, 200, false),
            ("/old only 3xx", "/old", Ending::Redirect, 302, true),
            ("/old only 3xx", "/old", Ok, 200, false),
            ("GET /old/**", "/old/7/8", NotFound, 404, false),
            ("/old/**", "/old/7/8", NotFound, 404, true),
            ("/old/**", "/older", NotFound, 404, false),
            ("/*.png", "/logo.png", NotFound, 404, true),
            (
                "gRPC /shop.Orders/Old 500",
                "/shop.Orders/Old",
                ServerError,
                500,
                true,
            ),
        ] {
            let change: ExpectedChange = text.parse().unwrap();
            assert_eq!(
                change.covers(b"POST", target.as_bytes(), ending, status),
                expected,
                "{text}: {target}"
            );
        }
    }

    #[test]
    fn name_of_an_endpoint_declares_its_requests_even_when_masked() {
        for target in [
            "/feed/atom.xml",
            "/reset/secret?a=1",
            "/old/7/",
            "/assets/index-B3xk9aZq.js",
        ] {
            let mut name = String::new();
            write_name(&mut name, b"GET", target.as_bytes(), false);
            for name in [Endpoint::parse(&name).unwrap().masked(), name] {
                let change: ExpectedChange = name.parse().unwrap();
                let covers =
                    |target: &str| change.covers(b"GET", target.as_bytes(), Ending::NotFound, 404);
                assert!(covers(target), "{name}");
                assert!(!covers("/feed/other") && !covers("/reset/other"), "{name}");
            }
        }
    }

    #[test]
    fn commit_declares_one_change_a_line() {
        let changes =
            ExpectedChange::parse_lines("get /a 3xx\r\n\n /b/#1f3c \nGET /a 3xx").unwrap();
        let texts = Vec::from_iter(changes.iter().map(ToString::to_string));
        assert_eq!(texts, ["GET /a 3xx", "/b/#1f3c"]);

        let many = Vec::from_iter((0..40).map(|number| format!("/{number}"))).join("\n");
        for (text, expected) in [
            ("/a\n\nb", ExpectedLinesError::Malformed(3)),
            ("/**", ExpectedLinesError::EveryPath(1)),
            ("/a\nGET /*/** 404", ExpectedLinesError::EveryPath(2)),
            (
                "/** only 426\n/** only 500",
                ExpectedLinesError::EveryPath(2),
            ),
            (&many, ExpectedLinesError::TooMany(40)),
        ] {
            assert_eq!(ExpectedChange::parse_lines(text), Err(expected));
        }
    }

    #[test]
    fn encoding_keeps_the_three_fields_of_earlier_releases() {
        for (text, path) in [
            ("GET /api/** 426", "/api/**"),
            ("GET /api/** only 426", "only/api/**"),
        ] {
            let change: ExpectedChange = text.parse().unwrap();
            let bytes = postcard::to_vec(&change).unwrap();
            assert_eq!(
                bytes,
                postcard::to_vec(&(Some("GET"), path, Some(426_u16))).unwrap()
            );
            assert_eq!(
                postcard::from_bytes::<ExpectedChange>(&bytes)
                    .unwrap()
                    .to_string(),
                text
            );
        }
    }

    #[test]
    fn field_is_declared_by_name_or_hash() {
        let rules = JsonRules::default();
        let key = rules.key(b"total");
        for text in ["field total".to_owned(), format!("field {key:#010x}")] {
            let changes = ExpectedChange::parse_lines(&text).unwrap();
            let bytes = postcard::to_vec(&changes[0]).unwrap();
            let change: ExpectedChange = postcard::from_bytes(&bytes).unwrap();
            assert_eq!((change.to_string(), change.key(&rules)), (text, Some(key)));
            assert!(!change.covers(b"field", b"total", Ending::Ok, 200));
        }
    }

    #[test]
    fn malformed_changes_are_refused() {
        for text in [
            "",
            "GET",
            "old",
            "/old 4xx",
            "/old 99",
            "/old only",
            "/old 404 410",
            "/old?a",
            "/old#top",
            "/#12",
            "/**/old",
            "field",
            "field order.total",
            "field total 404",
            "field 0x12",
        ] {
            assert!(text.parse::<ExpectedChange>().is_err(), "{text}");
        }
    }
}
