//! Reads the result of a GraphQL call while its body passes, in constant memory.

mod misses;
mod results;

use ombre_plan::json::{JsonStream, MOST_BYTES};
use ombre_plan::outcomes::{Content, CountedRequest, ErrorRule};

pub(super) use misses::MissStreaks;
pub(super) use results::GraphqlResult;
use results::ResultVisitor;

/// The media types that carry the results of `@defer` and of subscriptions.
const SEQUENCES: [&[u8]; 3] = [
    b"multipart/mixed",
    b"text/event-stream",
    b"application/jsonl",
];

#[derive(Debug)]
pub(super) struct GraphqlBody {
    stream: JsonStream,
    visitor: ResultVisitor,
    /// How many more bytes it may read. `None` once it has missed a part of the body.
    budget: Option<usize>,
}

impl GraphqlBody {
    /// `None` if such a response has no result. `content_type` is in lower case.
    pub(super) fn of(request: &CountedRequest, status: u16, content_type: &[u8]) -> Option<Self> {
        let budget = match status {
            200..300 if request.is_graphql() => MOST_BYTES,
            // Only a miss matters here, and that is short.
            200 | 400 | 404 if request.may_be_graphql() => ErrorRule::BODY_BYTES,
            _ => return None,
        };
        let has_json = Content::of(content_type) == Content::Json
            || SEQUENCES.iter().any(|it| content_type.starts_with(it));
        has_json.then(|| Self::new(budget))
    }

    pub(super) fn new(budget: usize) -> Self {
        Self {
            stream: JsonStream::default(),
            visitor: ResultVisitor::default(),
            budget: Some(budget),
        }
    }

    /// How many bytes of the next part it needs at most.
    pub(super) fn wanted(&self) -> usize {
        self.budget.unwrap_or_default()
    }

    /// Takes the `start` of a part that has this `length`.
    pub(super) fn read(&mut self, start: &[u8], length: usize) {
        let wanted = start.get(..self.wanted()).unwrap_or(start);
        self.stream.read(wanted, &mut self.visitor);
        self.budget = self.budget.and_then(|it| it.checked_sub(length));
    }

    /// The worst result so far.
    pub(super) fn result(&self) -> GraphqlResult {
        match self.visitor.worst() {
            GraphqlResult::Data if self.budget.is_none() => GraphqlResult::Unread,
            result => result,
        }
    }
}

#[cfg(test)]
mod tests;
