//! Messages for Slack's incoming webhooks: one for each thing that people want to know, with what happened, why, and what to
//! do.

use serde_json::{Value, json};

use crate::notify::BusEvent;

/// Slack refuses longer texts in a section.
const LONGEST: usize = 3000;

/// The message about an event. `None` for one that another event tells too, or that changes nothing for users.
pub(super) fn message(event: &BusEvent) -> Option<String> {
    let text = |path: &str| event.data.pointer(path).and_then(Value::as_str);
    let share = |name: &str| event.data.pointer(&format!("/detail/transition/{name}"));
    let is_told = match event.kind.as_str() {
        "begun" | "alert" | "promoted" | "experiment" => true,
        // A command or an edit that moves users is told by the move.
        "transition" => share("from_share") != share("to_share"),
        _ => false,
    };
    let (service, told) = (text("/service")?, text("/detail/text")?);
    let sign = match event.kind.as_str() {
        "alert" => ":warning: ",
        "promoted" => ":white_check_mark: ",
        _ => "",
    };
    let told = format!("{sign}*{}*: {}", escaped(service), escaped(told));
    let told: String = told.chars().take(LONGEST).collect();
    let section = json!({ "type": "section", "text": { "type": "mrkdwn", "text": told } });
    is_told.then(|| json!({ "text": told, "blocks": [section] }).to_string())
}

/// These three characters have a meaning there.
fn escaped(text: &str) -> String {
    text.replace('&', "&amp;")
        .replace('<', "&lt;")
        .replace('>', "&gt;")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_thing_is_told_once_and_in_slacks_form() {
        let moved = |from: u8, to: u8| json!({ "from_share": from, "to_share": to });
        for (kind, transition, is_told) in [
            ("begun", Value::Null, true),
            ("transition", moved(5, 10), true),
            ("transition", moved(10, 10), false),
            ("command", Value::Null, false),
            ("alert", Value::Null, true),
            ("promoted", Value::Null, true),
            ("gate", Value::Null, false),
        ] {
            let text = "v2 <b> & more ".repeat(400);
            let detail = json!({ "text": text, "transition": transition });
            let event = BusEvent::event(kind, json!({ "service": "shop", "detail": detail }));
            let message = message(&event);
            assert_eq!(message.is_some(), is_told, "{kind}");
            let Some(message) = message else { continue };
            // As Slack documents incoming webhooks and section blocks.
            let message: Value = serde_json::from_str(&message).unwrap();
            let section = &message["blocks"][0];
            let text = section["text"]["text"].as_str().unwrap();
            assert_eq!(message["text"], text);
            assert_eq!(
                (&section["type"], &section["text"]["type"]),
                (&json!("section"), &json!("mrkdwn"))
            );
            assert!((1..=LONGEST).contains(&text.chars().count()), "{kind}");
            assert!(text.contains("*shop*: v2 &lt;b&gt; &amp; more"), "{text}");
        }
    }
}
