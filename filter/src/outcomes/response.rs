//! Follows a response from its head to its end. It reads a body only for the policy's and GraphQL's errors, for the sample,
//! for a status in its last frame, and for the prefix of the first gRPC message, which has its length.

use ombre_plan::headers::HeaderMap;
use ombre_plan::outcomes::{
    BodyCheck, BodySampler, Content, CountedRequest, Ending, ErrorRule, Payload, Remark, Shape,
};

use super::backlog::Accounts;
use super::body_readers::{BodyReaders, Loss};
use super::closer::Closable;
use super::decoder::Encoding;
use super::ending::{Body, Head};
use super::graphql::{GraphqlBody, GraphqlResult};
use super::status_frame::StatusFrame;
use crate::host::{Exchange, ExchangeText};

/// A flag, and the length of the message.
const GRPC_PREFIX: usize = 5;

#[derive(Debug)]
pub(super) struct Response {
    head: Head,
    content: Content,
    is_encoded: bool,
    has_events: bool,
    /// Whether an upstream is known to have sent it. Envoy can give its own replies any status.
    pub(super) is_from_upstream: bool,
    /// Set if it is in the sample.
    check: Option<BodyCheck>,
    pub(super) readers: BodyReaders,
    cors: Cors,
    /// For a preflight that passes: its call, and whether that may have credentials.
    pub(super) credentialed_call: Option<(u64, bool)>,
    bytes: u64,
    /// When a stream had its first data. Reading the clock is a call of the host, which other responses do not need.
    first_data_us: Option<u64>,
    /// A bit for each error rule that matches the route and the headers.
    rules: u16,
    last_frame: Option<Box<StatusFrame>>,
}

/// Whether a browser lets the page read the response.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Cors {
    Allowed,
    /// Not with the application's headers, but Envoy's `cors` filter may still add its own. An open stream stays
    /// pending, because a browser closes one that it refuses.
    Pending,
    Refused,
}

impl Response {
    pub(super) fn new(
        host: &impl Exchange,
        request: &mut CountedRequest,
        headers: &mut Vec<u8>,
        buffer: &mut Vec<u8>,
        (sampler, accounts): (&mut BodySampler, &mut Accounts),
    ) -> Self {
        host.response_head(headers);
        let read = |name, buffer: &mut _| read_header(host, headers, name, buffer);
        read(":status", buffer);
        let status = number(buffer).unwrap_or_default();
        let is_success = (200..300).contains(&status);
        buffer.clear();
        let is_described =
            is_success || request.may_be_graphql() || !request.error_rules().is_empty();
        if is_described {
            read("content-type", buffer);
            buffer.make_ascii_lowercase();
        }
        if status == 200 && request.is_in_release() {
            request.note_content_type(buffer);
        }
        let request = &*request;
        let (head, content) = (Head::new(status, buffer), Content::of(buffer));
        let is_problem = buffer.starts_with(b"application/problem+json");
        let has_events = buffer.starts_with(b"text/event-stream");
        let reads_body = !request.is_only_sampled();
        let last_frame =
            (head.body == Body::Framed && reads_body).then(|| Box::new(StatusFrame::new(buffer)));
        let graphql = GraphqlBody::of(request, head.code, buffer);
        let is_text = is_plain_text(content, buffer);
        let is_encoded = is_described && (head.body == Body::Whole || graphql.is_some()) && {
            read("content-encoding", buffer);
            buffer.make_ascii_lowercase();
            !matches!(&**buffer, b"" | b"identity")
        };
        let encoding = is_encoded.then(|| Encoding::named(buffer));
        let is_file = || {
            ["last-modified", "accept-ranges"].into_iter().any(|name| {
                read(name, buffer);
                !buffer.is_empty()
            })
        };
        // A range is no whole body.
        let is_whole = is_success && status != 206 && head.body == Body::Whole;
        let check = is_whole
            .then(|| request.sample_body(sampler, is_file))
            .flatten();
        let has_json = check == Some(BodyCheck::Json) && content == Content::Json;
        let mut json = has_json.then(|| request.json_reader()).flatten();
        if let Some(reader) = json.as_mut().filter(|_| is_problem) {
            reader.note_problem();
        }
        let mut readers = BodyReaders::new(graphql, json);
        if head.body == Body::Grpc && reads_body {
            readers.keep_start(GRPC_PREFIX);
        }
        if check.is_some() && is_text {
            readers.expect_text();
        }
        let is_from_upstream = is_success && {
            read("x-envoy-upstream-service-time", buffer);
            !buffer.is_empty()
        };
        let is_checked = is_success && request.is_cross_origin();
        let cors = if is_checked && !passes_cors(host, request, headers, buffer) {
            Cors::Pending
        } else {
            Cors::Allowed
        };
        let credentialed_call = (is_checked && cors == Cors::Allowed)
            .then(|| request.credentialed_call(read, buffer))
            .flatten();
        let mut response = Self {
            credentialed_call,
            head,
            content,
            is_encoded,
            has_events,
            is_from_upstream,
            check,
            readers,
            cors,
            bytes: 0,
            first_data_us: (head.body == Body::Upgrade).then(|| host.now_us()),
            rules: 0,
            last_frame,
        };
        if response.is_call() {
            response.read_grpc_status(host, ExchangeText::Header, buffer);
        }
        response.select_rules(host, request, buffer);
        match encoding {
            Some(Some(encoding)) => response.collect(encoding, request, accounts),
            Some(None) => response.readers.lose(Loss::UnknownEncoding),
            None => {}
        }
        response
    }

    /// Copies a compressed body, if it is needed and there is room. A subscription would keep its copy for hours.
    fn collect(&mut self, encoding: Encoding, request: &CountedRequest, accounts: &mut Accounts) {
        let is_needed = self.head.body == Body::Whole && self.needs_body(request);
        match is_needed
            .then(|| accounts.reserve(request.service_key()))
            .flatten()
        {
            Some(reservation) => self.readers.decode(encoding, reservation),
            None => self.readers.lose(Loss::Skipped),
        }
    }

    pub(super) fn on_data(
        &mut self,
        host: &impl Exchange,
        bytes: usize,
        is_last: bool,
        buffer: &mut Vec<u8>,
        accounts: &Accounts,
    ) {
        if bytes > 0 {
            self.read_part(host, bytes, buffer, accounts);
        }
        if is_last {
            self.complete();
        }
    }

    fn read_part(
        &mut self,
        host: &impl Exchange,
        bytes: usize,
        buffer: &mut Vec<u8>,
        accounts: &Accounts,
    ) {
        self.bytes += bytes as u64;
        if self.head.body != Body::Whole && self.first_data_us.is_none() {
            self.first_data_us = Some(host.now_us());
        }
        self.head.has_data = true;
        if let Some(frame) = &mut self.last_frame {
            host.body_start(bytes, buffer);
            frame.read(buffer);
            if let Some(code) = frame.status() {
                self.head.set_grpc_status(code);
            }
        }
        let copy_start = |length, buffer: &mut _| host.body_start(length, buffer);
        self.readers.on_part(bytes, copy_start, buffer, accounts);
    }

    fn complete(&mut self) {
        self.head.is_complete = true;
        self.readers.on_end();
    }

    pub(super) fn on_trailers(&mut self, host: &impl Exchange, buffer: &mut Vec<u8>) {
        self.complete();
        // A stream that is transcoded to JSON has its status only here.
        if self.is_call() || self.content == Content::Json && self.head.code == 200 {
            self.read_grpc_status(host, ExchangeText::Trailer, buffer);
        }
    }

    /// Only now does the module see the headers as the client got them. A wasm filter sees none: it would need
    /// `proxy_on_log`, which Envoy then calls for every request, also between releases.
    pub(super) fn on_end(
        &mut self,
        host: &impl Exchange,
        request: &CountedRequest,
        buffer: &mut Vec<u8>,
    ) {
        if !self.head.is_complete && self.readers.reservation().is_some() {
            self.readers.lose(Loss::Skipped);
        }
        if self.cors == Cors::Pending && !passes_cors(host, request, &[], buffer) {
            self.cors = Cors::Refused;
        }
    }

    /// The server of a single-page application answers an unknown path with its page.
    pub(super) fn may_be_unknown_path(&self) -> bool {
        self.head.status.is_client_error() || self.content == Content::Html
    }

    pub(super) fn fails_cors(&self) -> bool {
        self.cors == Cors::Refused
    }

    pub(super) fn graphql_result(&self) -> Option<GraphqlResult> {
        self.readers.graphql_result()
    }

    /// What it has carried, if it is in the sample and that is known.
    pub(super) fn take_payload(&mut self, request: &CountedRequest) -> Option<Payload> {
        let check = self.check.take().filter(|_| self.head.is_complete)?;
        let json = self.readers.take_json().filter(|_| self.bytes > 0);
        let may_lack_json =
            check == BodyCheck::Encoding || self.head.code == 204 && request.may_get_no_content();
        Some(
            match (self.readers.loss().filter(|_| self.bytes > 0), json) {
                (Some(Loss::Corrupt), _) => Payload::Corrupt,
                (Some(Loss::UnknownEncoding), _) => Payload::UnknownEncoding,
                (Some(Loss::Skipped), Some(_)) => Payload::Unread,
                (None, Some(reader)) => reader.conclude().map_or(Payload::Unread, Payload::Json),
                (_, None) if !may_lack_json => Payload::NoJson,
                (Some(Loss::Skipped), None) => return None,
                (None, None) => Payload::Other,
            },
        )
    }

    /// Its head, with the policy's own errors.
    pub(super) fn head(&self, request: &CountedRequest) -> Head {
        let is_error =
            !self.head.status.is_failure() && self.broken_rules(request).next().is_some();
        let status = if is_error {
            Ending::PolicyError
        } else {
            self.head.status
        };
        Head {
            status,
            ..self.head
        }
    }

    /// Whether only its body gives it this ending, or would give it another.
    pub(super) fn has_ending_in_body(&self, request: &CountedRequest, ending: Ending) -> bool {
        if ending == Ending::PolicyError {
            return self.broken_rules(request).all(|rule| !rule.json.is_empty());
        }
        self.head.body == Body::Framed && self.head.has_data && self.head.is_complete
    }

    fn broken_rules<'r>(&self, request: &'r CountedRequest) -> impl Iterator<Item = &'r ErrorRule> {
        let rules = request.error_rules().iter().zip(0..u16::BITS);
        let broken = rules.filter(|(rule, bit)| {
            self.rules >> bit & 1 == 1
                && rule.has_status(self.head.code)
                && rule.matches_body(self.readers.start())
        });
        broken.map(|(rule, _)| rule)
    }

    /// What its ending does not say.
    pub(super) fn remark(&self, request: &CountedRequest, ending: Ending) -> Option<Remark> {
        let head = self.head;
        match ending {
            Ending::Stalled
                if head.body == Body::Framed && head.is_complete && !head.has_grpc_status =>
            {
                Some(Remark::Unreadable)
            }
            Ending::Ok => match self.graphql_result().filter(|_| request.is_graphql()) {
                Some(GraphqlResult::Errors | GraphqlResult::Miss) => Some(Remark::GraphqlErrors),
                Some(GraphqlResult::Unread) => Some(Remark::Unreadable),
                _ if self.fails_cors() => Some(Remark::NoCors),
                _ => {
                    (self.readers.is_start_unread() && self.bytes > 0).then_some(Remark::Unreadable)
                }
            },
            _ => None,
        }
    }

    /// Downloads and the streams of a `POST` end by themselves, and their clients would lose them.
    pub(super) fn closable(&self, request: &CountedRequest) -> Option<Closable> {
        match self.head.body {
            Body::Upgrade => Some(Closable::Subscription),
            Body::Stream if self.has_events && request.is_get() => Some(Closable::Subscription),
            Body::Grpc | Body::Framed => Some(Closable::Call),
            _ => None,
        }
    }

    /// A gRPC call without a message yet may be unary.
    pub(super) fn is_stream(&self) -> bool {
        self.head.body != Body::Whole && (self.head.has_data || !self.is_call())
    }

    pub(super) const fn code(&self) -> u16 {
        self.head.code
    }

    pub(super) const fn http_status(&self) -> u16 {
        if self.head.has_grpc_status {
            200
        } else {
            self.head.code
        }
    }

    /// The end of its latency, if that is not the end of the request.
    pub(super) fn answered_us(&self) -> Option<u64> {
        self.first_data_us.filter(|_| self.unary_bytes().is_none())
    }

    pub(super) fn shape(&self) -> Option<Shape> {
        let bytes = match self.head.body {
            Body::Whole if self.head.code == 204 => return Some(Shape::NO_CONTENT),
            Body::Whole if self.head.is_complete => self.bytes,
            _ => self.unary_bytes()?,
        };
        let is_compressed =
            self.head.body == Body::Grpc && self.readers.start().first() == Some(&1);
        Some(Shape::new(
            self.content,
            bytes > 0 && (self.is_encoded || is_compressed),
            bytes,
        ))
    }

    /// The size of the only message of a complete gRPC call. Nothing else tells a unary call from a stream.
    fn unary_bytes(&self) -> Option<u64> {
        let (_, length) = self.readers.start().split_first()?;
        let length = u64::from(u32::from_be_bytes(length.try_into().ok()?));
        let is_call = self.head.body == Body::Grpc && self.head.is_complete;
        (is_call && self.bytes == length + GRPC_PREFIX as u64).then_some(length)
    }

    fn select_rules(
        &mut self,
        host: &impl Exchange,
        request: &CountedRequest,
        buffer: &mut Vec<u8>,
    ) {
        let has_json = self.head.body == Body::Whole && self.content == Content::Json;
        for (rule, bit) in request.error_rules().iter().zip(0..u16::BITS) {
            // The status of a gRPC call comes at its end.
            let may_match = rule.has_route(request.route())
                && (self.is_call() || rule.has_status(self.head.code))
                && (rule.json.is_empty() || has_json)
                && rule.header.as_ref().is_none_or(|name| {
                    host.response_header(name, buffer);
                    rule.matches_header(buffer)
                });
            self.rules |= u16::from(may_match) << bit;
            if may_match && !rule.json.is_empty() {
                self.readers.keep_start(ErrorRule::BODY_BYTES);
            }
        }
    }

    /// A call that only may be GraphQL is read for a miss, which is too short to be compressed.
    fn needs_body(&self, request: &CountedRequest) -> bool {
        self.check.is_some()
            || self.readers.keeps_start()
            || self.graphql_result().is_some() && request.is_graphql()
    }

    const fn is_call(&self) -> bool {
        matches!(self.head.body, Body::Grpc | Body::Framed)
    }

    fn read_grpc_status(
        &mut self,
        host: &impl Exchange,
        place: fn(&'static str) -> ExchangeText,
        buffer: &mut Vec<u8>,
    ) {
        host.text(place("grpc-status"), buffer);
        if let Some(code) = number(buffer) {
            self.head.set_grpc_status(code);
        }
    }
}

/// Whether clients take such a body as it is. Servers give `text/plain` to any file that they do not know, archives too.
fn is_plain_text(content: Content, content_type: &[u8]) -> bool {
    const CODE: [&[u8]; 3] = [b"text/css", b"text/javascript", b"application/javascript"];
    matches!(content, Content::Html | Content::Json)
        || CODE.iter().any(|it| content_type.starts_with(it))
}

fn passes_cors(
    host: &impl Exchange,
    request: &CountedRequest,
    headers: &[u8],
    buffer: &mut Vec<u8>,
) -> bool {
    request.passes_cors(
        |name, buffer| read_header(host, headers, name, buffer),
        buffer,
    )
}

/// Asks the host only if it has not given all `headers` at once.
#[inline(never)]
fn read_header(host: &impl Exchange, headers: &[u8], name: &'static str, buffer: &mut Vec<u8>) {
    if headers.is_empty() {
        return host.text(ExchangeText::Header(name), buffer);
    }
    let value = HeaderMap::new(headers).all(name.as_bytes()).next();
    value.unwrap_or_default().clone_into(buffer);
}

fn number(text: &[u8]) -> Option<u64> {
    str::from_utf8(text).ok()?.parse().ok()
}
