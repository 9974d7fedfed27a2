//! The rules that limit which headers the server of `ext_authz` or `ext_proc` may change.

use crate::document::Part;

const DISALLOWED: &str = "disallow_expression.regex";

pub(super) struct MutationRules<'v> {
    field: &'static str,
    configured: Option<Part<'v>>,
}

impl<'v> MutationRules<'v> {
    /// `None` for a kind of filter that has no such setting.
    pub(super) fn of(kind: &str, config: Option<&Part<'v>>) -> Option<Self> {
        let field = match kind {
            "ext_authz" => "decoder_header_mutation_rules",
            "ext_proc" => "mutation_rules",
            _ => return None,
        };
        let configured = config.and_then(|it| it.get(field));
        Some(Self { field, configured })
    }

    /// Whether they are known to forbid any change of a header.
    pub(super) fn forbid(&self, header: &str) -> bool {
        let Some(rules) = &self.configured else {
            return false;
        };
        let lists = |field| {
            rules
                .text(field)
                .map_or(Some(false), |regex| lists(regex, header))
        };
        lists(DISALLOWED) == Some(true)
            || rules.flag("disallow_all") == Some(true)
                && lists("allow_expression.regex") == Some(false)
    }

    /// The setting that forbids these headers too.
    pub(super) fn setting_for(&self, headers: &[&str]) -> String {
        let present = self.configured.as_ref().and_then(|it| it.text(DISALLOWED));
        let regex = [headers, present.as_slice()].concat().join("|");
        format!(
            "{}: {{ disallow_expression: {{ regex: {regex:?} }} }}",
            self.field
        )
    }
}

/// Whether a regex matches a header. `None` unless it begins with a plain list, such as `^(a|b)$`, that decides this.
fn lists(regex: &str, header: &str) -> Option<bool> {
    let list = regex.trim_start_matches('^').trim_end_matches('$');
    let inner = list.strip_prefix('(').and_then(|it| it.strip_suffix(')'));
    for name in inner
        .filter(|it| !it.contains(')'))
        .unwrap_or(list)
        .split('|')
    {
        if name == header {
            return Some(true);
        }
        if !name
            .bytes()
            .all(|byte| byte.is_ascii_alphanumeric() || b"-_:".contains(&byte))
        {
            return None;
        }
    }
    Some(false)
}
