//! What the store keeps and the API returns unchanged.

use ombre_plan::outcomes::Exemplar;
use ombre_release::duration::Moment;
use ombre_release::evidence::EndpointTable;
use serde::{Deserialize, Serialize};
use serde_json::Value;
use strum::{EnumString, IntoStaticStr, VariantArray};
use utoipa::ToSchema;

use crate::history::HistoryEvent;
use crate::schemas;

/// An entry of the history.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
pub struct HistoryEntry {
    /// Its number, rising; 0 for one that could not be stored yet.
    pub id: u64,
    /// When it happened.
    #[schema(value_type = u64)]
    pub at: Moment,
    /// The service.
    pub service: String,
    /// The kind of event.
    pub kind: String,
    /// The person who did it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub actor: Option<String>,
    /// The reason for the command.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub reason: Option<String>,
    /// All details.
    #[schema(value_type = Object)]
    pub detail: Value,
}

/// Something that was done or refused.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct AuditEntry {
    /// The principal. Absent when the request had no valid proof.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub principal: Option<String>,
    /// What was asked: a command, or the method and route of a refused request, never its path.
    pub action: String,
    /// The service, when it is about one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub service: Option<String>,
    /// Everything else, such as `reason` and the client's `address` without its port.
    #[schema(value_type = Object)]
    pub detail: Value,
    /// What became of it.
    pub outcome: AuditOutcome,
}

/// What became of a request.
#[derive(
    Clone,
    Copy,
    Debug,
    PartialEq,
    Eq,
    Serialize,
    Deserialize,
    ToSchema,
    EnumString,
    IntoStaticStr,
    VariantArray,
)]
#[serde(rename_all = "snake_case")]
#[strum(serialize_all = "snake_case")]
pub enum AuditOutcome {
    /// It was carried out.
    Done,
    /// It was not allowed, or not possible.
    Refused,
    /// It failed, such as by a full disk.
    Failed,
}

/// An entry as it is stored.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct AuditRecord {
    /// Its number, rising.
    pub id: u64,
    /// When it was recorded, in Unix milliseconds.
    #[schema(value_type = u64)]
    pub at: Moment,
    /// How often it happened: equal refusals are counted together.
    pub times: u64,
    /// What happened.
    #[serde(flatten)]
    pub entry: AuditEntry,
}

/// When an override with this value ends by itself.
pub fn override_end(value: &Value) -> Option<Moment> {
    let until = value.get("until").and_then(Value::as_u64);
    until.map(Moment::from_unix_millis)
}

/// One override, with who set it and why.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct OverrideEntry {
    /// The service; `*` for all.
    pub service: String,
    /// What is overridden: `degraded`, `frozen` or `disabled_routes`; `blackout` for all services.
    pub field: String,
    /// The version or route.
    pub name: String,
    /// As it was set.
    #[schema(schema_with = schemas::any)]
    pub value: Value,
    /// The person who set it.
    pub actor: String,
    /// Why.
    pub reason: String,
    /// Unix milliseconds.
    #[schema(value_type = u64)]
    pub since: Moment,
}

/// How far a service's log is applied.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Backlog {
    /// The newest sequence number.
    pub top: u64,
    /// The last applied sequence number.
    pub applied: u64,
    /// The number of changes that wait.
    pub waiting: u64,
    /// When the oldest waiting change arrived.
    #[schema(value_type = Option<u64>)]
    pub oldest: Option<Moment>,
}

#[derive(Deserialize)]
struct ChangeView {
    users: UsersView,
}

#[derive(Deserialize)]
struct UsersView {
    other_version: f64,
}

impl HistoryEntry {
    /// What happened. `None` for a kind of a later release.
    pub fn event(&self) -> Option<HistoryEvent> {
        HistoryEvent::read(&self.kind, &self.detail)
    }

    /// Its sentence. An entry without one has only its kind.
    pub fn sentence(&self) -> &str {
        let text = self.detail.get("text").and_then(Value::as_str);
        text.unwrap_or(&self.kind)
    }

    /// For a step of a fail-back, a few of the failed requests that led to it. Clients chose their text.
    pub fn exemplars(&self) -> Vec<Exemplar> {
        match self.event() {
            Some(HistoryEvent::Transition { exemplars, .. }) => {
                exemplars.read().unwrap_or_default()
            }
            _ => Vec::new(),
        }
    }

    /// For a promotion or a step of a fail-back, the rows that explain it.
    pub fn endpoints(&self) -> Option<EndpointTable> {
        EndpointTable::deserialize(self.detail.get("endpoints")?).ok()
    }

    /// The rule of the verdict that led to it, with its meaning.
    pub fn rule(&self) -> Option<&str> {
        self.detail.get("rule")?.as_str()
    }

    /// Its exemplars for chat and pipeline logs, whose readers need no role.
    pub fn samples(&self) -> Vec<Exemplar> {
        let exemplars = self.exemplars();
        match self.endpoints() {
            Some(table) if !exemplars.is_empty() => table.samples,
            _ => exemplars.iter().map(Exemplar::redacted).collect(),
        }
    }

    /// For an edit of the policy, the percentage of users that it moved to another version.
    pub fn moved_users(&self) -> Option<f64> {
        let HistoryEvent::Policy { change, .. } = self.event()? else {
            return None;
        };
        Some(change.view::<ChangeView>()?.users.other_version)
    }
}
