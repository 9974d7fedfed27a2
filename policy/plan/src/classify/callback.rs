//! Recognizes the `GET` with which an identity provider sends a browser back. It redeems a code, which works only once.

use crate::query;
use crate::request::RequestView;

/// One of these comes with the `code` of OAuth 2 and OpenID Connect.
const BESIDE_CODE: [&str; 4] = ["state", "iss", "session_state", "scope"];
/// The codes of OAuth 1, SAML's artifact binding and OpenID 2.
const CODES: [&str; 3] = ["oauth_verifier", "SAMLart", "openid.response_nonce"];

impl RequestView<'_> {
    #[inline(never)]
    pub(crate) fn is_sign_in_callback(&self) -> bool {
        let value = |name: &str| query::find(self.query, name.as_bytes(), Some);
        let has = |name: &&str| value(name).is_some();
        let is_named = || self.path.windows(8).any(|it| it == b"callback");
        !self.query.is_empty()
            && (has(&"code") && (BESIDE_CODE.iter().any(has) || is_named())
                || CODES.iter().any(has)
                || value("ticket").is_some_and(|it| it.starts_with(b"ST-")))
    }
}
