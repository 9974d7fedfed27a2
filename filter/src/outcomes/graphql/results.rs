//! Finds the errors of GraphQL results, and tells the misses of persisted queries from the others.

use ombre_plan::json::{Kind, Visitor};

/// Deeper containers are skipped, which bounds the memory.
const DEEPEST: usize = 8;
/// The messages and codes that ask a client for the text of its query, in lower case and without separators. The last is
/// Hot Chocolate's. A safelist's `PERSISTED_QUERY_NOT_IN_LIST` is final, so it is an error.
const MISSES: [&str; 3] = [
    "persistedquerynotfound",
    "persistedquerynotsupported",
    "hc0020",
];

/// What a response says, the best first. The worst result stands for a batch.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(in crate::outcomes) enum GraphqlResult {
    #[default]
    Data,
    /// The body was not read whole.
    Unread,
    /// The server does not know the hash of a persisted query.
    Miss,
    Errors,
}

/// Follows the structure of a body. Arrays and objects look alike to it, except that only objects have keys.
#[derive(Debug, Default)]
pub(super) struct ResultVisitor {
    /// The roles of the open containers.
    open: Vec<Role>,
    /// The role of the next value. An array passes its own on to its elements.
    next: Role,
    /// The error that is being read, which may still turn out to be a miss.
    error: Option<GraphqlResult>,
    worst: GraphqlResult,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum Role {
    #[default]
    Result,
    Error,
    Extensions,
    /// The message or the code of an error.
    Reason,
    Other,
}

impl ResultVisitor {
    pub(super) fn worst(&self) -> GraphqlResult {
        self.worst.max(self.error.unwrap_or_default())
    }

    /// An empty `errors` is no error, so one begins only with its content.
    fn note_content(&mut self) {
        if self.open.last() == Some(&Role::Error) {
            self.error.get_or_insert(GraphqlResult::Errors);
        }
    }
}

impl Visitor for ResultVisitor {
    fn on_open(&mut self, _: Kind) -> bool {
        let enters = self.open.len() < DEEPEST && !matches!(self.next, Role::Reason | Role::Other);
        if enters {
            self.note_content();
            self.open.push(self.next);
        }
        enters
    }

    fn on_close(&mut self) {
        self.next = self.open.pop().unwrap_or_default();
        if self.next == Role::Error {
            self.worst = self.worst();
            self.error = None;
        }
    }

    fn on_key(&mut self, key: &[u8]) {
        self.note_content();
        self.next = match (self.open.last(), key) {
            (Some(Role::Result), b"errors") => Role::Error,
            // Deferred fragments and the events of a subscription.
            (Some(Role::Result), b"incremental" | b"completed" | b"payload") => Role::Result,
            (Some(Role::Error), b"extensions") => Role::Extensions,
            (Some(Role::Error), b"message") | (Some(Role::Extensions), b"code") => Role::Reason,
            _ => Role::Other,
        };
    }

    fn on_value(&mut self, _: Kind, value: &[u8]) {
        match (self.next, value) {
            (_, b"" | b"null" | b"false" | b"0") => {}
            (Role::Reason | Role::Error, _) if is_miss(value) => {
                self.error = Some(GraphqlResult::Miss);
            }
            (Role::Error, _) => self.worst = GraphqlResult::Errors,
            _ => {}
        }
    }
}

fn is_miss(reason: &[u8]) -> bool {
    let letters = reason.iter().filter(|it| it.is_ascii_alphanumeric());
    let folded = letters.map(u8::to_ascii_lowercase);
    MISSES.iter().any(|it| it.bytes().eq(folded.clone()))
}
