//! Readiness probes: the calls by which a filter finds out whether Envoy can reach a slot.

mod check;
mod evidence;

use std::str::FromStr;

use serde::{Deserialize, Serialize};

pub use check::{Pace, ProbeOptions, ReadyCheck};
pub use evidence::{BuildEvidence, Shown, is_distinct};

const LONGEST_URL: usize = 1024;
/// How much of a response is searched for the build's ID.
const SEARCHED_BYTES: usize = 64 << 10;
/// How Envoy's error ends if an HTTP/2 server has reset the stream. gRPC's C core answers every `GET` that way.
const STREAM_RESET: &[u8] = b"reset reason: remote reset";

/// The probe of one slot.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Probe {
    /// The service.
    pub service: String,
    /// The cluster of the slot.
    pub cluster: String,
    /// Tells its results from those of the service's other probes.
    pub id: u32,
    /// The call.
    pub request: ProbeRequest,
    /// These travel in a section of their own, which earlier filters skip.
    #[serde(skip)]
    pub options: ProbeOptions,
    /// The same.
    #[serde(skip)]
    pub evidence: Option<BuildEvidence>,
    /// The same: the cluster of the other slot, which shows how many calls a started slot refuses.
    #[serde(skip)]
    pub reference: Option<String>,
}

/// A `GET`, and the response that means ready.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ProbeRequest {
    host: String,
    path: String,
    wanted: Wanted,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
enum Wanted {
    /// Any status but those with which a proxy reports its upstream.
    Answer,
    Success,
    /// A success whose body has this ID.
    Build(String),
}

/// The text is not the URL of a probe.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error(
    "expected a URL such as `http://shop.example.com/healthz`, or a path, without credentials and in at most {LONGEST_URL} ASCII characters"
)]
pub struct ProbeUrlError;

impl Probe {
    /// The headers of its call, with the pseudo-headers.
    pub fn headers(&self) -> Vec<(&str, &str)> {
        let mut headers = Vec::from(self.request.headers());
        headers.extend(self.options.forwarded_proto());
        headers
    }

    /// Whether its URL has a query, which may be a secret.
    pub(crate) fn has_query(&self) -> bool {
        self.request.path.contains('?')
    }
}

impl ProbeRequest {
    /// The same call, whose response must also name a build.
    #[must_use]
    pub fn naming(self, build: &str) -> Self {
        Self {
            wanted: Wanted::Build(build.to_owned()),
            ..self
        }
    }

    /// Sets the host of a call that has no URL.
    pub fn default_to(&mut self, host: &str) {
        if self.wanted == Wanted::Answer {
            host.clone_into(&mut self.host);
        }
    }

    /// Its headers, with the pseudo-headers.
    pub fn headers(&self) -> [(&str, &str); 4] {
        [
            (":method", "GET"),
            (":authority", &self.host),
            (":path", &self.path),
            ("user-agent", "ombre-probe"),
        ]
    }

    /// Whether a response means ready. `status` is empty for a broken call.
    pub fn accepts(&self, status: &[u8], body: &dyn Fn() -> Vec<u8>) -> bool {
        match &self.wanted {
            Wanted::Answer if status == b"503" => body().ends_with(STREAM_RESET),
            Wanted::Answer => !matches!(status, b"" | b"502" | b"504"),
            Wanted::Success => status.starts_with(b"2"),
            Wanted::Build(id) => status.starts_with(b"2") && names(&body(), id.as_bytes()),
        }
    }
}

impl Default for ProbeRequest {
    fn default() -> Self {
        Self {
            host: "localhost".to_owned(),
            path: "/".to_owned(),
            wanted: Wanted::Answer,
        }
    }
}

/// The scheme is not part of the call, because the cluster decides about TLS.
impl FromStr for ProbeRequest {
    type Err = ProbeUrlError;

    fn from_str(url: &str) -> Result<Self, ProbeUrlError> {
        let (host, path) = match url.split_once("://") {
            Some(("http" | "https", rest)) => rest.split_once('/').unwrap_or((rest, "")),
            _ => ("localhost", url.strip_prefix('/').ok_or(ProbeUrlError)?),
        };
        let is_valid = url.len() <= LONGEST_URL
            && !host.is_empty()
            && host
                .bytes()
                .all(|byte| byte.is_ascii_alphanumeric() || b"-_.:[]".contains(&byte))
            && path
                .bytes()
                .all(|byte| byte.is_ascii_graphic() && byte != b'#');
        if !is_valid {
            return Err(ProbeUrlError);
        }
        Ok(Self {
            host: host.to_owned(),
            path: format!("/{path}"),
            wanted: Wanted::Success,
        })
    }
}

/// Whether the body has the ID as a whole: `1.2` is in `v1.2`, but not in `11.2`, `1.20` or `1.2.1`.
fn names(body: &[u8], id: &[u8]) -> bool {
    let mut splits = (0..SEARCHED_BYTES).map_while(|at| body.split_at_checked(at));
    splits.any(|(before, rest)| {
        let begins = match before {
            [.., b'0'..=b'9', b'.'] => false,
            [b'v'] | [] => true,
            [.., last, b'v'] | [.., last] => !last.is_ascii_alphanumeric(),
        };
        let ends = |after: &[u8]| match after {
            [b'.' | b'-' | b'_', next, ..] | [next, ..] => !next.is_ascii_alphanumeric(),
            [] => true,
        };
        begins && rest.strip_prefix(id).is_some_and(ends)
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn url_gives_the_host_and_the_path() {
        for (url, expected) in [
            (
                "https://shop.example.com:8443/healthz?full",
                Some(("shop.example.com:8443", "/healthz?full")),
            ),
            ("http://shop", Some(("shop", "/"))),
            ("/up?via=http://x", Some(("localhost", "/up?via=http://x"))),
            ("healthz", None),
            ("grpc://shop/", None),
            ("http:///up", None),
            ("http://user:secret@shop/", None),
            ("/up\r\nx: y", None),
            (&"/a".repeat(513), None),
        ] {
            let parsed = url.parse::<ProbeRequest>().ok();
            assert_eq!(
                parsed.as_ref().map(|it| (&*it.host, &*it.path)),
                expected,
                "{url}"
            );
        }
    }

    #[test]
    fn response_decides_whether_a_slot_is_ready() {
        let any = ProbeRequest::default();
        let success: ProbeRequest = "/up".parse().unwrap();
        let build = success.clone().naming("1.2");
        for (request, status, body, is_ready) in [
            (&any, "404", "", true),
            (&any, "500", "", true),
            (&any, "503", "", false),
            (&any, "503", "reset reason: remote reset", true),
            (
                &any,
                "503",
                "reset reason: remote connection failure",
                false,
            ),
            (&any, "503", "reset reason: connection termination", false),
            (&success, "503", "reset reason: remote reset", false),
            (&any, "", "", false),
            (&success, "204", "", true),
            (&success, "302", "", false),
            (&build, "200", "1.2", true),
            (&build, "200", r#"{"build":"v1.2"}"#, true),
            (&build, "200", "This is shop-1.2.", true),
            (&build, "200", "11.2 0.1.2 1.20 1.2.1 1.2-rc1", false),
            (&build, "500", "1.2", false),
        ] {
            assert_eq!(
                request.accepts(status.as_bytes(), &|| body.into()),
                is_ready,
                "{status} {body}"
            );
        }
    }
}
