//! A principal: a person, a program or an Envoy that has proven who it is.

use std::fmt;

use serde::{Deserialize, Serialize};

use super::permission::{Permission, Role};

/// Who asks. Its name is the actor in the history and in the audit log.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Principal {
    /// Its name in the access file, or that of the way by which it came, such as `admin-token`.
    pub name: String,
    /// What it may do.
    pub role: Role,
    /// For which services.
    pub services: ServicePatterns,
}

/// Names of services, in which `*` stands for any text.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ServicePatterns(Vec<String>);

impl Principal {
    /// A principal that has its role for all services.
    pub fn of_all_services(name: impl Into<String>, role: Role) -> Self {
        Self {
            name: name.into(),
            role,
            services: ServicePatterns::all(),
        }
    }

    /// Whether its role has the permission.
    pub fn may(&self, permission: Permission) -> bool {
        self.role.may(permission)
    }

    /// The actor in the history: `alice`, or `alice for bob` when the request names a person beside the principal.
    pub fn actor(&self, person: Option<&str>) -> String {
        match person {
            Some(person) if person != self.name => format!("{} for {person}", self.name),
            _ => self.name.clone(),
        }
    }
}

impl ServicePatterns {
    /// These patterns.
    pub fn new(patterns: Vec<String>) -> Self {
        Self(patterns)
    }

    /// All services, also those that a later policy adds.
    pub fn all() -> Self {
        Self(vec!["*".to_owned()])
    }

    /// Whether every possible name matches.
    pub fn are_all(&self) -> bool {
        self.0.iter().any(|pattern| pattern == "*")
    }

    /// Whether the service's name matches one of the patterns.
    pub fn contain(&self, service: &str) -> bool {
        self.0.iter().any(|pattern| matches(pattern, service))
    }
}

impl fmt::Display for ServicePatterns {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "`{}`", self.0.join("`, `"))
    }
}

fn matches(pattern: &str, text: &str) -> bool {
    let mut parts = pattern.split('*');
    let first = parts.next().unwrap_or_default();
    let Some(rest) = text.strip_prefix(first) else {
        return false;
    };
    let Some(last) = parts.next_back() else {
        return rest.is_empty();
    };
    let Some(rest) = rest.strip_suffix(last) else {
        return false;
    };
    let left = parts.try_fold(rest, |rest, part| Some(rest.split_once(part)?.1));
    left.is_some()
}

/// Whether the text is one or more ASCII letters, digits and `signs`, as names in the access file are.
pub(super) fn is_word(text: &str, signs: &[u8]) -> bool {
    let is_plain = |byte: u8| byte.is_ascii_alphanumeric() || signs.contains(&byte);
    !text.is_empty() && text.bytes().all(is_plain)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn star_stands_for_any_text() {
        for (pattern, service, expected) in [
            ("shop", "shop", true),
            ("shop", "shops", false),
            ("shop", "", false),
            ("*", "shop", true),
            ("shop-*", "shop-cart", true),
            ("shop-*", "shop-", true),
            ("shop-*", "shop", false),
            ("shop-*", "my-shop-cart", false),
            ("*-cart", "shop-cart", true),
            ("*-cart", "shop-cart-2", false),
            ("a*a", "a", false),
            ("a*a", "aa", true),
            ("a*b*c", "a-b-c", true),
            ("a*b*c", "a-c", false),
            ("a*b*c", "ab", false),
            ("a**c", "abc", true),
        ] {
            assert_eq!(matches(pattern, service), expected, "{pattern} {service}");
        }
    }

    #[test]
    fn person_is_added_to_the_principal() {
        let alice = Principal::of_all_services("alice", Role::Operator);
        for (person, expected) in [
            (None, "alice"),
            (Some("alice"), "alice"),
            (Some("bob"), "alice for bob"),
        ] {
            assert_eq!(alice.actor(person), expected);
        }
    }
}
