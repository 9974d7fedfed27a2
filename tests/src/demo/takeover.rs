//! The story of a failing v2: its curl lines, the check with `X-Stage`, and what the controller says of v2.

use std::net::SocketAddr;

use serde::Serialize;
use serde_json::Value;

use crate::client::{Ask, ask};

const PATH: &str = "/api/v2/cart";

/// What the controller does with the requests of v2.
#[derive(Clone, Serialize)]
pub(super) struct Guard {
    /// Such as `serving` or `degraded`.
    pub(super) state: String,
    pub(super) sentence: String,
}

/// Prints the commands of the story, each with its effect.
pub(super) fn print(envoy: SocketAddr, page: SocketAddr) {
    let request = format!("curl -si {envoy}{PATH}");
    let staged = format!("curl -si -H 'x-stage: v2' {envoy}{PATH}");
    let press =
        |button| format!("curl -sS -H 'content-type: application/json' -d '\"{button}\"' {page}");
    println!("\nBreak v2, and watch it fail over to v1:");
    for (command, effect) in [
        (&request, "v2 answers: the path asks for it"),
        (&press("break_v2"), "v2 now fails every request"),
        (
            &request,
            "within 5 seconds v1 answers, with `degraded=v2` in x-ombre-decision",
        ),
        (&staged, "500: X-Stage still reaches v2"),
        (&press("repair_v2"), "v2 works again"),
        (&staged, "200: X-Stage checks the repair"),
        (
            &request,
            "after ombre's next try, v2 gets its requests back in steps",
        ),
    ] {
        println!("  {command}\n      # {effect}");
    }
}

/// Sends a request with `X-Stage: v2`, and describes the answer.
pub(super) async fn check(envoy: SocketAddr) -> String {
    let request = Ask::get(PATH).header("x-stage", "v2");
    match ask(envoy, &request).await {
        Ok(answer) => {
            let version = answer.decision("version").unwrap_or("Envoy");
            format!("{version} answered {}", answer.status)
        }
        Err(error) => format!("{error:#}"),
    }
}

impl Guard {
    /// Reads it from the answer of `GET /v1/status`. `None` if the policy has no v2 with `degrade_to`.
    pub(super) fn of_v2(status: &Value) -> Option<Self> {
        let services = status.get("health")?.as_array()?;
        let v2 = services
            .iter()
            .filter_map(|service| service.get("versions")?.as_array())
            .flatten()
            .find(|it| text(it, "version") == Some("v2"))?;
        let state = text(v2, "guard")?.to_owned();
        let sentence = match text(v2, "message") {
            Some(message) => format!("v2 is {state}: {message}"),
            None => "v2 serves its requests".to_owned(),
        };
        Some(Self { state, sentence })
    }
}

fn text<'v>(object: &'v Value, field: &str) -> Option<&'v str> {
    object.get(field)?.as_str()
}
