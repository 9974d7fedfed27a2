//! The failed requests of a fail-back as text, for terminals and chat.

use ombre_plan::outcomes::{Ending, Exemplar};

use super::escaped;

/// One line: `failed: GET /pay/7 -> 504 (timed_out, UT), request id 1f, trace 4b`.
pub(crate) fn line(exemplar: &Exemplar) -> String {
    let Exemplar {
        method,
        path,
        status,
        ending,
        flags,
        request_id,
        trace_id,
    } = exemplar;
    let mut text = match status {
        0 => format!("failed: {method} {path} -> no response"),
        status => format!("failed: {method} {path} -> {status}"),
    };
    let ending = match (ending, status) {
        (Ending::ServerError, 200) => Some("gRPC error"),
        (Ending::ServerError, _) => None,
        _ => Some(ending.name()),
    };
    let flags = Some(flags.as_str()).filter(|flags| !flags.is_empty());
    let causes: Vec<&str> = ending.into_iter().chain(flags).collect();
    if !causes.is_empty() {
        text = format!("{text} ({})", causes.join(", "));
    }
    for (name, id) in [("request id", request_id), ("trace", trace_id)] {
        if !id.is_empty() {
            text = format!("{text}, {name} {id}");
        }
    }
    escaped(&text).into_owned()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn exemplar_is_one_line_without_control_characters() {
        let exemplar = Exemplar {
            method: "GET".to_owned(),
            path: "/pay\n\u{1b}[2J".to_owned(),
            status: 0,
            ending: Ending::TimedOut,
            flags: "UT".to_owned(),
            request_id: "1f".to_owned(),
            trace_id: String::new(),
        };
        let expected =
            r"failed: GET /pay\u{a}\u{1b}[2J -> no response (timed_out, UT), request id 1f";
        assert_eq!(line(&exemplar), expected);
    }
}
