//! What exemplars and samples need of a request. It is copied when the request begins, without a call of the host: Envoy no longer
//! shows a wasm filter the request when it ends.

use super::cors::CrossOrigin;
use super::endpoint::path_of;
use super::graphql_hint::GraphqlHint;
use super::probe_request::is_probe;
use super::{Ending, Exemplar};
use crate::headers::HeaderMap;

#[derive(Debug, Default)]
pub(super) struct RequestSummary {
    /// The method, the path, the request id and the trace id, each cut to its limit and followed by a zero.
    parts: Vec<u8>,
    /// Those of the method and the path.
    lengths: [usize; 2],
    pub(super) is_grpc: bool,
    pub(super) graphql: GraphqlHint,
    pub(super) is_probe: bool,
    /// Whether it asks for a page, a file, a range or a stream, and so is no call of an API.
    pub(super) wants_other_content: bool,
    pub(super) cross_origin: Option<CrossOrigin>,
}

impl RequestSummary {
    /// The agent of a client with an identity is not searched, because health checks have none.
    pub(super) fn new(headers: HeaderMap<'_>, is_anonymous: bool) -> Self {
        let [mut method, mut target, mut request_id, mut trace_id] = [&[][..]; 4];
        let [mut kind, mut agent] = [&[][..]; 2];
        let mut graphql = GraphqlHint::Absent;
        let (mut origin, mut wants_other_content) = (None, false);
        for (name, value) in headers.iter() {
            graphql = graphql.max(GraphqlHint::of_header(name, value));
            match name {
                b":method" => method = value,
                b":path" => target = value,
                b"content-type" => kind = value,
                b"user-agent" if is_anonymous => agent = value,
                b"origin" if !value.is_empty() => origin = Some(value),
                b"sec-fetch-dest" => wants_other_content |= value != b"empty",
                b"accept" => {
                    wants_other_content |= value.starts_with(b"text/html,application/xhtml")
                        || value == b"text/event-stream";
                }
                b"range" | b"upgrade" => wants_other_content = true,
                b"x-request-id" => request_id = value,
                b"traceparent" => trace_id = value.get(3..35).unwrap_or_default(),
                b"x-b3-traceid" | b"b3" if trace_id.is_empty() => trace_id = value,
                _ => {}
            }
        }
        let path = path_of(target);
        let parts = [
            cut(method, Exemplar::LONGEST_WORD),
            cut(path, Exemplar::LONGEST_PATH),
            cut(request_id, Exemplar::LONGEST_WORD),
            cut(trace_id, Exemplar::LONGEST_WORD),
            &[],
        ];
        Self {
            parts: parts.join(&0),
            lengths: [parts[0].len(), parts[1].len()],
            is_grpc: kind.starts_with(b"application/grpc"),
            graphql: graphql.max(GraphqlHint::of_target(method, target)),
            is_probe: is_probe(method, path, agent),
            wants_other_content,
            cross_origin: origin.and_then(|origin| CrossOrigin::new(origin, headers)),
        }
    }

    pub(super) const fn is_graphql(&self) -> bool {
        matches!(self.graphql, GraphqlHint::Certain)
    }

    pub(super) fn is_head(&self) -> bool {
        self.parts.starts_with(b"HEAD\0")
    }

    /// The method and the path.
    pub(super) fn request_line(&self) -> [&[u8]; 2] {
        let [method, path] = self.lengths;
        [0..method, method + 1..method + 1 + path].map(|at| self.parts.get(at).unwrap_or_default())
    }

    pub(super) fn exemplar(&self, ending: Ending, status: u16, flags: String) -> Exemplar {
        let mut parts = self.parts.split(|byte| *byte == 0);
        let mut next = |ends: &[u8]| -> String {
            let bytes = parts.next().unwrap_or_default().iter();
            let bytes = bytes.take_while(|byte| !ends.contains(byte));
            let shown = bytes.map(|&byte| if byte.is_ascii_graphic() { byte } else { b'?' });
            shown.map(char::from).collect()
        };
        Exemplar {
            method: next(b""),
            path: Exemplar::path_of(next(b"").as_bytes(), self.is_grpc),
            request_id: next(b""),
            trace_id: next(b"-"),
            status,
            ending,
            flags,
        }
    }
}

fn cut(text: &[u8], most: usize) -> &[u8] {
    text.get(..most).unwrap_or(text)
}

#[cfg(test)]
mod tests {
    use super::*;
    #[cfg(target_arch = "wasm32")]
    use wasm_bindgen_test::wasm_bindgen_test as test;

    #[test]
    fn any_request_gives_a_valid_exemplar() {
        let (long, id) = ("/a".repeat(500), "0af7651916cd43dd8448eb211c80319c");
        let parent = format!("00-{id}-b7ad6b7169203331-01");
        for (name, value, path, trace_id) in [
            (":path", "/pay/7?card=1", "/pay/*", ""),
            (":path", "/a;jsessionid=1", "/a", ""),
            (":path", "/\x1b[2J é", "/", ""),
            (":path", &long, &"/a".repeat(8), ""),
            ("traceparent", &parent, "", id),
            ("b3", "80f198ee-e457-1", "", "80f198ee"),
            ("x-request-id", &long, "", ""),
        ] {
            let headers = HeaderMap::encode(&[(name, value)]);
            let summary = RequestSummary::new(HeaderMap::new(&headers), false);
            let found = summary.exemplar(Ending::Broken, 200, String::new());
            assert!(found.is_valid(), "{value}");
            assert_eq!((&*found.path, &*found.trace_id), (path, trace_id));
        }
    }
}
