//! Reads a body while it arrives, so that a large answer needs little memory.

use std::io::{self, Read};

use axum::body::Bytes;
use reqwest::Response;
use tokio::sync::mpsc;
use tokio::task::spawn_blocking;

use super::body::BodyError;

/// Longer lines are no statistics. An Envoy's histogram with 1,000 bins has 20 KB.
const LONGEST_LINE: usize = 1 << 20;
/// The parts that may wait for the parser, of about 16 KB each.
const WAITING: usize = 16;

/// Gives each line of the body to `take` as it arrives, so that a large answer needs little memory.
///
/// # Errors
/// When the body has more than `limit` bytes, a line is too long or cut off, or `take` fails.
pub async fn lines<E: From<BodyError>>(
    mut response: Response,
    limit: usize,
    mut take: impl FnMut(&[u8]) -> Result<(), E>,
) -> Result<(), E> {
    let (mut size, mut line) = (0, Vec::new());
    while let Some(part) = response.chunk().await.map_err(BodyError::from)? {
        size += part.len();
        let mut pieces = part.split(|byte| *byte == b'\n');
        line.extend_from_slice(pieces.next().unwrap_or_default());
        for piece in pieces {
            take(&line)?;
            line.clear();
            line.extend_from_slice(piece);
        }
        if size > limit || line.len() > LONGEST_LINE {
            return Err(BodyError::Large(limit.min(size)).into());
        }
    }
    // Half a number would look like a counter that has fallen.
    match line.is_empty() {
        true => Ok(()),
        false => Err(BodyError::Cut.into()),
    }
}

/// Gives the body to `parse`, which runs on a thread that may wait for it.
///
/// # Errors
/// When the body has more than `limit` bytes or breaks off.
pub async fn parsed<T: Send + 'static>(
    mut response: Response,
    limit: usize,
    parse: impl FnOnce(BodyReader) -> T + Send + 'static,
) -> Result<T, BodyError> {
    let (sender, parts) = mpsc::channel(WAITING);
    let rest = Bytes::new();
    let parsing = spawn_blocking(move || parse(BodyReader { parts, rest }));
    let mut size = 0;
    while let Some(part) = response.chunk().await? {
        size += part.len();
        if size > limit {
            return Err(BodyError::Large(limit));
        }
        if sender.send(part).await.is_err() {
            // The parser has found a mistake.
            break;
        }
    }
    drop(sender);
    Ok(parsing.await?)
}

/// A body that is still arriving.
pub struct BodyReader {
    parts: mpsc::Receiver<Bytes>,
    rest: Bytes,
}

impl Read for BodyReader {
    fn read(&mut self, into: &mut [u8]) -> io::Result<usize> {
        while self.rest.is_empty() {
            match self.parts.blocking_recv() {
                Some(part) => self.rest = part,
                None => return Ok(0),
            }
        }
        let length = self.rest.len().min(into.len());
        (&*self.rest.split_to(length)).read(into)
    }
}
