//! The tokens of the verification channel, and those of traces. A policy keeps only their hashes.

use ombre_plan::plan::VerificationPlan;
use ombre_plan::token::{DEBUG_HEADER, STAGE_HEADER, TokenHash, TokenPlan};

use super::names::lenient_header_name;
use crate::raw::{RawToken, RawVerification, Secret};
use crate::report::Field;
use crate::text;

const MIN_LENGTH: usize = 8;
/// What a hash begins with in a policy.
const HASHED: &str = "sha256:";

/// Validates the field `verification`. `file` is the content of its `token_file`, if that could be read.
pub(crate) fn verification(
    at: &Field<'_>,
    raw: &RawVerification,
    file: Option<&str>,
) -> VerificationPlan {
    match raw {
        RawVerification::Off => VerificationPlan::Off,
        RawVerification::Open => VerificationPlan::Open,
        RawVerification::Token(raw) => {
            VerificationPlan::Token(validate(at, raw, file, STAGE_HEADER))
        }
    }
}

/// Validates the field `debug`. `file` is the content of its `token_file`, if that could be read.
pub(crate) fn debug(at: &Field<'_>, raw: &RawToken, file: Option<&str>) -> TokenPlan {
    validate(at, raw, file, DEBUG_HEADER)
}

/// Whether the file with this token shows it.
pub(crate) fn is_inline(raw: &RawToken) -> bool {
    let mut inline = raw.token.iter().chain(&raw.old_token);
    inline.any(|Secret(token)| !is_hash(token))
}

/// Whether a token is written as its hash.
pub(crate) fn is_hash(token: &str) -> bool {
    parse_hash(token).is_some()
}

/// The content of a `token_file` with hashes instead of tokens, and without comments. What is not a valid token stays as it is.
pub(crate) fn hashed(file: &str) -> String {
    let lines = text::tokens(file).map(|token| {
        match token.len() < MIN_LENGTH || token.starts_with(HASHED) {
            true => token.to_owned(),
            false => format!("{HASHED}{}", TokenHash::of(token.as_bytes())),
        }
    });
    lines.collect::<Vec<_>>().join("\n")
}

fn validate(at: &Field<'_>, raw: &RawToken, file: Option<&str>, default_header: &str) -> TokenPlan {
    if raw.token.is_some() == raw.token_file.is_some() {
        at.error("give either `token` or `token_file`");
    } else if raw.token_file.is_some() && raw.old_token.is_some() {
        let at = at.key("old_token");
        at.error("belongs to `token`: write the old token on the second line of the `token_file`");
    }
    let inline = raw.token.iter().chain(&raw.old_token);
    let mut tokens: Vec<&str> = inline.map(|Secret(token)| token.as_str()).collect();
    if let Some(file) = file {
        let at = at.key("token_file");
        tokens.extend(text::tokens(file));
        if tokens.len() > 2 {
            at.error("has more than two lines: write the token on the first, and the old one on the second");
        } else if tokens.is_empty() {
            at.error(
                "has no token: write it on a line that does not begin with `#`, which is a comment",
            );
        } else if tokens.iter().any(|token| text::is_decorated(token)) {
            at.note("has quotes or a comment on the line of a token, and they count as part of it: write the token alone on its line");
        }
    }
    let hashes = tokens.iter().map(|token| hash(at, token));
    let hashes: Vec<TokenHash> = hashes.collect();
    let header = raw.header.as_deref().unwrap_or(default_header);
    TokenPlan::new(lenient_header_name(&at.key("header"), header), &hashes)
}

fn hash(at: &Field<'_>, token: &str) -> TokenHash {
    if token.len() < MIN_LENGTH {
        at.error(format!(
            "the token is too short: use at least {MIN_LENGTH} bytes"
        ));
    } else if token.starts_with(HASHED) && parse_hash(token).is_none() {
        at.error(format!(
            "the hash is not SHA-256 in hex: write `{HASHED}` and 64 digits, as `sha256sum` prints them"
        ));
    }
    parse_hash(token).unwrap_or_else(|| TokenHash::of(token.as_bytes()))
}

fn parse_hash(token: &str) -> Option<TokenHash> {
    TokenHash::parse(token.strip_prefix(HASHED)?)
}
