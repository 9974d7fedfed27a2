//! Signs the requests to webhooks and gates.

use std::fs;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use anyhow::{Context, ensure};
use hmac::{Hmac, KeyInit, Mac};
use ombre_language::text;
use parking_lot::Mutex;
use reqwest::{Client, RequestBuilder, Url};
use sha2::Sha256;
use tracing::warn;

use crate::clock::wall;
use crate::logging::LogLimit;

/// A shorter secret can be guessed.
const SHORTEST_SECRET: usize = 16;
/// The time of sending in Unix milliseconds. A receiver should refuse old ones.
pub const TIMESTAMP: &str = "x-ombre-timestamp";
/// `sha256=` and, in hex, the HMAC of timestamp, full stop and body.
pub const SIGNATURE: &str = "x-ombre-signature";

static UNREADABLE: LogLimit = LogLimit::new();

/// The secret in a file, which is read for every request so that it can be rotated.
#[derive(Clone)]
pub struct Secret {
    path: PathBuf,
    /// It stays in use while the file is missing or half-written.
    last: Arc<Mutex<String>>,
}

impl Secret {
    pub fn open(path: &Path) -> anyhow::Result<Self> {
        Ok(Self {
            path: path.to_owned(),
            last: Arc::new(Mutex::new(read(path)?)),
        })
    }

    fn current(&self) -> String {
        match read(&self.path) {
            Ok(secret) => *self.last.lock() = secret,
            Err(error) if UNREADABLE.pass("secret") => {
                warn!(
                    error = format!("{error:#}"),
                    "the previous webhook secret stays in use"
                );
            }
            Err(_) => {}
        }
        self.last.lock().clone()
    }
}

impl std::fmt::Debug for Secret {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_tuple("Secret").field(&self.path).finish()
    }
}

fn read(path: &Path) -> anyhow::Result<String> {
    let place = path.display();
    let secret = fs::read(path).and_then(|bytes| Ok(text::password(&bytes)?));
    let secret = secret.with_context(|| format!("`{place}` cannot be read"))?;
    let secret = text::trim(&secret);
    let length = secret.len();
    ensure!(
        length >= SHORTEST_SECRET,
        "`{place}` has {length} bytes, a secret needs {SHORTEST_SECRET}"
    );
    Ok(secret.to_owned())
}

/// A POST request with this JSON, signed if there is a secret.
pub fn signed(client: &Client, url: Url, secret: Option<&Secret>, body: &str) -> RequestBuilder {
    let timestamp = wall().unix_millis().to_string();
    let request = client.post(url).header("content-type", "application/json");
    let request = match secret.map(Secret::current) {
        Some(secret) => request.header(SIGNATURE, signature(secret.as_bytes(), &timestamp, body)),
        None => request,
    };
    request.header(TIMESTAMP, timestamp).body(body.to_owned())
}

pub fn signature(secret: &[u8], timestamp: &str, body: &str) -> String {
    let mut signature = "sha256=".to_owned();
    // HMAC accepts keys of any length.
    if let Ok(mut mac) = Hmac::<Sha256>::new_from_slice(secret) {
        mac.update(timestamp.as_bytes());
        mac.update(b".");
        mac.update(body.as_bytes());
        signature += &hex::encode(mac.finalize().into_bytes());
    }
    signature
}
