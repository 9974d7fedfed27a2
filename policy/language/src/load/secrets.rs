//! Finds the secrets of a file, so that no message quotes one, wherever a mistake has put it.

use super::extensions::is_extension;
use super::yaml_node::{YamlNode, YamlValue};
use crate::policy::token;
use crate::raw::{RawPolicy, RawVerification};
use crate::text;

/// Everything below these fields may be a secret, also a key: `{ token sesame }` is one whose colon is missing.
pub(super) const FIELDS: [&str; 7] = [
    "verification",
    "debug",
    "token",
    "old_token",
    "tokens",
    "apply_url",
    "url",
];
/// What else is below them.
const KNOWN: [&str; 10] = [
    "true",
    "false",
    "header",
    "token",
    "old_token",
    "tokens",
    "token_file",
    "off",
    "open",
    "apply_url",
];
/// Shorter texts are no tokens. Hiding them would damage messages.
const SHORTEST: usize = 4;
const MASK: &str = "***";

/// The secrets of a file. Longer ones come first, so that one which begins like another is hidden whole.
pub(super) struct Secrets(Vec<String>);

impl Secrets {
    /// The secrets in a YAML document.
    pub(super) fn find(root: &YamlNode<'_>) -> Self {
        let mut found = Vec::new();
        // A file that is only a text may be the file of a token, named in the wrong place.
        let is_secret = root.text().is_some();
        collect(root, is_secret, &mut found);
        Self::new(found)
    }

    /// The secrets in the file of a token.
    pub(super) fn of_token_file(text: &str) -> Self {
        Self::new(text::tokens(text).map(str::to_owned).collect())
    }

    fn new(mut found: Vec<String>) -> Self {
        found.retain(|text| text.len() >= SHORTEST && !KNOWN.contains(&text.as_str()));
        found.sort_by_key(|text| std::cmp::Reverse(text.len()));
        Self(found)
    }

    /// The message without the secrets.
    pub(super) fn hide(&self, message: &str) -> String {
        let secrets = self.0.iter();
        secrets.fold(message.to_owned(), |message, secret| {
            message.replace(secret, MASK)
        })
    }
}

/// A path in a file that cannot be read as a whole, without the keys below a field that may have a secret.
pub(super) fn shown_path(path: &str) -> &str {
    let keys = path.split_inclusive(['.', '[']);
    let mut end: usize = 0;
    for key in keys {
        end = end.saturating_add(key.len());
        let key = key.trim_end_matches(['.', '[']);
        if FIELDS.contains(&key) {
            break;
        }
    }
    let shown = path.get(..end).unwrap_or_default();
    shown.trim_end_matches(['.', '['])
}

fn collect(node: &YamlNode<'_>, is_secret: bool, found: &mut Vec<String>) {
    match &node.value {
        YamlValue::Leaf(text, _) if is_secret => found.push(text.to_string()),
        YamlValue::Leaf(..) => {}
        YamlValue::List(items) => {
            for item in items.iter() {
                collect(item, is_secret, found);
            }
        }
        YamlValue::Map(entries) => {
            for (key, value) in entries.iter() {
                if is_secret {
                    found.push(key.to_string());
                }
                let is_header = is_secret && key == "header" && is_header_name(value);
                let is_secret = is_secret || FIELDS.contains(&key.as_ref());
                collect(value, is_secret && !is_header, found);
            }
        }
    }
}

/// Whether a value may be shown as the name of a header.
fn is_header_name(node: &YamlNode<'_>) -> bool {
    let Some(name) = node.text() else {
        return false;
    };
    name.starts_with("x-")
        && name
            .bytes()
            .all(|byte| byte.is_ascii_alphanumeric() || byte == b'-')
}

/// Whether a policy shows a secret: a token, or a password in a URL.
pub(super) fn has_inline(policy: &RawPolicy) -> bool {
    let services = policy.services.iter().flatten();
    let verifications = services.clone().map(|service| &service.verification);
    let tokens = verifications.filter_map(|verification| match verification {
        RawVerification::Token(token) => Some(token),
        RawVerification::Off | RawVerification::Open => None,
    });
    let degrade = services.filter_map(|service| service.degrade.as_ref());
    let logs = degrade.filter_map(|degrade| degrade.sync_log.as_ref());
    let mut urls = logs.flat_map(|log| log.urls().map(|(_, url)| url));
    tokens.chain(&policy.debug).any(token::is_inline) || urls.any(|url| url.contains(['@', '?']))
}

/// Whether the `x-` keys of a document hold what looks like a secret, even if no alias uses it.
pub(super) fn in_extensions(root: &YamlNode<'_>) -> bool {
    match &root.value {
        YamlValue::Map(entries) => entries
            .iter()
            .any(|(key, node)| is_extension(key) && looks_secret(key, node)),
        _ => false,
    }
}

fn looks_secret(key: &str, node: &YamlNode<'_>) -> bool {
    match &node.value {
        YamlValue::Map(entries) => entries.iter().any(|(key, node)| looks_secret(key, node)),
        YamlValue::List(items) => items.iter().any(|item| looks_secret(key, item)),
        YamlValue::Leaf(text, _) => {
            let is_token = key.contains("token") && !key.ends_with("file");
            is_token && !token::is_hash(text) || text.contains("://") && text.contains(['@', '?'])
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn path_ends_at_a_field_with_secrets() {
        for (path, expected) in [
            ("services[0].routes[1].path", "services[0].routes[1].path"),
            (
                "services[0].verification.sesame",
                "services[0].verification",
            ),
            ("principals[0].tokens[1].sesame", "principals[0].tokens"),
            ("debug", "debug"),
            ("", ""),
        ] {
            assert_eq!(shown_path(path), expected);
        }
    }
}
