//! The copies of a route for each kind of request. Nothing in a request need say that its response is a stream, so every
//! timeout ends when the response begins.

use std::cmp::max_by_key;

use envoy_types::pb::envoy::config::common::mutation_rules::v3::{HeaderMutation, header_mutation};
use envoy_types::pb::envoy::config::route::v3::header_matcher::HeaderMatchSpecifier;
use envoy_types::pb::envoy::config::route::v3::route::Action;
use envoy_types::pb::envoy::config::route::v3::{HeaderMatcher, RetryPolicy, Route, RouteAction};
use envoy_types::pb::envoy::r#type::matcher::v3::RegexMatcher;
use envoy_types::pb::envoy::r#type::matcher::v3::string_matcher::MatchPattern;
use ombre_release::duration::Millis;

use super::{absent, header, present, set};
use crate::proto;
use crate::resources::proto::{STREAMS, duration, matcher};

/// How long a shadow's copy may take.
const SHADOW_TIMEOUT: Millis = Millis::from_secs(15);
/// How long the response to an ordinary request may pause, unless its timeout is longer. It is nginx's default, which the
/// heartbeats of event streams are made for.
const PAUSE: Millis = Millis::from_secs(60);

/// The copies for event streams, for calls of gRPC or Connect, and for all other requests but upgrades.
pub(super) fn for_requests(route: &Route) -> [Route; 3] {
    let matching =
        |name, pattern| header(name, HeaderMatchSpecifier::StringMatch(matcher(pattern)));
    let events = MatchPattern::Contains("text/event-stream".to_owned());
    let calls = MatchPattern::SafeRegex(proto!(RegexMatcher {
        regex: r"application/(grpc|connect\+).*".to_owned(),
    }));
    let plain = || absent("upgrade");
    [
        copy(route, [matching("accept", events), plain()], as_stream),
        copy(route, [matching("content-type", calls), plain()], as_call),
        copy(route, [plain()], as_ordinary),
    ]
}

/// The copy for WebSockets.
pub(super) fn for_upgrades(route: &Route) -> Route {
    copy(route, [present("upgrade")], as_stream)
}

fn copy(
    route: &Route,
    kind: impl IntoIterator<Item = HeaderMatcher>,
    adapt: fn(&mut RouteAction),
) -> Route {
    let mut copy = route.clone();
    if let (Some(matches), Some(Action::Route(action))) = (&mut copy.r#match, &mut copy.action) {
        matches.headers.extend(kind);
        action.retry_policy = Some(proto!(RetryPolicy {
            per_try_timeout: action.timeout.replace(duration(Millis::ZERO)),
        }));
        adapt(action);
    }
    copy
}

/// A shadow's copy would never end.
fn as_stream(action: &mut RouteAction) {
    action.priority = STREAMS.into();
    action.request_mirror_policies.clear();
}

/// A shadow's copy would inherit the route's lack of a timeout.
fn as_call(action: &mut RouteAction) {
    let timeout = SHADOW_TIMEOUT.get().to_string();
    let timeout = set("x-envoy-upstream-rq-timeout-ms", &timeout);
    for mirror in &mut action.request_mirror_policies {
        mirror.request_headers_mutations = vec![proto!(HeaderMutation {
            action: Some(header_mutation::Action::Append(timeout.clone())),
        })];
    }
}

fn as_ordinary(action: &mut RouteAction) {
    as_call(action);
    if let Some(tries) = &mut action.retry_policy {
        let timeout = tries
            .per_try_timeout
            .filter(|it| *it != duration(Millis::ZERO));
        tries.per_try_idle_timeout =
            timeout.map(|it| max_by_key(it, duration(PAUSE), |it| it.seconds));
    }
}
