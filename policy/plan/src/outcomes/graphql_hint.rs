//! Recognizes a GraphQL call by its head, because the filter never reads the body of a request.

use super::endpoint::{path_of, segments};

/// How strongly a request suggests a GraphQL call, the weakest first.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum GraphqlHint {
    #[default]
    Absent,
    /// Other protocols use its path too.
    Possible,
    Certain,
}

impl GraphqlHint {
    pub(super) fn of_target(method: &[u8], target: &[u8]) -> Self {
        let path = path_of(target);
        let query = target.get(path.len()..).unwrap_or_default();
        let path = path.strip_suffix(b"/").unwrap_or(path);
        let is_post = method == b"POST";
        let is_endpoint = path.ends_with(b"graphql")
            || path.ends_with(b"/graphql.json")
            || path.ends_with(b"/gql");
        // Some clients append the name of the operation.
        let is_operation = is_post && segments(path).any(|it| it == b"graphql");
        if is_endpoint || is_operation || contains(query, b"persistedQuery") {
            Self::Certain
        } else if is_post && (path.is_empty() || path.ends_with(b"/query")) {
            Self::Possible
        } else {
            Self::Absent
        }
    }

    pub(super) fn of_header(name: &[u8], value: &[u8]) -> Self {
        match name {
            b"accept" | b"content-type" if names_graphql(value) => Self::Certain,
            b"apollographql-client-name"
            | b"apollo-require-preflight"
            | b"x-apollo-operation-name" => Self::Certain,
            _ => Self::Absent,
        }
    }
}

fn names_graphql(media_types: &[u8]) -> bool {
    const PREFIX: &[u8] = b"application/graphql";
    media_types
        .split(|byte| *byte == b',')
        .filter_map(|it| it.trim_ascii_start().get(..PREFIX.len()))
        .any(|start| start.eq_ignore_ascii_case(PREFIX))
}

fn contains(text: &[u8], word: &[u8]) -> bool {
    text.windows(word.len()).any(|it| it == word)
}

#[cfg(test)]
mod tests {
    #[cfg(target_arch = "wasm32")]
    use wasm_bindgen_test::wasm_bindgen_test as test;

    use super::GraphqlHint::{self, Absent, Certain, Possible};

    #[test]
    fn calls_are_known_by_their_target() {
        for (method, target, expected) in [
            ("GET", "/api/graphql/?query=a", Certain),
            ("POST", "/2025-01/graphql.json", Certain),
            ("POST", "/gql", Certain),
            ("POST", "/graphql/GetCart", Certain),
            ("GET", "/?extensions=%7B%22persistedQuery%22", Certain),
            ("POST", "/", Possible),
            ("POST", "/query", Possible),
            ("GET", "/", Absent),
            ("GET", "/docs/graphql/intro", Absent),
            ("POST", "/search?q=graphql", Absent),
        ] {
            let found = GraphqlHint::of_target(method.as_bytes(), target.as_bytes());
            assert_eq!(found, expected, "{method} {target}");
        }
    }

    #[test]
    fn media_type_counts_anywhere_in_a_list() {
        for (name, value, expected) in [
            ("accept", "application/graphql-response+json", Certain),
            ("accept", "*/*;q=0.9, Application/GraphQL+json", Certain),
            ("content-type", "application/graphql", Certain),
            ("x-apollo-operation-name", "GetCart", Certain),
            ("accept", "application/json,,", Absent),
            ("referer", "application/graphql", Absent),
        ] {
            let found = GraphqlHint::of_header(name.as_bytes(), value.as_bytes());
            assert_eq!(found, expected, "{name}: {value}");
        }
    }
}
