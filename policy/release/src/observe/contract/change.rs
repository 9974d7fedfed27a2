//! A difference in the contract, as a verdict names it.

use ombre_plan::json::Kind;

use super::properties::Symptom;
use super::suspects::Suspect;
use crate::finding::Count;
use crate::tick::Sides;

/// How the responses of the candidate differ at one endpoint.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ContractChange {
    /// Its name.
    pub endpoint: String,
    /// A clause such as "`total` is missing".
    pub description: String,
    /// The affected users.
    pub users: Sides<Count>,
}

impl ContractChange {
    /// `name` is that of its last key.
    pub(super) fn new(endpoint: &str, suspect: &Suspect, name: Option<&str>) -> Self {
        let field = name.map_or_else(|| "the body".to_owned(), |name| format!("`{name}`"));
        let subject = match suspect.is_content {
            true => format!("each item of {field}"),
            false => field.clone(),
        };
        let description = match suspect.symptom {
            // A hash tells a reader nothing, and their declaration needs none.
            _ if suspect.is_blank() && !suspect.may_be_named => {
                "several fields are null or empty".to_owned()
            }
            Symptom::Missing => format!("{field} is missing"),
            Symptom::Null => format!("{subject} is null or empty"),
            Symptom::EmptyContainer if name.is_none() && !suspect.is_content => {
                "the body is an empty list or object".to_owned()
            }
            Symptom::EmptyContainer => format!("{subject} is empty"),
            Symptom::Retyped { found, kind } => {
                format!("{subject} is {} instead of {}", noun(found), noun(kind))
            }
            Symptom::Failure => format!("{field} reports a failure"),
            Symptom::Invalid => format!("{field} is not valid JSON"),
            Symptom::NoJson => "the JSON body is missing".to_owned(),
            Symptom::Corrupt => "the body does not match its Content-Encoding".to_owned(),
            Symptom::UnknownEncoding => {
                "the body has a Content-Encoding that browsers do not decode".to_owned()
            }
            Symptom::Opened(status) => {
                format!("the access check is gone: the answer was {status}")
            }
            Symptom::NoStream => "the stream was refused".to_owned(),
        };
        Self {
            endpoint: endpoint.to_owned(),
            description,
            users: suspect.affected(),
        }
    }

    /// One key may be at several paths of a response.
    pub(super) fn is_like(&self, other: &Self) -> bool {
        self.endpoint == other.endpoint && self.description == other.description
    }
}

const fn noun(kind: Kind) -> &'static str {
    match kind {
        Kind::Object => "an object",
        Kind::List => "a list",
        Kind::String => "a string",
        Kind::Number => "a number",
        _ => "a boolean",
    }
}
