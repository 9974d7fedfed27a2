//! From what Envoy knows of a request to its [`Ending`]. The status alone says too little: a response that is cut off
//! keeps its 200, and a request that the client gave up has none.

use ombre_plan::outcomes::Ending;

// Envoy's response flags, by their short names in access logs.
/// NC.
const NO_CLUSTER: u64 = 1 << 24;
/// UH, UF, DF.
const UNREACHABLE: u64 = 1 << 1 | 1 << 5 | 1 << 26;
/// UT, SI, UMSDR, DT.
const TIMED_OUT: u64 = 1 << 2 | 1 << 16 | 1 << 19 | 1 << 22;
/// LR, UR, UC, UPE.
const BROKEN: u64 = 1 << 3 | 1 << 4 | 1 << 6 | 1 << 23;
/// UO, DO.
const OVERLOADED: u64 = 1 << 7 | 1 << 27;
/// DC, DPE, DR.
const CLIENT_GONE: u64 = 1 << 14 | 1 << 18 | 1 << 28;

/// The names of the flags, from the lowest bit on.
const FLAGS: &str = "LH UH UT LR UR UF UC UO NR DI FI RL UAEX RLSE DC URX SI IH DPE UMSDR RFCF NFCF DT UPE NC OM DF DO DR";

const GRPC: &[u8] = b"application/grpc";
const GRPC_WEB: &[u8] = b"application/grpc-web";
const CONNECT_STREAM: &[u8] = b"application/connect+";
/// Media types whose responses stay open for as long as there is something to say.
const STREAMS: [&[u8]; 5] = [
    b"text/event-stream",
    b"application/x-ndjson",
    b"application/jsonl",
    b"application/stream+json",
    b"multipart/x-mixed-replace",
];

/// Where Envoy sent a request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Destination {
    /// To the chosen version, once.
    Chosen,
    /// To the chosen version, more than once.
    Retried,
    /// To the candidate, and then to the stable version.
    Rescued,

    /// Not to the composite cluster of a rescuable request, which Envoy's configuration lacks.
    NoRescue,
    /// To the candidate in place of that composite cluster, because a rescue is not safe in this Envoy.
    Unrescued { is_retried: bool },
    /// To the route of the chosen version, which has no cluster and answers with an error.
    NoBackend,
    /// To another version of the service, or by a route that does not name its version.
    OtherVersion,
    /// To a cluster of no version: by a route of Envoy's own, or by one that still names a retired version.
    Elsewhere,
    /// To no cluster that answered the client: Envoy or another filter did, or Envoy followed an internal redirect.
    Nowhere,
}

impl Destination {
    /// Where a rescuable request went. `is_composite`: its route ended at the cluster that the filter chose.
    pub(super) fn of_rescuable(
        is_composite: bool,
        attempts: u64,
        flags: impl FnOnce() -> u64,
    ) -> Self {
        match attempts {
            0 if flags() & NO_CLUSTER != 0 => Self::NoRescue,
            0 => Self::Nowhere,
            _ if !is_composite => Self::NoRescue,
            1 => Self::Chosen,
            _ => Self::Rescued,
        }
    }

    /// Whether the route led outside the service, which includes a cluster that Envoy does not have.
    pub(super) fn is_outside(self, flags: u64) -> bool {
        self == Self::Elsewhere || flags & NO_CLUSTER != 0 && self != Self::NoRescue
    }
}

/// The head of a response.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Head {
    /// How the request ends if the response reaches its end.
    pub(super) status: Ending,
    pub(super) body: Body,
    /// The status that goals see: for a gRPC call, the one that stands for its result.
    pub(super) code: u16,
    pub(super) has_grpc_status: bool,
    pub(super) has_data: bool,
    /// Whether the response has reached its end.
    pub(super) is_complete: bool,
}

/// What follows the head.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Body {
    /// The client waits for its end.
    Whole,
    /// The client or a timeout may end it at any time.
    Stream,
    /// A stream whose status comes in the trailers.
    Grpc,
    /// A stream whose status comes in its last frame.
    Framed,
    /// Another protocol, whose ends all look alike to Envoy.
    Upgrade,
}

impl Head {
    pub(super) fn new(status: u64, content_type: &[u8]) -> Self {
        let is = |kind: &[u8]| {
            let start = content_type.get(..kind.len());
            start.is_some_and(|start| start.eq_ignore_ascii_case(kind))
        };
        let body = match status {
            101 => Body::Upgrade,
            200 if is(GRPC_WEB) || is(CONNECT_STREAM) => Body::Framed,
            200 if is(GRPC) => Body::Grpc,
            200 if STREAMS.into_iter().any(is) => Body::Stream,
            _ => Body::Whole,
        };
        let code = u16::try_from(status).unwrap_or_default();
        let status = match status {
            304 => Ending::NotModified,
            300..400 => Ending::Redirect,
            401 => Ending::Unauthorized,
            403 => Ending::Forbidden,
            404 => Ending::NotFound,
            429 => Ending::TooMany,
            400..500 => Ending::ClientError,
            500.. => Ending::ServerError,
            _ => Ending::Ok,
        };
        Self {
            status,
            body,
            code,
            has_grpc_status: false,
            has_data: false,
            is_complete: false,
        }
    }

    /// How a stream ends that nothing broke. Healthy watch streams are cancelled or time out too, so that is no failure.
    fn stream_ending(self, flags: u64) -> Ending {
        match self.body {
            _ if self.has_grpc_status => self.status,
            Body::Grpc if self.is_complete => Ending::Broken,
            Body::Grpc => Ending::Stalled,
            // A status that the filter cannot read is no success.
            Body::Framed if self.is_complete => Ending::Stalled,
            _ if self.is_complete || self.has_data && flags & TIMED_OUT == 0 => self.status,
            _ => Ending::Stalled,
        }
    }

    /// Takes the status of a gRPC call. Those that blame the server are the ones that Envoy maps to 5xx.
    pub(super) const fn set_grpc_status(&mut self, code: u64) {
        self.has_grpc_status = true;
        (self.status, self.code) = match code {
            0 => (Ending::Ok, 200),
            1 => (Ending::Stalled, 499),
            2 | 4 | 12..=15 => (Ending::ServerError, 500),
            5 => (Ending::NotFound, 404),
            7 => (Ending::Forbidden, 403),
            8 => (Ending::TooMany, 429),
            16 => (Ending::Unauthorized, 401),
            _ => (Ending::ClientError, 400),
        };
    }
}

/// `None` for a request that counts for no version.
pub(super) fn ending(destination: Destination, head: Option<Head>, flags: u64) -> Option<Ending> {
    let has = |flag: u64| flags & flag != 0;
    match destination {
        Destination::NoRescue => return None,
        _ if has(NO_CLUSTER) => return Some(Ending::Unreachable),
        Destination::NoBackend => return Some(Ending::Unreachable),
        Destination::Elsewhere | Destination::Nowhere => return None,
        Destination::OtherVersion => return Some(Ending::Misrouted),
        Destination::Chosen
        | Destination::Retried
        | Destination::Unrescued { .. }
        | Destination::Rescued => {}
    }
    let (status, body) = head.map_or((Ending::Abandoned, Body::Whole), |it| (it.status, it.body));
    // Envoy's own answer to a gRPC call looks like a stream, and has a status that says that it failed.
    let is_open = body != Body::Whole && !status.is_failure();
    let ending = match () {
        () if body == Body::Upgrade => status,
        () if has(UNREACHABLE) => Ending::Unreachable,
        () if has(TIMED_OUT) && !is_open => Ending::TimedOut,
        () if has(BROKEN) && !has(TIMED_OUT) => Ending::Broken,
        () if has(OVERLOADED) => Ending::ServerError,
        () if has(CLIENT_GONE) && !is_open && status.is_success() => Ending::Abandoned,
        () => head
            .filter(|_| is_open)
            .map_or(status, |head| head.stream_ending(flags)),
    };
    Some(match destination {
        Destination::Retried if !ending.is_failure() => Ending::Retried,
        // A 404 that `not_found` has retried stays a 404.
        Destination::Unrescued { is_retried: true } if ending.is_success() => Ending::Retried,
        _ => ending,
    })
}

/// Whether the upstream has not given a whole response.
pub(super) const fn is_local_failure(flags: u64) -> bool {
    flags & (NO_CLUSTER | UNREACHABLE | TIMED_OUT | BROKEN | OVERLOADED) != 0
}

/// Response flags as in access logs, such as `UF,URX`. At most eight, so that an exemplar has room for them.
pub(super) fn flag_names(flags: u64) -> String {
    let set = FLAGS
        .split(' ')
        .enumerate()
        .filter(|(bit, _)| flags >> bit & 1 == 1);
    Vec::from_iter(set.map(|(_, name)| name).take(8)).join(",")
}

#[cfg(test)]
mod tests {
    use Destination::{Chosen, Elsewhere, Nowhere, OtherVersion, Retried};
    use Ending::{Abandoned, Broken, Misrouted, NotFound, Ok, ServerError, TimedOut, Unreachable};

    use super::*;

    #[test]
    fn flags_and_head_give_the_ending() {
        let page = |status| Some(Head::new(status, b"text/html"));
        let stream = |kind: &[u8], has_data, is_complete| {
            Some(Head {
                has_data,
                is_complete,
                ..Head::new(200, kind)
            })
        };
        let events = stream(b"Text/Event-Stream; charset=utf-8", true, false);
        let silent = stream(STREAMS[0], false, false);
        let call = |code| {
            let mut head = Head::new(200, b"application/grpc+proto");
            head.set_grpc_status(code);
            Some(head)
        };
        let (timeout, refused, cut, gone) = (4, 32, 0x80_0000, 0x4000);
        for (name, head, flags, expected) in [
            ("page", page(200), 0, Ok),
            ("missing", page(404), 0, NotFound),
            ("error", page(500), 0, ServerError),
            ("cut off", page(200), cut, Broken),
            ("stalled", page(200), timeout, TimedOut),
            ("no answer", page(504), timeout, TimedOut),
            ("refused", page(503), refused, Unreachable),
            ("refused, mapped to 200", page(200), refused, Unreachable),
            ("overflow, mapped to 200", page(200), 0x80, ServerError),
            ("given up before the head", None, gone, Abandoned),
            ("given up after it", page(200), gone, Abandoned),
            ("error not read", page(500), gone, ServerError),
            ("stream that the client ends", events, gone, Ok),
            ("stream that Envoy ends", events, timeout, Ending::Stalled),
            ("stream without data", silent, gone, Ending::Stalled),
            ("call that succeeds", call(0), 0, Ok),
            ("cancelled call", call(1), 0, Ending::Stalled),
            ("call without a status", stream(GRPC, true, true), 0, Broken),
            (
                "call that the client ends",
                stream(GRPC, true, false),
                gone,
                Ending::Stalled,
            ),
            (
                "call that times out",
                stream(GRPC, false, false),
                timeout,
                Ending::Stalled,
            ),
            (
                "unreadable status",
                stream(GRPC_WEB, true, true),
                0,
                Ending::Stalled,
            ),
            ("stream that the version breaks", events, cut, Broken),
            ("socket", page(101), 0x40, Ok),
            ("call that fails", call(13), 0, ServerError),
            ("call without an answer", call(14), timeout, TimedOut),
            ("call for nothing", call(5), 0, NotFound),
        ] {
            assert_eq!(ending(Chosen, head, flags), Some(expected), "{name}");
        }
        for (destination, head, flags, expected) in [
            (Retried, page(200), 0, Some(Ending::Retried)),
            (Retried, page(503), refused, Some(Unreachable)),
            (OtherVersion, page(200), 0, Some(Misrouted)),
            (Elsewhere, page(500), 0, None),
            (Nowhere, page(403), 0, None),
            (Nowhere, page(503), 0x100_0000, Some(Unreachable)),
        ] {
            assert_eq!(
                ending(destination, head, flags),
                expected,
                "{destination:?}"
            );
        }
    }
}
