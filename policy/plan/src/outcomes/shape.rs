//! What a successful response looks like, without its content.

use serde::{Deserialize, Serialize};

/// The kind and size of a complete 2xx response. Streams, upgrades and responses to `HEAD` have none.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Shape {
    /// The family of its `Content-Type`.
    pub content: Content,
    /// Whether it has a `Content-Encoding`, so that its size is that of the compressed body.
    pub is_encoded: bool,
    /// The bit length of its size in bytes: 0 when it is empty, and 15 from 16 KiB to below 32 KiB.
    pub size: u8,
}

/// A family of media types. Reports hold its position, so a new variant goes at the end.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Content {
    /// Any other type, or none.
    Other,
    /// `text/html` and XHTML.
    Html,
    /// `application/json` and `+json`.
    Json,
    /// Any other text, including XML, CSS and JavaScript.
    Text,
    /// Images, audio, video and fonts.
    Media,
    /// gRPC and protocol buffers.
    Grpc,
}
