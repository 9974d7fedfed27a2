//! Calls whose result comes after the head of their response.

use super::*;
use crate::application::ResponseEnd;

const GRPC: &str = "application/grpc";
const MESSAGE: &[u8] = b"\0\0\0\0\x03abc";

fn success() -> Response {
    Response::with_body(GRPC, MESSAGE).ending(ResponseEnd::Trailers("0"))
}

fn changing(content_type: &'static str, responses: [Response; 2]) -> Scenario {
    let call = Call::post("/shop.Orders/Place").header("content-type", content_type);
    release_of(Application::changing(call, responses))
}

#[test]
fn build_whose_calls_stall_is_rolled_back() {
    let silent = Response::with_body(GRPC, b"").ending(ResponseEnd::Hang);
    let scenario = changing(GRPC, [success(), silent]);
    ends(&scenario, &[REFUSED], "build r2 rolled back from 10%");
}

#[test]
fn build_whose_only_message_comes_late_is_rolled_back() {
    let scenario = changing(GRPC, [success(), success().delayed(1200)]);
    ends(&scenario, &[REFUSED], "build r2 rolled back from 10%");
}

/// With a deadline, a build needs a request that has succeeded.
#[test]
fn equal_watch_streams_are_promoted() {
    let watch = || success().ending(ResponseEnd::Hang);
    let mut scenario =
        changing(GRPC, [watch(), watch()]).with("rollout: { within: null, on_no_traffic: null }");
    scenario.services[0].traffic.patience = 1;
    ends(&scenario, &[PROMOTED], "is promoted");
}

#[test]
fn compressed_statuses_earn_no_step_and_no_bound() {
    let kind = "application/grpc-web+proto";
    let trailers = || Response::with_body(kind, b"\x81\0\0\0\x02\x1f\x8b");
    let scenario = changing(kind, [trailers(), trailers()]);
    let reason = "were in bodies that it could not read, so its error ratio is unknown";
    let trace = ends(&scenario, &[REFUSED], reason);
    assert_printed(&trace, "withdrawn from 10%");
}
