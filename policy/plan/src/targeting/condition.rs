//! The conditions of audiences. Every test takes time linear in the value.

use serde::{Deserialize, Serialize};

use super::address::{AddressSet, client_address};
use super::app_version::AppVersion;
use super::value_set::ValueSet;
use crate::pattern::Pattern;

/// The position of a condition among those of its service.
pub type ConditionId = u16;

/// A condition on a request.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Condition {
    /// A value of the request passes a test.
    Check(Check),
    /// All of these hold.
    All(Vec<ConditionId>),
    /// At least one of these holds.
    Any(Vec<ConditionId>),
    /// This one does not hold.
    Not(ConditionId),
}

/// One test of one input. It holds if any value of the input passes.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Check {
    /// Where the values come from.
    pub input: Input,
    /// Whether they are tested in ASCII lower case.
    pub ignores_case: bool,
    /// What they must pass.
    pub test: Test,
    /// The clause in explanations, such as ``header x-ring is `beta` ``.
    pub text: String,
}

/// Where a request has values.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Input {
    /// The headers of this name, in lower case.
    Header(String),
    /// The cookies of this name.
    Cookie(String),
    /// The query parameters of this name, decoded.
    Query(String),
    /// The host in lower case, without a port.
    Host,
    /// The service's unit, unless it is minted for this request.
    Unit,
    /// The address that Envoy trusts.
    Address,
    /// A verified claim, by its path in the metadata of `jwt_authn`.
    Claim(String),
}

/// A test of a value.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Test {
    /// Every value passes.
    Present,
    /// It is this text.
    Equal(String),
    /// It begins with this text.
    Prefix(String),
    /// It ends with this text.
    Suffix(String),
    /// It is a list with this separator and this member.
    Member(u8, String),
    /// It is this version or a later one.
    AtLeast(AppVersion),
    /// It is an earlier version.
    Below(AppVersion),
    /// The service's matcher with this number accepts it.
    Matches(u16),
}

/// A test that is too large to repeat.
#[derive(Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Matcher {
    /// One of these texts.
    Values(ValueSet),
    /// An address in one of these ranges.
    Addresses(AddressSet),
    /// A text that this regex matches as a whole.
    Pattern(Box<Pattern>),
}

impl Test {
    /// Whether a value passes. `matchers` are those of the service.
    pub fn passes(&self, value: &[u8], matchers: &[impl AsRef<Matcher>]) -> bool {
        match self {
            Self::Present => true,
            Self::Equal(text) => value == text.as_bytes(),
            Self::Prefix(text) => value.starts_with(text.as_bytes()),
            Self::Suffix(text) => value.ends_with(text.as_bytes()),
            Self::Member(separator, member) => {
                let mut members = value.split(|byte| byte == separator);
                members.any(|found| found.trim_ascii() == member.as_bytes())
            }
            Self::AtLeast(bound) => AppVersion::of_client(value).is_some_and(|it| it >= *bound),
            Self::Below(bound) => AppVersion::of_client(value).is_some_and(|it| it < *bound),
            Self::Matches(number) => {
                let matcher = matchers.get(usize::from(*number));
                matcher.is_some_and(|matcher| matcher.as_ref().accepts(value))
            }
        }
    }
}

impl Matcher {
    fn accepts(&self, value: &[u8]) -> bool {
        match self {
            Self::Values(values) => values.contains(value),
            Self::Addresses(ranges) => client_address(value).is_some_and(|it| ranges.contains(it)),
            Self::Pattern(pattern) => pattern.matches(value),
        }
    }
}
