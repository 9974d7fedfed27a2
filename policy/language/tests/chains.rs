//! Call chains, from the policy to the headers that each service gets.
#![expect(
    clippy::expect_used,
    clippy::indexing_slicing,
    clippy::panic,
    reason = "a test that cannot go on must stop"
)]

use std::collections::BTreeMap;

use ombre_language::compile::compile_part;
use ombre_language::decisions::Decisions;
use ombre_language::load::load_text;
use ombre_language::policy::SlotTables;
use ombre_plan::active::{ActivePlan, Scratch};
use ombre_plan::chain::{ChainEvent, ContextError};
use ombre_plan::document::{Kind, Revision, seal};
use ombre_plan::experiments::UnitKey;
use ombre_plan::headers::HeaderMap;
use ombre_plan::outcomes::{Batch, Ending, Report};
use ombre_plan::routing::Routing;
use ombre_plan::targeting::Client;
use ombre_plan::verdict::{HeaderEdit, Verdict};

const BEHIND: &str = "behind: [a]";
const HALF: &str = "rollout: { candidate: v2, weight: 50 }";
const DARK: &str = "experiment: { experiment: look, groups: [{ name: dark, weight: 100, features: { theme: dark, size: small } }] }";
const COLOR: &str = "x-envoy-traffic-color";
const CACHE_CONTROL: &str = "x-ombre-cache-control";
const ANN: (&str, &str) = ("x-user-id", "ann");

/// An Envoy with its clock.
struct Envoy {
    plan: ActivePlan,
    now_ms: u64,
}

/// What the filter does with a request.
struct Served {
    version: String,
    headers: BTreeMap<String, String>,
    events: Vec<ChainEvent>,
    counted: Batch,
}

/// The services `a`, `b` and so on, each with the versions v1 to v3 and these fields.
fn policy(services: &[&[&str]]) -> String {
    let mut text = "apiVersion: ombre/v1\nservices:\n".to_owned();
    for (name, fields) in ('a'..).zip(services) {
        let versions = ["v1", "v2", "v3"]
            .map(|it| format!("{{ name: {it}, cluster: {name}_{it} }}"))
            .join(", ");
        text += &format!(
            "  - name: {name}\n    routes: [{{ name: {name}, path: /{name} }}]\n    versions: [{versions}]\n"
        );
        for field in ["default: v1", "unit: [{ header: x-user-id }, mint]"]
            .iter()
            .chain(*fields)
        {
            text += &format!("    {field}\n");
        }
    }
    text
}

impl Envoy {
    fn new(services: &[&[&str]]) -> Self {
        Self::limited(services, |_| true)
    }

    fn limited(services: &[&[&str]], is_included: fn(&str) -> bool) -> Self {
        let policy = load_text(&policy(services)).expect("valid").policy;
        let mut slots = policy.slots(&SlotTables::default());
        slots.secret = Some(UnitKey::new([7; 16]));
        let encoded =
            compile_part(&policy, &slots, is_included).encode(&Decisions::default().table(&policy));
        let mut plan = ActivePlan::default();
        let revision = Revision::new(2);
        plan.apply(&seal(Kind::Policy, revision, revision, &encoded))
            .expect("a document");
        Self {
            plan,
            now_ms: 1_800_000_000_000,
        }
    }

    fn serve(&self, path: &str, sent: &[(&str, &str)]) -> Served {
        let bytes = HeaderMap::encode(&[&[(":method", "GET"), (":path", path)], sent].concat());
        let mut scratch = Scratch::default();
        let verdict = self.plan.snapshot().decide_for(
            Routing::ClusterHeader,
            HeaderMap::new(&bytes),
            self,
            &mut scratch,
            || [0; 16],
        );
        let Verdict::Route(mut routed) = verdict else {
            panic!("{path} is not routed");
        };
        let mut headers = BTreeMap::from_iter(
            sent.iter()
                .map(|(name, value)| (name.to_string(), value.to_string())),
        );
        routed.write(|edit| match edit {
            HeaderEdit::Set(name, value) => {
                drop(headers.insert(name.to_owned(), String::from_utf8_lossy(value).into()))
            }
            HeaderEdit::Remove(name) => drop(headers.remove(name)),
        });
        let mut served = Served {
            version: headers["x-ombre-cluster"].split_at("a_".len()).1.to_owned(),
            headers,
            events: Vec::new(),
            counted: Batch::default(),
        };
        routed.chain_events(|event| served.events.push(event));
        if let Some(request) = routed.counted() {
            request.count(&mut served.counted, Ending::Ok, 1);
        }
        served
    }

    /// A call that forwards the baggage of an earlier request.
    fn call(&self, path: &str, caller: &Served) -> Served {
        self.serve(path, &[("baggage", &caller.headers["baggage"])])
    }
}

impl Client for Envoy {
    fn address(&self, buffer: &mut Vec<u8>) {
        buffer.clear();
    }

    fn metadata(&self, buffer: &mut Vec<u8>) {
        buffer.clear();
    }

    fn now_ms(&self) -> Option<u64> {
        Some(self.now_ms)
    }
}

impl Served {
    fn sets_cookie(&self) -> bool {
        self.headers
            .keys()
            .any(|name| name.starts_with("x-ombre-") && name.contains("cookie"))
    }
}

#[test]
fn behind_moves_no_user_and_calls_match_direct_requests() {
    let before = Envoy::new(&[&[HALF], &[HALF], &[HALF]]);
    let after = Envoy::new(&[&[HALF], &[HALF, BEHIND], &[HALF, "behind: [b]"]]);
    for user in (1_000_000..1_000_300).map(|id| id.to_string()) {
        let id = [("x-user-id", user.as_str())];
        let first = after.serve("/a", &id);
        let second = after.call("/b", &first);
        let third = after.call("/c", &second);
        for (path, served) in [("/a", first), ("/b", second), ("/c", third)] {
            assert_eq!(served.version, before.serve(path, &id).version);
            assert!(!served.headers["baggage"].contains(&user));
            assert_eq!(served.events, []);
        }
    }
}

#[test]
fn only_a_callers_fresh_context_is_accepted() {
    use ContextError::{Expired, Invalid, Missing};

    let services: &[&[&str]] = &[&[DARK], &[BEHIND], &[], &["behind: [c]"], &[]];
    let envoy = Envoy::new(services);
    let tomorrow = Envoy {
        now_ms: envoy.now_ms + 86_400_000,
        ..Envoy::new(services)
    };
    let limited = Envoy::limited(services, |name| name == "b");
    let issued = envoy.serve("/a", &[ANN]);
    assert!(
        envoy
            .call("/b", &issued)
            .headers
            .contains_key("x-ombre-features")
    );
    for (name, served, error) in [
        ("no baggage", envoy.serve("/b", &[]), Some(Missing)),
        ("a day later", tomorrow.call("/b", &issued), Some(Expired)),
        (
            "without the caller's key",
            limited.call("/b", &issued),
            Some(Invalid),
        ),
        ("another issuer", envoy.call("/c", &issued), Some(Invalid)),
        ("another chain", envoy.call("/d", &issued), Some(Invalid)),
        ("outside a chain", envoy.call("/e", &issued), None),
    ] {
        assert_eq!(
            served.events,
            error.map(ChainEvent::Context).as_slice(),
            "{name}"
        );
        assert!(!served.headers.contains_key("x-ombre-features"), "{name}");
    }
}

#[test]
fn issuer_replaces_every_spelling_of_a_replayed_context() {
    let envoy = Envoy::new(&[&[], &[BEHIND, HALF]]);
    let own = &envoy.serve("/a", &[ANN]).headers["baggage"];
    let stolen = &envoy.serve("/a", &[("x-user-id", "bob")]).headers["baggage"];
    for key in ["ombre-context", "ombre%2Dcontext", "+Ombre-Context"] {
        let sent = stolen.replace("ombre-context", key) + ",cart=7";
        assert_eq!(
            envoy.serve("/a", &[ANN, ("baggage", &sent)]).headers["baggage"],
            format!("{own},cart=7")
        );
    }
}

#[test]
fn context_and_color_go_upstream_in_one_header() {
    let envoy = Envoy::new(&[&[], &[BEHIND], &["behind: [b]"], &["colors: { blue: v3 }"]]);
    let context = &envoy.serve("/a", &[ANN]).headers["baggage"];
    for (path, member) in [("/b", context.as_str()), ("/d", "traffic-color=blue")] {
        let served = envoy.serve(path, &[("baggage", "sentry=1"), ("baggage", member)]);
        let members = Vec::from_iter(served.headers["baggage"].split(','));
        assert!(
            members.contains(&"sentry=1") && members.contains(&member),
            "{members:?}"
        );
    }
}

#[test]
fn cycle_keeps_the_first_context() {
    let envoy = Envoy::new(&[&["behind: [b]"], &[BEHIND]]);
    let first = envoy.serve("/a", &[ANN]);
    assert_eq!(
        envoy.call("/a", &envoy.call("/b", &first)).headers["baggage"],
        first.headers["baggage"]
    );
}

#[test]
fn context_can_exclude_a_user_but_not_admit_one() {
    for (weight, effect, direct) in [(100, "never", "v1"), (0, "version", "v2")] {
        let rollout = format!("rollout: {{ candidate: v2, weight: {weight} }}");
        let rules = format!("rules: [{{ audience: {{ unit: [ann] }}, {effect}: v2 }}]");
        let envoy = Envoy::new(&[&[], &[BEHIND, &rollout, &rules]]);
        assert_eq!(envoy.serve("/b", &[ANN]).version, direct);
        assert_eq!(
            envoy.call("/b", &envoy.serve("/a", &[ANN])).version,
            "v1",
            "{effect}"
        );
    }
}

#[test]
fn cookies_and_caching_follow_the_split_behind() {
    for (rollout, is_split) in [
        (HALF, true),
        ("rollout: { candidate: v2, weight: 0 }", false),
    ] {
        let envoy = Envoy::new(&[&[], &[BEHIND, rollout]]);
        let visitor = envoy.serve("/a", &[]);
        assert_eq!(visitor.sets_cookie(), is_split);
        let vary = &envoy.serve("/a", &[ANN]).headers["x-ombre-vary"];
        assert_eq!(vary.contains(ANN.0), is_split, "{vary}");

        let call = envoy.call("/b", &visitor);
        assert_eq!(call.headers.contains_key(CACHE_CONTROL), is_split);
        assert!(!call.sets_cookie() && !envoy.serve("/b", &[]).sets_cookie());
        assert_eq!(
            envoy
                .serve("/b", &[("sec-fetch-mode", "navigate")])
                .sets_cookie(),
            is_split
        );
    }
}

#[test]
fn own_features_win_a_clash() {
    let own = "experiment: { experiment: box, groups: [{ name: big, weight: 100, features: { size: large } }] }";
    let envoy = Envoy::new(&[&[DARK], &[BEHIND, own]]);
    let headers = envoy.call("/b", &envoy.serve("/a", &[ANN])).headers;
    assert_eq!(
        headers["x-ombre-features"],
        r#"{"size":"large","theme":"dark"}"#
    );
    assert_eq!(headers["x-ombre-group"], "box=big");
}

#[test]
fn first_assignment_applies_unless_the_chain_maps_the_color() {
    let assign = "assign_colors: [{ color: gray, audience: { header: x-staff, is: y1 } }, { color: night, group: look=dark }]";
    let colors = "colors: { gray: v2, night: v2, pr-17: v3 }";
    let envoy = Envoy::new(&[
        &[DARK, assign],
        &[BEHIND, colors, "rollout: { candidate: v2, weight: 0 }"],
    ]);
    let staff = ("x-staff", "y1");
    for (name, path, sent, expected) in [
        (
            "an audience reaches the candidate",
            "/a",
            &[staff][..],
            "gray v2",
        ),
        ("a group does not", "/a", &[], "night v1"),
        (
            "a mapped color stays",
            "/a",
            &[staff, (COLOR, "pr-17")],
            "pr-17 v3",
        ),
        (
            "another one does not",
            "/a",
            &[staff, (COLOR, "pr-9")],
            "gray v2",
        ),
        (
            "a lane behind, in the query",
            "/a?color=pr-17",
            &[],
            "pr-17 v3",
        ),
        ("a CSS keyword", "/a?color=gray", &[], "night v1"),
        ("its own parameter", "/a?traffic_color=gray", &[], "gray v2"),
    ] {
        let call = envoy.call("/b", &envoy.serve(path, sent));
        assert_eq!(
            format!("{} {}", call.headers[COLOR], call.version),
            expected,
            "{name}"
        );
    }
}

#[test]
fn call_is_counted_for_its_user() {
    let envoy = Envoy::new(&[&[], &[BEHIND, HALF, "degrade: {}"]]);
    let call = envoy.call("/b", &envoy.serve("/a", &[ANN]));
    assert_eq!(call.counted, envoy.serve("/b", &[ANN]).counted);
    assert_ne!(call.counted, envoy.serve("/b", &[]).counted);
}

#[test]
fn lanes_are_reported_apart() {
    let envoy = Envoy::new(&[
        &[HALF, "degrade: {}"],
        &[BEHIND, "colors: { pr-17: v3, same: v1 }"],
    ]);
    for (color, is_lane) in [("pr-17", true), ("same", false), ("unknown", false)] {
        let mut batch = envoy.serve("/a", &[ANN, (COLOR, color)]).counted;
        batch.traffic_mut();
        let mut report = Report {
            batch,
            ..Report::default()
        };
        report.head.node = "edge".to_owned();
        let read = Report::decode(&report.encode()).expect("a report").batch;
        let in_lanes = read.lanes().flat_map(|(_, lane)| lane.service("a")).count();
        assert_eq!(
            (in_lanes == 1, read.service("a").count() == 0),
            (is_lane, is_lane),
            "{color}"
        );
    }
}

#[test]
fn mismatches_only_warn() {
    let by_group = "assign_colors: [{ color: night, group: look=dark }]";
    for (caller, callee, expected) in [
        (
            &[][..],
            &["behind: [x]"][..],
            "services[1].behind[0]: `x` is not a service",
        ),
        (
            &["mint: { cookie: other }"],
            &[BEHIND],
            "services[1].behind[0]: `a` has another `mint.cookie`",
        ),
        (
            &["headers: { send: routing }"],
            &[BEHIND],
            "services[1].behind[0]: `a` has `headers.send: routing`",
        ),
        (
            &[DARK, by_group],
            &[BEHIND, HALF, "colors: { night: v2 }"],
            "services[1].colors.night: is ignored",
        ),
    ] {
        let warnings = load_text(&policy(&[caller, callee]))
            .expect("valid")
            .warnings;
        assert!(
            warnings.iter().any(|it| it.to_string().contains(expected)),
            "{expected}: {warnings:?}"
        );
    }
}

#[test]
fn note_names_the_parameter_for_a_css_color() {
    let policy = load_text(&policy(&[&[], &[BEHIND, "colors: { gray: v2 }"]]))
        .expect("valid")
        .policy;
    assert!(
        policy
            .notes()
            .iter()
            .any(|note| note.message.contains("send `?traffic_color=gray`"))
    );
}
