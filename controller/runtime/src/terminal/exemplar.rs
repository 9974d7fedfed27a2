//! The failed requests of a fail-back as text, for terminals and chat.

use std::collections::BTreeSet;

use ombre_plan::outcomes::{Ending, Exemplar, Remark};
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};

use super::escaped;

/// Clients choose their IDs. Without other punctuation, none can become a link or a command in a log.
const NOT_IN_IDS: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'_').remove(b'=');

/// One line for each endpoint and result.
pub fn lines(exemplars: &[Exemplar]) -> Vec<String> {
    let mut seen = BTreeSet::new();
    let distinct = exemplars
        .iter()
        .filter(|it| seen.insert((&it.method, it.redacted().path, it.status, it.ending)));
    distinct.map(line).collect()
}

fn line(exemplar: &Exemplar) -> String {
    let Exemplar {
        method,
        path,
        status,
        ending,
        flags,
        request_id,
        trace_id,
    } = exemplar;
    let remark = Remark::named(flags);
    let (result, ending) = match (ending, status) {
        _ if remark == Some(Remark::GraphqlErrors) => {
            (format!("{status} with GraphQL errors"), None)
        }
        _ if method == "OPTIONS" && ending.is_client_error() => {
            (format!("{status}, a failed CORS preflight"), None)
        }
        _ if remark == Some(Remark::NoCors) => (
            format!("{status} without a valid Access-Control-Allow-Origin"),
            None,
        ),
        (Ending::Rescued, _) => ("error, rescued by the stable version".to_owned(), None),
        // A gRPC call is always a POST.
        (Ending::NotFound, 200..400) if method != "POST" => {
            ("404, rescued by the stable version".to_owned(), None)
        }
        (Ending::Retried, _) => ("error, hidden by a retry".to_owned(), None),
        (Ending::ShortCircuited, _) => {
            ("sent to the stable version by the breaker".to_owned(), None)
        }
        (Ending::PolicyError, _) => (format!("an error by the policy (status {status})"), None),
        (Ending::ServerError, 200) => ("gRPC error".to_owned(), None),
        (_, 0) => ("no response".to_owned(), Some(ending.name())),
        (_, 200) if ending.is_client_error() => ("gRPC error".to_owned(), Some(ending.name())),
        (Ending::ServerError, _) => (status.to_string(), None),
        (_, 200..400) => ("incomplete response".to_owned(), Some(ending.name())),
        _ => (status.to_string(), Some(ending.name())),
    };
    let mut text = format!("failed: {method} {path} -> {result}");
    let flags = Some(flags.as_str()).filter(|flags| !flags.is_empty() && remark.is_none());
    let causes: Vec<&str> = ending.into_iter().chain(flags).collect();
    if !causes.is_empty() {
        text = format!("{text} ({})", causes.join(", "));
    }
    for (name, id) in [("request id", request_id), ("trace", trace_id)] {
        if !id.is_empty() {
            text = format!("{text}, {name} {}", utf8_percent_encode(id, NOT_IN_IDS));
        }
    }
    escaped(&text).into_owned()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn failed(path: &str, status: u16, ending: Ending) -> Exemplar {
        Exemplar {
            method: "POST".to_owned(),
            path: path.to_owned(),
            status,
            ending,
            flags: String::new(),
            request_id: String::new(),
            trace_id: String::new(),
        }
    }

    #[test]
    fn each_endpoint_is_shown_once_without_personal_data() {
        let exemplars = [
            failed("/users/ann@example.com/cart", 500, Ending::ServerError),
            failed("/users/bo%40example.com/cart", 500, Ending::ServerError),
            failed("/users/ann@example.com", 200, Ending::Rescued),
            failed("/files/7;session=1", 200, Ending::Broken),
            failed("/shop.v1.Orders/Place", 200, Ending::Forbidden),
        ];
        assert_eq!(
            lines(&exemplars.each_ref().map(Exemplar::redacted)),
            [
                "failed: POST /users/*/cart -> 500",
                "failed: POST /users/* -> error, rescued by the stable version",
                "failed: POST /files/* -> incomplete response (broken)",
                "failed: POST /shop.v1.Orders/Place -> gRPC error (forbidden)",
            ]
        );
        assert_eq!(
            lines(&exemplars[..2]),
            ["failed: POST /users/ann@example.com/cart -> 500"]
        );
    }

    #[test]
    fn id_is_neither_a_link_nor_a_command() {
        let exemplar = Exemplar {
            request_id: "##[error]a-1".to_owned(),
            trace_id: "https://a.test".to_owned(),
            ..failed("/", 500, Ending::ServerError)
        };
        let expected = "request id %23%23%5Berror%5Da-1, trace https%3A%2F%2Fa%2Etest";
        assert_eq!(
            line(&exemplar),
            format!("failed: POST / -> 500, {expected}")
        );
    }

    #[test]
    fn rescued_file_is_not_a_grpc_error() {
        for (method, status, result) in [
            ("GET", 200, "404, rescued by the stable version"),
            ("GET", 304, "404, rescued by the stable version"),
            ("GET", 404, "404 (not_found)"),
            ("POST", 200, "gRPC error (not_found)"),
        ] {
            let exemplar = Exemplar {
                method: method.to_owned(),
                ..failed("/cart", status, Ending::NotFound)
            };
            assert_eq!(
                line(&exemplar),
                format!("failed: {method} /cart -> {result}")
            );
        }
    }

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
