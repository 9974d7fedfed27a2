//! A genuine context with bytes spliced in, as the baggage of a call. The first two bytes give the replaced range. Only
//! the unchanged context is accepted, and no other one fails the request.
#![no_main]

use std::cell::RefCell;

use libfuzzer_sys::fuzz_target;
use ombre_language::compile::compile;
use ombre_language::load::load_text;
use ombre_language::policy::SlotTables;
use ombre_plan::active::ActivePlan;
use ombre_plan::baggage;
use ombre_plan::chain::ChainEvent;
use ombre_plan::decisions::DecisionTable;
use ombre_plan::document::Revision;
use ombre_plan::experiments::UnitKey;
use ombre_plan::headers::HeaderMap;
use ombre_plan::verdict::{HeaderEdit, Verdict};

const KEY: &[u8] = b"ombre-context";
/// A service that calls itself both issues and accepts contexts.
const POLICY: &str = "
apiVersion: ombre/v1
services:
  - name: shop
    routes: [{ name: all, path: / }]
    versions: [{ name: v1, cluster: v1 }]
    default: v1
    behind: [shop]
";

thread_local! {
    static WORKER: RefCell<ActivePlan> = RefCell::new(worker());
}

fn worker() -> ActivePlan {
    let policy = load_text(POLICY).expect("a good policy").policy;
    let mut slots = policy.slots(&SlotTables::default());
    slots.secret = Some(UnitKey::new([7; 16]));
    let mut active = ActivePlan::default();
    active.replace(
        compile(&policy, &slots),
        Revision::new(1),
        DecisionTable::default(),
    );
    active
}

/// The baggage that the upstream gets, and whether the context was accepted.
fn serve(active: &mut ActivePlan, sent: &[u8]) -> (Vec<u8>, bool) {
    let headers =
        HeaderMap::encode(&[(":method", &b"GET"[..]), (":path", b"/"), ("baggage", sent)]);
    let Verdict::Route(mut routed) = active.decide(HeaderMap::new(&headers), || [7; 16]) else {
        panic!("the request is not routed");
    };
    let mut forwarded = sent.to_vec();
    routed.write(|edit| {
        if let HeaderEdit::Set("baggage", value) = edit {
            value.clone_into(&mut forwarded);
        }
    });
    let mut is_accepted = true;
    routed.chain_events(|event| is_accepted &= !matches!(event, ChainEvent::Context(_)));
    (forwarded, is_accepted)
}

fuzz_target!(|data: &[u8]| {
    let [start, length, inserted @ ..] = data else {
        return;
    };
    WORKER.with_borrow_mut(|active| {
        let (genuine, _) = serve(active, b"");
        let context = baggage::get(&genuine, KEY).expect("a context");
        let start = usize::from(*start).min(genuine.len());
        let end = (start + usize::from(*length)).min(genuine.len());
        let sent = [&genuine[..start], inserted, &genuine[end..]].concat();

        let (forwarded, is_accepted) = serve(active, &sent);
        assert_eq!(is_accepted, baggage::get(&sent, KEY) == Some(context));
        assert_eq!(baggage::get(&forwarded, KEY), Some(context));
    });
});
