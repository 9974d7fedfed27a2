//! A change that a build makes on purpose, such as a removed endpoint. Filters count its responses alike for both
//! versions: as successes, without a shape or a latency. A declared field of JSON is only left out of the structure, and
//! filters need not know of the other declarations.

mod requests;

use std::fmt;
use std::str::FromStr;

use serde::{Deserialize, Serialize};

use super::{Ending, Endpoint};
use crate::json::{JsonRules, KeySeed, is_field_name};
use requests::Requests;

const LONGEST: usize = 200;
/// Reports do not tell redirects apart, so a verdict names them all.
const ANY_REDIRECT: (&str, u16) = ("3xx", 300);
const ONLY: &str = "only";
const FIELD: &str = "field";
const SLOWER: &str = "slower";
const OPENED: &str = "opened";
const EMPTY: &str = "empty";

/// `[METHOD] PATH [[only] STATUS]`, such as `GET /legacy/** 404`, or `[METHOD] PATH opened`, or `field NAME`, or
/// `empty [[METHOD] PATH] [NAME]`, or `slower`.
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
    /// They are served although the stable build refuses them with 401 or 403.
    Opened(Requests),
    /// The key, or else any, may be null or empty in the responses to these requests, or else to all.
    Empty(Option<Requests>, Option<String>),
}

/// Which fields a declaration lets be null or empty.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum EmptyFields {
    /// Any.
    All,
    /// Those with the key that has this hash.
    Key(u32),
}

#[derive(Clone, Debug, PartialEq, Eq)]
struct Responses {
    requests: Requests,
    status: Option<u16>,
    /// Whether the endpoints still serve other requests, whose successes are compared as usual.
    is_status_only: bool,
}

/// A change in plans and in stored state, where no field can be added. [`ONLY`] precedes the path's first slash. Earlier
/// filters skip that part, so they apply the change as if it lacked the word. A field has the method [`FIELD`], which no
/// request has, and its name as the path. So it is with [`SLOWER`], and with [`OPENED`] and [`EMPTY`], whose path is
/// their text.
#[derive(Serialize, Deserialize)]
struct EncodedChange {
    method: Option<String>,
    path: String,
    status: Option<u16>,
}

/// Why a text is not an [`ExpectedChange`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error(
    "not a valid change: write `[METHOD] PATH [STATUS]` without a query in at most {LONGEST} characters, like `GET /legacy/** 404`, or `[METHOD] PATH opened`, or `field NAME` or `empty [PATH] NAME` for a key of JSON, or `slower`"
)]
pub struct ExpectedChangeError;

/// Why a commit's declaration is refused.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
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
            if change.excuses_all() {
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
        match &self.0 {
            Subject::Field(name) => Some(key_of(name, rules.key_seed())),
            _ => None,
        }
    }

    /// Whether it declares that an endpoint has no access check any more.
    pub fn opens(&self, endpoint: Endpoint<'_>) -> bool {
        matches!(&self.0, Subject::Opened(it) if it.has_endpoint(endpoint))
    }

    /// Whether it declares that an endpoint may refuse its requests.
    pub fn removes(&self, endpoint: Endpoint<'_>) -> bool {
        matches!(&self.0, Subject::Responses(it)
            if it.status.is_none_or(|status| status >= 300) && it.requests.has_endpoint(endpoint))
    }

    /// The fields that it lets be null or empty at an endpoint.
    pub fn empties(&self, endpoint: Endpoint<'_>, seed: KeySeed) -> Option<EmptyFields> {
        let Subject::Empty(requests, name) = &self.0 else {
            return None;
        };
        let key = name.as_ref().map(|it| EmptyFields::Key(key_of(it, seed)));
        let is_here = requests.as_ref().is_none_or(|it| it.has_endpoint(endpoint));
        is_here.then_some(key.unwrap_or(EmptyFields::All))
    }

    fn excuses_all(&self) -> bool {
        match &self.0 {
            Subject::Responses(it) => it.requests.has_every_path() && !it.is_single_refusal(),
            Subject::Opened(it) | Subject::Empty(Some(it), None) => it.has_every_path(),
            _ => false,
        }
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
        is_expected && self.requests.has_request(method, target)
    }

    /// Whether it excuses one 4xx and nothing else. Such a response never shows that a build works.
    fn is_single_refusal(&self) -> bool {
        self.is_status_only && matches!(self.status, Some(400..500))
    }
}

fn key_of(name: &str, seed: KeySeed) -> u32 {
    key_hash(name).unwrap_or_else(|| seed.key(name.as_bytes()))
}

fn is_key(name: &str) -> bool {
    is_field_name(name.as_bytes()) || key_hash(name).is_some()
}

/// The hash in a name such as `0x1f3c9a2b`. No field's name begins with a digit.
fn key_hash(name: &str) -> Option<u32> {
    let digits = name.strip_prefix("0x").filter(|it| it.len() == 8)?;
    u32::from_str_radix(digits, 16).ok()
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
            Subject::Opened(_) => return other(OPENED, ExpectedChange(subject).to_string()),
            Subject::Empty(..) => return other(EMPTY, ExpectedChange(subject).to_string()),
        };
        let mark = if change.is_status_only { ONLY } else { "" };
        Self {
            method: change.requests.method,
            path: [mark, &change.requests.path].concat(),
            status: change.status,
        }
    }
}

impl From<EncodedChange> for ExpectedChange {
    fn from(encoded: EncodedChange) -> Self {
        match encoded.method.as_deref() {
            Some(FIELD) => return Self(Subject::Field(encoded.path)),
            Some(SLOWER) => return Self::SLOWER,
            Some(OPENED | EMPTY) if let Ok(change) = encoded.path.parse() => return change,
            _ => {}
        }
        let unmarked = encoded.path.strip_prefix(ONLY).map(str::to_owned);
        Self(Subject::Responses(Responses {
            is_status_only: unmarked.is_some(),
            requests: Requests {
                method: encoded.method,
                path: unmarked.unwrap_or(encoded.path),
            },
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
            Subject::Opened(requests) => write!(f, "{requests} {OPENED}"),
            Subject::Empty(requests, name) => {
                f.write_str(EMPTY)?;
                requests.iter().try_for_each(|it| write!(f, " {it}"))?;
                name.iter().try_for_each(|it| write!(f, " {it}"))
            }
        }
    }
}

impl fmt::Display for Responses {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.requests.fmt(f)?;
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
        let subject = (text.len() <= LONGEST).then(|| Subject::parse(text));
        subject.flatten().map(Self).ok_or(ExpectedChangeError)
    }
}

impl Subject {
    fn parse(text: &str) -> Option<Self> {
        match Vec::from_iter(text.split_whitespace().take(3)).as_slice() {
            [SLOWER] => return Some(Self::Slower),
            [FIELD, name] if is_key(name) => return Some(Self::Field((*name).to_owned())),
            [EMPTY, name] if is_key(name) => {
                return Some(Self::Empty(None, Some((*name).to_owned())));
            }
            _ => {}
        }
        let mut words = text.split_whitespace().peekable();
        let is_empty = words.next_if_eq(&EMPTY).is_some();
        let requests = Requests::take(&mut words)?;
        let subject = if is_empty {
            let name = words.next_if(|it| is_key(it));
            Self::Empty(Some(requests), name.map(str::to_owned))
        } else if words.next_if_eq(&OPENED).is_some() {
            Self::Opened(requests)
        } else {
            let is_status_only = words.next_if_eq(&ONLY).is_some();
            let status = match words.next() {
                None if is_status_only => return None,
                None => None,
                Some(word) if word == ANY_REDIRECT.0 => Some(ANY_REDIRECT.1),
                Some(word) => Some(word.parse().ok().filter(|it| (200..600).contains(it))?),
            };
            Self::Responses(Responses {
                requests,
                status,
                is_status_only,
            })
        };
        words.next().is_none().then_some(subject)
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
            "field order/total",
            "field total 404",
            "field 0x12",
        ] {
            assert!(text.parse::<ExpectedChange>().is_err(), "{text}");
        }
    }
}
