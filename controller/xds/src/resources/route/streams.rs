//! The copies of a route for requests that may stay open. Their timeout ends when the response begins.

use envoy_types::pb::envoy::config::common::mutation_rules::v3::{HeaderMutation, header_mutation};
use envoy_types::pb::envoy::config::route::v3::header_matcher::HeaderMatchSpecifier;
use envoy_types::pb::envoy::config::route::v3::route::Action;
use envoy_types::pb::envoy::config::route::v3::{HeaderMatcher, RetryPolicy, Route, RouteAction};
use envoy_types::pb::envoy::r#type::matcher::v3::RegexMatcher;
use envoy_types::pb::envoy::r#type::matcher::v3::string_matcher::MatchPattern;
use ombre_release::duration::Millis;

use super::{header, present, set};
use crate::resources::proto::{STREAMS, duration, matcher};

/// How long the shadow's copy of a call may take.
const SHADOW_TIMEOUT: Millis = Millis::from_secs(15);

/// A route after its copies for WebSockets, event streams, and calls of gRPC or Connect.
pub(super) fn with_copies(route: Route) -> [Route; 4] {
    let matching =
        |name, pattern| header(name, HeaderMatchSpecifier::StringMatch(matcher(pattern)));
    let events = MatchPattern::Contains("text/event-stream".to_owned());
    let calls = MatchPattern::SafeRegex(RegexMatcher {
        regex: r"application/(grpc|connect\+).*".to_owned(),
        ..RegexMatcher::default()
    });
    [
        copy(&route, present("upgrade"), for_streams),
        copy(&route, matching("accept", events), for_streams),
        copy(&route, matching("content-type", calls), for_calls),
        route,
    ]
}

fn copy(route: &Route, kind: HeaderMatcher, adapt: fn(&mut RouteAction)) -> Route {
    let mut copy = route.clone();
    if let (Some(matches), Some(Action::Route(action))) = (&mut copy.r#match, &mut copy.action) {
        matches.headers.insert(0, kind);
        action.retry_policy = Some(RetryPolicy {
            per_try_timeout: action.timeout.replace(duration(Millis::ZERO)),
            ..RetryPolicy::default()
        });
        adapt(action);
    }
    copy
}

/// A shadow's copy would never end.
fn for_streams(action: &mut RouteAction) {
    action.priority = STREAMS.into();
    action.request_mirror_policies.clear();
}

/// Nothing in a call says whether it is a stream. A shadow's copy would inherit the route's lack of a timeout.
fn for_calls(action: &mut RouteAction) {
    let timeout = SHADOW_TIMEOUT.get().to_string();
    let timeout = set("x-envoy-upstream-rq-timeout-ms", &timeout);
    for mirror in &mut action.request_mirror_policies {
        mirror.request_headers_mutations = vec![HeaderMutation {
            action: Some(header_mutation::Action::Append(timeout.clone())),
        }];
    }
}
