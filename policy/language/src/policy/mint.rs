//! The cookie of minted units.

use ombre_plan::vocabulary::Secure;

use super::names::{check_name, is_name_byte};
use crate::raw::{MintFor, RawMint, RawSecure, SameSite};
use crate::report::Field;

pub(super) const COOKIE: &str = "ombre_uid";
const YEAR_SECONDS: u64 = 365 * 24 * 60 * 60;

/// A validated `mint` block.
#[derive(Clone, Debug)]
pub(crate) struct Mint {
    pub(crate) cookie: String,
    /// Its attributes but `Secure`, each after `; `.
    pub(crate) attributes: String,
    pub(crate) secure: Secure,
    pub(crate) only_for_pages: bool,
}

impl Mint {
    pub(crate) fn validate(at: &Field<'_>, raw: &RawMint) -> Self {
        let cookie = raw.cookie.as_deref().unwrap_or(COOKIE);
        check_name(&at.key("cookie"), cookie);
        let path = raw.path.as_deref().unwrap_or("/");
        let mut attributes = format!("; Max-Age={}; Path={path}", lifetime(at, raw));
        if let Some(domain) = &raw.domain {
            let name = domain.strip_prefix('.').unwrap_or(domain);
            if name.is_empty() || !name.bytes().all(is_name_byte) {
                let at = at.key("domain");
                at.error(format!(
                    "`{domain}` is not a domain: write it like `example.com`"
                ));
            }
            attributes += &format!("; Domain={name}");
        }
        let is_path = |byte: u8| byte.is_ascii_graphic() && byte != b';';
        if !path.starts_with('/') || !path.bytes().all(is_path) {
            let at = at.key("path");
            at.error(format!("`{path}` is not a path: write it like `/shop`"));
        }
        attributes += match raw.same_site {
            SameSite::Lax => "; HttpOnly; SameSite=Lax",
            SameSite::Strict => "; HttpOnly; SameSite=Strict",
            SameSite::None => "; HttpOnly; SameSite=None",
        };
        let secure = match raw.secure {
            RawSecure::Always => Secure::Always,
            RawSecure::Never => Secure::Never,
            RawSecure::Auto => Secure::Https,
        };
        let at_secure = at.key("secure");
        if raw.same_site == SameSite::None && secure == Secure::Never {
            at_secure.error("`never` has no effect with `same_site: none`: browsers ignore such a cookie; write `always`");
        }
        check_prefix(
            &at.key("cookie"),
            cookie,
            secure,
            path,
            raw.domain.is_some(),
        );
        Self {
            cookie: cookie.to_owned(),
            attributes,
            secure,
            only_for_pages: raw.given_to == Some(MintFor::Pages),
        }
    }
}

/// Browsers ignore cookies with these prefixes unless they have the attributes that the prefix promises (RFC 6265bis,
/// section 4.1.3).
fn check_prefix(at: &Field<'_>, cookie: &str, secure: Secure, path: &str, has_domain: bool) {
    let is_host = cookie.starts_with("__Host-");
    if (is_host || cookie.starts_with("__Secure-")) && secure != Secure::Always {
        at.error(format!(
            "browsers accept `{cookie}` only over https: add `secure: always`"
        ));
    }
    if is_host && (has_domain || path != "/") {
        at.error(format!(
            "browsers accept `{cookie}` only without `domain`, and with the path `/`"
        ));
    }
}

fn lifetime(at: &Field<'_>, raw: &RawMint) -> u64 {
    let Some(lifetime) = raw.lifetime else {
        return YEAR_SECONDS;
    };
    let seconds = lifetime.get() / 1000;
    if seconds == 0 {
        let at = at.key("lifetime");
        at.error(format!(
            "`{lifetime}` is too short: browsers count whole seconds"
        ));
    }
    seconds
}
