//! Messages for Slack's incoming webhooks: one for each thing that people want to know, with what happened, why, and what to
//! do. Sentences quote reasons and gates' answers, so they are sent as plain text, in which Slack parses nothing.

mod summary;

use std::sync::Arc;
use std::time::Duration;

use ombre_access::ServicePatterns;
use ombre_api::history::{AlertEvent, HistoryEvent, VERSION_RECOVERED};
use ombre_api::records::HistoryEntry;
use ombre_api::releases::ReleaseResult;
use ombre_engine::release_log::{self, Dismissal};
use ombre_release::machine::PhaseName;
use ombre_runtime::event_bus::BusEvent;
use ombre_runtime::store::access::StoreAccess;
use ombre_runtime::terminal::exemplar;
use reqwest::Url;
use serde::Deserialize;
use serde_json::{Value, json};

use super::rejection::Rejection;
use super::sink::Sink;

/// Slack accepts one message a second.
pub(super) const PACE: Duration = Duration::from_secs(1);
/// Slack refuses longer texts in a section.
const LONGEST: usize = 3000;

/// What one webhook is told.
pub struct Channel {
    pub services: ServicePatterns,
    pub environment: Option<String>,
    pub verbosity: Verbosity,
    /// The source of the releases' records. While it cannot be read, each step is posted instead.
    pub history: Option<Arc<StoreAccess>>,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Verbosity {
    /// The start and the result of a release, and what needs an operator.
    Results,
    Steps,
}

/// What a message is about.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Topic {
    Progress,
    Promoted,
    Alert,
    /// A rollback, one of its steps, or an undo.
    Rollback,
}

impl Default for Channel {
    fn default() -> Self {
        Self {
            services: ServicePatterns::all(),
            environment: None,
            verbosity: Verbosity::Steps,
            history: None,
        }
    }
}

impl Sink for Channel {
    fn body(&self, event: &BusEvent, console: Option<&Url>) -> Option<String> {
        let entry = HistoryEntry::deserialize(&event.data).ok()?;
        self.message(&entry, console)
    }

    fn pace(&self) -> Duration {
        PACE
    }

    fn is_final(&self, rejection: &Rejection) -> bool {
        rejection.is_lasting()
    }
}

impl Channel {
    /// The message about an entry. `None` for one that another entry tells too, or that this channel does not want.
    fn message(&self, entry: &HistoryEntry, console: Option<&Url>) -> Option<String> {
        if !self.services.contain(&entry.service) {
            return None;
        }
        let (topic, sentence) = self.news(entry)?;
        Some(render(
            entry,
            topic,
            &summary::with_short_ids(&sentence),
            self.environment.as_deref(),
            console,
        ))
    }

    fn news(&self, entry: &HistoryEntry) -> Option<(Topic, String)> {
        let event = entry.event()?;
        let as_written = Topic::of(&event).map(|topic| (topic, entry.sentence().to_owned()));
        let is_step = matches!(
            event,
            HistoryEvent::Begun { .. }
                | HistoryEvent::Transition { .. }
                | HistoryEvent::Promoted { .. }
        );
        // An alert must not wait for the store.
        if !is_step && !matches!(event, HistoryEvent::Build { .. }) {
            return as_written;
        }
        let changed = self
            .history
            .as_ref()
            .map(|history| history.read(|store| release_log::changed_by(store, entry)));
        match changed {
            Some(Ok(Some(record))) => Some((
                Topic::of_result(record.result)?,
                summary::of(&record, entry),
            )),
            // The cancellation has been posted.
            Some(Ok(None)) if Dismissal::of(entry).is_some() => as_written
                .filter(|_| self.verbosity == Verbosity::Steps)
                .map(|(_, text)| (Topic::Progress, text)),
            // A rollback is posted even if the history has lost the start of its release.
            Some(Ok(None))
                if is_step && self.verbosity == Verbosity::Results && !ends_rollback(&event) =>
            {
                None
            }
            _ => as_written,
        }
    }
}

fn ends_rollback(event: &HistoryEvent) -> bool {
    matches!(event, HistoryEvent::Transition { transition, .. } if transition.read().is_some_and(|it| it.to == PhaseName::FailedBack))
}

fn render(
    entry: &HistoryEntry,
    topic: Topic,
    sentence: &str,
    environment: Option<&str>,
    console: Option<&Url>,
) -> String {
    let service = escaped(&entry.service);
    let place = environment.map(|name| format!(" in {}", escaped(name)));
    let heading = format!("{}*{service}*{}", topic.sign(), place.unwrap_or_default());
    let mut blocks = vec![markup(&heading), plain(sentence)];
    let failed = exemplar::lines(&entry.samples());
    if !failed.is_empty() {
        blocks.push(plain(&failed.join("\n")));
    }
    if topic == Topic::Rollback {
        blocks.push(markup(&format!(
            "`ombre why {service}` shows the evidence."
        )));
    }
    if let Some(console) = console.filter(|_| !matches!(topic, Topic::Progress | Topic::Promoted)) {
        let console = escaped(console.as_str());
        blocks.push(markup(&format!(
            "<{console}#/release/{service}|Open the release>"
        )));
    }
    // Notifications show `text`.
    let summary = cut(&format!("{heading}: {}", escaped(sentence)));
    json!({ "text": summary, "mrkdwn": false, "blocks": blocks }).to_string()
}

impl Topic {
    fn of(event: &HistoryEvent) -> Option<Self> {
        match event {
            HistoryEvent::Begun { .. } | HistoryEvent::Experiment { .. } => Some(Self::Progress),
            HistoryEvent::Promoted { .. } => Some(Self::Promoted),
            HistoryEvent::Build { command, .. } if command == "undo" => Some(Self::Rollback),
            HistoryEvent::Alert(AlertEvent::Release { alert, .. })
                if alert.view::<String>().as_deref() == Some(VERSION_RECOVERED) =>
            {
                Some(Self::Promoted)
            }
            HistoryEvent::Alert(_) => Some(Self::Alert),
            // A command or an edit that moves users is told by the move.
            HistoryEvent::Transition { transition, .. } => {
                let transition = transition.read()?;
                // A candidate that fails its shadow or verification goes from 0% to 0%.
                let has_failed =
                    transition.to == PhaseName::FailedBack && transition.from != transition.to;
                (has_failed || transition.from_share != transition.to_share).then_some(
                    match transition.to {
                        PhaseName::FailedBack | PhaseName::Probing | PhaseName::Lowering => {
                            Self::Rollback
                        }
                        _ => Self::Progress,
                    },
                )
            }
            _ => None,
        }
    }

    const fn of_result(result: ReleaseResult) -> Option<Self> {
        use ReleaseResult::{
            Cancelled, Failed, HomeFailed, Promoted, RolledBack, Running, Superseded, Undone,
            Withdrawn,
        };
        match result {
            Running | Cancelled | Superseded => Some(Self::Progress),
            Promoted => Some(Self::Promoted),
            Failed | HomeFailed => Some(Self::Alert),
            RolledBack | Withdrawn | Undone => Some(Self::Rollback),
            _ => None,
        }
    }

    const fn sign(self) -> &'static str {
        match self {
            Self::Progress => "",
            Self::Promoted => ":white_check_mark: ",
            Self::Alert => ":warning: ",
            Self::Rollback => ":rotating_light: ",
        }
    }
}

fn plain(text: &str) -> Value {
    json!({ "type": "section", "text": { "type": "plain_text", "emoji": false, "text": cut(&escaped(text)) } })
}

/// A section with our own markup. Without `verbatim`, Slack would turn bare names into mentions and links.
fn markup(text: &str) -> Value {
    json!({ "type": "section", "text": { "type": "mrkdwn", "verbatim": true, "text": text } })
}

/// These three characters have a meaning there.
fn escaped(text: &str) -> String {
    text.replace('&', "&amp;")
        .replace('<', "&lt;")
        .replace('>', "&gt;")
}

fn cut(text: &str) -> String {
    text.chars().take(LONGEST).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn sent(kind: &str, transition: &Value, text: &str) -> Option<Value> {
        let detail = json!({ "text": text, "transition": transition });
        let entry = json!({ "id": 1, "at": 0, "service": "shop", "kind": kind, "detail": detail });
        let entry = HistoryEntry::deserialize(entry).unwrap();
        let console = "https://ops.example.com/ombre/".parse().unwrap();
        Channel::default()
            .message(&entry, Some(&console))
            .map(|it| serde_json::from_str(&it).unwrap())
    }

    fn moved(from: u8, to: u8, phase: &str) -> Value {
        json!({ "at": 0, "from": "ramping", "to": phase, "from_share": from, "to_share": to, "decision_id": 1 })
    }

    #[test]
    fn each_thing_is_told_once_and_in_slacks_form() {
        for (kind, transition, is_told) in [
            ("begun", Value::Null, true),
            ("transition", moved(5, 10, "ramping"), true),
            ("transition", moved(10, 10, "ramping"), false),
            ("transition", moved(0, 0, "failed_back"), true),
            ("transition", moved(0, 0, "verifying"), false),
            ("command", Value::Null, false),
            ("alert", Value::Null, true),
            ("promoted", Value::Null, true),
            ("gate", Value::Null, false),
        ] {
            let message = sent(kind, &transition, &"v2 <b> & @here *more* ".repeat(400));
            assert_eq!(message.is_some(), is_told, "{kind}");
            let Some(message) = message else { continue };
            let summary = message["text"].as_str().unwrap();
            assert!(
                summary.contains("*shop*: v2 &lt;b&gt; &amp; @here"),
                "{summary}"
            );
            assert_eq!(message["mrkdwn"], false);
            // As Slack documents section blocks and text objects.
            for section in message["blocks"].as_array().unwrap() {
                let (object, text) = (&section["text"], section["text"]["text"].as_str().unwrap());
                assert!((1..=LONGEST).contains(&text.chars().count()), "{kind}");
                match text.contains("@here") {
                    true => assert_eq!(object["type"], "plain_text"),
                    false => assert_eq!(object["verbatim"], true),
                }
            }
        }
    }

    #[test]
    fn rollback_is_posted_without_the_start_of_its_release() {
        let dir = tempfile::tempdir().unwrap();
        let history = StoreAccess::new(dir.path(), Arc::default());
        history.open().unwrap();
        let channel = Channel {
            verbosity: Verbosity::Results,
            history: Some(Arc::new(history)),
            ..Channel::default()
        };
        for (transition, is_posted) in [
            (moved(10, 25, "ramping"), false),
            (moved(25, 0, "failed_back"), true),
        ] {
            let detail = json!({ "transition": transition });
            let entry = json!({ "id": 1, "at": 0, "service": "shop", "kind": "transition", "detail": detail });
            let message = channel.message(&HistoryEntry::deserialize(entry).unwrap(), None);
            assert_eq!(message.is_some(), is_posted, "{transition}");
        }
    }

    #[test]
    fn exemplars_are_redacted_plain_text() {
        let exemplar = json!({
            "method": "GET", "path": "/users/ann@example.com", "status": 500, "ending": "server_error",
            "flags": "", "request_id": "<!channel>", "trace_id": "",
        });
        let detail = json!({ "transition": moved(20, 0, "failed_back"), "exemplars": [exemplar] });
        let entry =
            json!({ "id": 1, "at": 0, "service": "shop", "kind": "transition", "detail": detail });
        let message = Channel::default()
            .message(&HistoryEntry::deserialize(entry).unwrap(), None)
            .unwrap();
        let text = &serde_json::from_str::<Value>(&message).unwrap()["blocks"][2]["text"];
        assert_eq!(text["type"], "plain_text");
        assert_eq!(
            text["text"],
            "failed: GET /users/* -&gt; 500, request id %3C%21channel%3E"
        );
    }

    #[test]
    fn fail_back_stands_out_and_says_what_to_do() {
        for (phase, stands_out) in [
            ("failed_back", true),
            ("lowering", true),
            ("ramping", false),
        ] {
            let transition = moved(20, 0, phase);
            let message = sent("transition", &transition, "v2 moved")
                .unwrap()
                .to_string();
            for part in [
                ":rotating_light:",
                "`ombre why shop`",
                "/ombre/#/release/shop|",
            ] {
                assert_eq!(message.contains(part), stands_out, "{part} in {message}");
            }
        }
    }
}
