//! Asks the gates of the policy. Each question is a task of its own, so that an address which hangs delays nothing. The
//! request is that of Flagger's webhooks, with more fields, and is signed like other webhooks.

use std::collections::BTreeMap;
use std::error::Error as _;
use std::iter::successors;
use std::path::Path;
use std::time::Duration;

use ombre_plan::share::Share;
use ombre_release::fleet::{Attempt, Member};
use ombre_release::machine::{
    Command, CommandRequest, DecisionId, Event, Expected, GateAnswer, GateRule, OnError, PhaseName,
};
use ombre_runtime::http_clients::Clients;
use ombre_runtime::http_clients::body::{BodyError, excerpt};
use ombre_runtime::signing::{Secret, signed};
use ombre_trust::cause;
use reqwest::redirect::Policy;
use reqwest::{Client, Url};
use serde::Serialize;
use serde_json::json;
use tokio::sync::mpsc;
use tokio::task::JoinHandle;
use tokio::time::Instant;
use tracing::info;

use super::{Engine, Message};

/// The time between two questions to one gate. Short in tests, which would otherwise wait.
const EVERY: Duration = Duration::from_millis(if cfg!(test) { 50 } else { 10_000 });

/// Sends questions.
#[derive(Clone, Debug)]
pub struct GateClient {
    client: Client,
    secret: Option<Secret>,
}

/// The gates that were asked lately, by service and name.
pub(super) struct Gates {
    client: GateClient,
    asked: BTreeMap<(String, String), (Instant, JoinHandle<()>)>,
}

/// A question to a gate.
struct Question {
    service: String,
    rule: GateRule,
    decision_id: DecisionId,
    body: String,
}

/// What a gate said to a question.
pub struct GateAnswered {
    question: Question,
    is_open: bool,
    reason: String,
}

/// The request. Flagger's webhooks have the first five fields.
#[derive(Serialize)]
struct Body<'a> {
    name: &'a str,
    namespace: &'a str,
    phase: &'static str,
    checksum: &'a str,
    metadata: &'a BTreeMap<String, String>,
    gate: &'a str,
    #[serde(flatten)]
    attempt: &'a Attempt,
    share: Share,
    next_share: Option<Share>,
}

impl GateClient {
    /// Signs questions with the secret in this file.
    ///
    /// # Errors
    /// When the secret cannot be read or is too short, or the HTTP client cannot be built.
    pub fn new(clients: &Clients, secret: Option<&Path>) -> anyhow::Result<Self> {
        Ok(Self {
            // A redirect is an answer that keeps the gate closed, and not an error that `on_error` could let pass.
            client: clients.builder().redirect(Policy::none()).build()?,
            secret: secret.map(Secret::open).transpose()?,
        })
    }

    /// Whether the gate is open, and why.
    async fn ask(&self, question: &Question) -> (bool, String) {
        let call = &question.rule.call;
        let Ok(url) = call.url.parse::<Url>() else {
            return (false, "the address cannot be used".to_owned());
        };
        let request = signed(&self.client, url, self.secret.as_ref(), &question.body);
        let limit = Duration::from_millis(call.timeout.get());
        match request.timeout(limit).send().await {
            // The status decides, whatever becomes of the body.
            Ok(response) => {
                let status = response.status();
                let is_listed =
                    call.opens_on.is_empty() || call.opens_on.contains(&status.as_u16());
                let reason = match excerpt(response).await.as_str() {
                    "" => format!("it returned {}", status.as_u16()),
                    text => format!("it returned {}: {text}", status.as_u16()),
                };
                (status.is_success() && is_listed, reason)
            }
            Err(error) if is_malformed(&error) => (
                false,
                format!("its response is not valid HTTP: {}", cause(&error)),
            ),
            Err(error) => {
                let error = BodyError::from(error);
                match call.on_error == OnError::Pass && !question.rule.fails_back {
                    true => (true, format!("{error}, which the policy ignores")),
                    false => (false, error.to_string()),
                }
            }
        }
    }
}

/// Whether an answer came and cannot be parsed. It may be a refusal.
fn is_malformed(error: &reqwest::Error) -> bool {
    let mut causes = successors(error.source(), |&it| it.source());
    causes.any(|it| it.downcast_ref().is_some_and(hyper::Error::is_parse))
}

impl Gates {
    pub(super) fn new(client: GateClient) -> Self {
        Self {
            client,
            asked: BTreeMap::new(),
        }
    }

    /// Waits for the open questions, and lets the next tick ask again. No virtual time passes meanwhile.
    #[cfg(any(test, feature = "testing"))]
    pub(super) async fn await_answers(&mut self) {
        for (_, task) in std::mem::take(&mut self.asked).into_values() {
            drop(task.await);
        }
    }

    /// Asks each gate that was not asked a moment ago, and whose last answer is there.
    fn ask(&mut self, questions: Vec<Question>, outbox: &mpsc::Sender<Message>) {
        self.asked
            .retain(|_, (at, task)| !task.is_finished() || at.elapsed() < EVERY);
        for question in questions {
            let key = (question.service.clone(), question.rule.name.clone());
            if self.asked.contains_key(&key) {
                continue;
            }
            let (client, outbox) = (self.client.clone(), outbox.clone());
            let task = tokio::spawn(async move {
                let (is_open, reason) = client.ask(&question).await;
                let answered = GateAnswered {
                    question,
                    is_open,
                    reason,
                };
                // The loop may have ended.
                let _ = outbox.send(Message::Gate(answered)).await;
            });
            self.asked.insert(key, (Instant::now(), task));
        }
    }
}

impl Engine {
    /// Asks the gates that releases wait for, or that may fail them back.
    pub(super) fn ask_gates(&mut self) {
        let (now, outside) = (self.now(), self.outside(self.blackout().as_ref()));
        let questions = self.fleet.members().flat_map(|(service, member)| {
            let gates = member.gates_to_ask(outside, now);
            gates.map(move |rule| Question::new(service, member, rule))
        });
        let questions = questions.collect();
        self.gates.ask(questions, &self.outbox);
    }

    /// Takes over an answer. A gate that fails back does it as a person would.
    pub(super) async fn gate_answered(&mut self, answered: GateAnswered) {
        let GateAnswered {
            question,
            is_open,
            reason,
        } = answered;
        let (service, decision_id) = (question.service, question.decision_id);
        let (name, fails_back) = (question.rule.name, question.rule.fails_back);
        let event = match fails_back {
            true if !is_open => return,
            true => {
                info!(%service, gate = %name, %reason, "a gate triggered a rollback");
                Event::Command(CommandRequest {
                    command: Command::Rollback { force: false },
                    actor: format!("gate {name}"),
                    reason,
                    expected: Expected::default(),
                    gate: None,
                    key: None,
                })
            }
            false => Event::Gate {
                name,
                decision_id,
                answer: GateAnswer {
                    is_open,
                    reason,
                    actor: None,
                    at: self.now(),
                },
            },
        };
        let now = self.now();
        let is_old = self.fleet.member(&service).is_none_or(|member| {
            // A person may have switched fail-backs off since it was asked.
            member.release.decision_id != decision_id
                || fails_back && !member.release.fails_back_by_itself(now)
        });
        if !is_old {
            self.step(&service, event).await;
        }
    }
}

impl Question {
    fn new(service: &str, member: &Member, rule: &GateRule) -> Self {
        let (release, attempt) = (&member.release, &member.attempt);
        let share = release.phase.share();
        let body = Body {
            name: service,
            namespace: &rule.call.namespace,
            phase: match release.phase.name() {
                PhaseName::FailedBack => "Failed",
                _ if release.waits => "Waiting",
                _ => "Progressing",
            },
            checksum: attempt.build_id.as_ref().unwrap_or(&attempt.candidate),
            metadata: &rule.call.metadata,
            gate: &rule.name,
            attempt,
            share,
            next_share: match release.waits {
                true => Some(member.spec.rules.weight),
                false => member.spec.rules.step_after(share, release.target),
            },
        };
        Self {
            service: service.to_owned(),
            rule: rule.clone(),
            decision_id: release.decision_id,
            body: json!(body).to_string(),
        }
    }
}
