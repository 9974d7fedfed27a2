//! The secret of a session has two halves: a cookie, which no script can read, and a key, which the page keeps and sends as
//! a header. Browsers send a cookie to every port of its host, and with requests of other pages there. The key stays in
//! the console's origin, so the cookie alone is worth nothing.
//!
//! The page therefore reads event streams with `fetch`. A session stores an identity, not a role, so that edits of the
//! access file apply to it. The browser holds the state of an OIDC flow, so that any controller can finish a sign-in.

use axum::http::{HeaderMap, HeaderName, header};
use ombre_access::token::{Token, TokenHash};
use ombre_release::duration::Millis;

/// The header with the key.
const KEY: HeaderName = HeaderName::from_static("ombre-session-key");

/// Both halves.
pub(in crate::api) struct SessionSecret {
    cookie: String,
    pub(in crate::api) key: String,
}

impl SessionSecret {
    pub(in crate::api) fn create() -> Result<Self, getrandom::Error> {
        let half = || Token::create().map(|token| token.secret().to_owned());
        Ok(Self {
            cookie: half()?,
            key: half()?,
        })
    }

    /// The secret of a request that has both halves.
    pub(in crate::api) fn of(headers: &HeaderMap) -> Option<Self> {
        let key = headers.get(KEY)?.to_str().ok()?;
        let prefix = format!("{}=", cookie_name(key));
        // As bytes: cookies of other programs on this host need not be ASCII.
        let lines = headers.get_all(header::COOKIE).iter();
        let mut cookies = lines.flat_map(|line| line.as_bytes().split(|byte| *byte == b';'));
        let cookie = cookies.find_map(|it| it.trim_ascii().strip_prefix(prefix.as_bytes()))?;
        Some(Self {
            cookie: str::from_utf8(cookie).ok()?.to_owned(),
            key: key.to_owned(),
        })
    }

    /// What the store has of it.
    pub(in crate::api) fn hash(&self) -> TokenHash {
        TokenHash::of(format!("{};{}", self.cookie, self.key).as_bytes())
    }

    /// `Set-Cookie` for the answer to this request. Without `Path` the browser takes the folder of the address that it
    /// asked, with the prefix of a proxy. `Origin` says whether it uses TLS, also when a proxy ends that.
    pub(in crate::api) fn set_cookie(
        &self,
        request: &HeaderMap,
        lifetime: Millis,
    ) -> [(HeaderName, String); 1] {
        let origin = request.get(header::ORIGIN);
        let is_plain = origin.is_some_and(|it| it.as_bytes().starts_with(b"http://"));
        let secure = if is_plain { "" } else { "; Secure" };
        let (name, seconds) = (cookie_name(&self.key), lifetime.get().div_ceil(1000));
        let cookie = format!(
            "{name}={}; Max-Age={seconds}; HttpOnly; SameSite=Strict{secure}",
            self.cookie
        );
        [(header::SET_COOKIE, cookie)]
    }
}

/// Each session has its own name, so that consoles on two ports of one host do not replace each other's cookie.
fn cookie_name(key: &str) -> String {
    format!(
        "ombre-session-{:08x}",
        xxhash_rust::xxh64::xxh64(key.as_bytes(), 0) >> 32
    )
}
