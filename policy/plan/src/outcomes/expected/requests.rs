//! The requests that a declaration is about.

use std::fmt;
use std::iter::Peekable;
use std::str::SplitWhitespace;

use crate::outcomes::Endpoint;
use crate::outcomes::endpoint::{HASHED_FILES, has_mask, is_hashed_file, segments};

/// `[METHOD] PATH`, in which `*` stands for a segment and a last `**` for any number of them.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Requests {
    pub(super) method: Option<String>,
    pub(super) path: String,
}

impl Requests {
    /// Takes its words from the start of a declaration.
    pub(super) fn take(words: &mut Peekable<SplitWhitespace<'_>>) -> Option<Self> {
        let method = words.next_if(|word| word.bytes().all(|byte| byte.is_ascii_alphabetic()));
        let path = words.next()?;
        let is_valid = path.starts_with('/')
            && !path.contains("**/")
            && path
                .bytes()
                .all(|byte| byte.is_ascii_graphic() && !b"?;".contains(&byte))
            && path
                .split('/')
                .all(|it| !it.contains('#') || mask(it.as_bytes()).is_some());
        is_valid.then(|| Self {
            method: method.map(|method| method.to_ascii_uppercase().replace("GRPC", "POST")),
            path: with_wildcards(path),
        })
    }

    pub(super) fn has_every_path(&self) -> bool {
        self.path.ends_with("**") && self.path.bytes().all(|byte| b"/*".contains(&byte))
    }

    pub(super) fn has_request(&self, method: &[u8], target: &[u8]) -> bool {
        self.has_method(method)
            && match self.path == HASHED_FILES {
                true => is_hashed_file(target),
                false => self.has_segments(segments(target)),
            }
    }

    /// A filter that reports no paths has masked the words of the endpoint.
    pub(super) fn has_endpoint(&self, endpoint: Endpoint<'_>) -> bool {
        let (method, path) = endpoint.name().split_once(' ').unwrap_or_default();
        let method = if endpoint.is_grpc() { "POST" } else { method };
        let names = || path.split('/').skip(1).map(str::as_bytes);
        let masked = Endpoint::parse(&["GET ", &self.path].concat()).map(|it| Self {
            method: None,
            path: it.masked().replacen("GET ", "", 1),
        });
        self.has_method(method.as_bytes())
            && (self.has_segments(names()) || masked.is_some_and(|it| it.has_segments(names())))
    }

    fn has_method(&self, method: &[u8]) -> bool {
        self.method
            .as_ref()
            .is_none_or(|it| it.as_bytes() == method)
    }

    fn has_segments<'s>(&self, mut sent: impl Iterator<Item = &'s [u8]>) -> bool {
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

impl fmt::Display for Requests {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if let Some(method) = &self.method {
            write!(f, "{method} ")?;
        }
        f.write_str(&self.path)
    }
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

#[cfg(test)]
mod tests {
    use crate::json::KeySeed;
    use crate::outcomes::{EmptyFields, Endpoint, ExpectedChange};

    #[test]
    fn declaration_finds_its_endpoints_also_when_they_are_masked() {
        for (text, name, is_found) in [
            ("GET /orders/{id} opened", "GET /orders/*", true),
            ("/orders/** opened", "POST /orders/*/items", true),
            ("gRPC /shop.Cart/Get opened", "gRPC /shop.Cart/Get", true),
            ("POST /orders opened", "GET /orders", false),
            ("GET /orders opened", "GET /orders/*", false),
            ("GET /orders", "GET /orders", false),
        ] {
            let (change, endpoint) = (
                text.parse::<ExpectedChange>().unwrap(),
                Endpoint::parse(name).unwrap(),
            );
            assert_eq!(change.opens(endpoint), is_found, "{text}");
            if !endpoint.is_grpc() {
                assert_eq!(
                    change.opens(Endpoint::parse(&endpoint.masked()).unwrap()),
                    is_found,
                    "{text}"
                );
            }
        }
    }

    #[test]
    fn new_declarations_survive_printing_and_storing() {
        let (seed, endpoint) = (KeySeed::default(), Endpoint::parse("GET /a").unwrap());
        let items = Some(EmptyFields::Key(seed.key(b"items")));
        for (text, fields) in [
            ("empty items", items),
            ("empty GET /a items", items),
            ("empty /a", Some(EmptyFields::All)),
            ("empty /b items", None),
            ("/a opened", None),
        ] {
            let change: ExpectedChange = text.parse().unwrap();
            let stored = postcard::from_bytes(&postcard::to_vec(&change).unwrap());
            assert_eq!(
                (&*change.to_string(), change.empties(endpoint, seed)),
                (text, fields)
            );
            assert_eq!(stored.ok(), Some(change));
        }
        for text in [
            "empty",
            "empty /a b c",
            "empty 7",
            "opened",
            "/a opened 200",
        ] {
            assert!(text.parse::<ExpectedChange>().is_err(), "{text}");
        }
        for text in ["/** opened", "empty GET /**"] {
            assert!(ExpectedChange::parse_lines(text).is_err(), "{text}");
        }
    }
}
