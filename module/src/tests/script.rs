//! Reads any bytes as the life of an Envoy that gives odd answers. A property and the fuzzer run it.

use std::slice::Iter;
use std::sync::LazyLock;

use ombre_language::compile::compile;
use ombre_language::load::load_text;
use ombre_plan::decisions::DecisionTable;
use ombre_plan::document::{Kind, Revision, join, seal};

use super::fake_envoy::{self, Extension, Filter, Headers, envoy, value};

pub(super) const POLLER: &[u8] = br#"{"cluster": "controller", "node": "edge-1"}"#;
pub(super) const SPECIFIED: &[u8] = br#"{"secret": "0123456789abcdef", "specifier": true}"#;

const POLICY: &str = "
apiVersion: ombre/v1
debug: { token: sesame-sesame }
services:
  - name: shop
    routes: [{ name: api, path: '/{version}/api' }, { name: moved, path: '/old/{id}', rewrite: '/{id}' }]
    versions: [{ name: v1, cluster: one }, { name: v2, cluster: two }]
    default: v1
    on_unknown: reject
    unit: [{ header: x-user-id }, mint]
    experiment: { experiment: look, groups: [{ name: dark, weight: 100 }] }
  - name: judged
    routes: [{ name: cart, path: /cart }]
    versions: [{ name: v1, cluster: one }, { name: v2, cluster: two }]
    default: v1
    unit: [{ header: x-user-id }]
    rollout: { candidate: v2, weight: 50 }
    degrade: {}
";

const HEADERS: [(&str, &str); 13] = [
    (":method", "POST"),
    (":path", "/v1/api"),
    (":path", "/v2/api"),
    (":path", "/v9/api"),
    (":path", "/cart"),
    (":path", "/old/7?a"),
    (":authority", "shop"),
    ("accept", "application/vnd.shop.v2+json"),
    ("baggage", "traffic-color=blue"),
    ("cookie", "traffic_color=panic"),
    ("x-debug-token", "sesame-sesame"),
    ("x-user-id", "7"),
    ("", ""),
];

pub(super) fn policy(revision: u64) -> Vec<u8> {
    static BODY: LazyLock<Vec<u8>> = LazyLock::new(|| {
        let policy = load_text(POLICY)
            .unwrap_or_else(|problems| panic!("{problems}"))
            .policy;
        compile(&policy, &policy.slots(&Default::default())).encode(&DecisionTable::default())
    });
    let revision = Revision::new(revision);
    seal(Kind::Policy, revision, revision, &BODY)
}

pub(super) fn decisions(revision: u64, policy: u64, body: &[u8]) -> Vec<u8> {
    seal(
        Kind::Decisions,
        Revision::new(revision),
        Revision::new(policy),
        body,
    )
}

/// Panics when the module does without being asked, or sends a request to a cluster that the policy does not have.
pub(super) fn run(input: &[u8]) {
    fake_envoy::start();
    let mut script = Script(input.iter());
    let (mut poller, mut filter) = (Extension::new(POLLER), Filter::new(b""));
    // Without a policy a request reaches little of the code.
    if let Some(poller) = poller.as_ref().filter(|_| script.below(8) > 0) {
        poller.tick();
        poller.answer("policy", b"200", &policy(1));
    }
    while let Some(step) = script.0.next() {
        match (step % 16, &poller, &filter) {
            (0, ..) => envoy(|it| {
                it.refuses = script.one_of([false, false, true]);
                it.missing_headers = script.one_of([0, 0, 1, 3000, usize::MAX]);
                it.null_length = script.one_of([0, 1, usize::MAX]);
            }),
            (1, ..) => poller = Extension::new(&script.spoil(POLLER)),
            (2, ..) => filter = Filter::new(&script.spoil(SPECIFIED)).or(filter),
            (3, ..) => {
                let [policy, decisions] = script.documents();
                filter = Filter::new(&script.spoil(&join(&policy, &decisions))).or(filter);
            }
            (4 | 5, Some(poller), _) => poller.tick(),
            (6..=8, Some(poller), _) => {
                let [policy, decisions] = script.documents();
                let (kind, body) = script.one_of([
                    ("policy", &policy),
                    ("decisions", &decisions),
                    ("", &policy),
                ]);
                let status = script.one_of([b"200", b"200", b"304"]);
                poller.answer(kind, &script.spoil(status), &script.spoil(body));
            }
            (9, Some(poller), _) => poller.shut_down(),
            (_, _, Some(filter)) => {
                filter.request(script.headers());
                let cluster = envoy(|it| value(&it.headers, "x-ombre-cluster"));
                assert!(["", "one", "two"].contains(&&*cluster), "{cluster}");
            }
            _ => {}
        }
    }
    drop((poller, filter));
    let log = envoy(|it| it.log.clone());
    let asked = log.matches("a test asked for it; please report").count();
    assert_eq!(log.matches("4 ombre: panicked at").count(), asked, "{log}");
}

struct Script<'a>(Iter<'a, u8>);

impl Script<'_> {
    fn below(&mut self, end: usize) -> usize {
        self.0.next().map_or(0, |byte| usize::from(*byte) % end)
    }

    fn one_of<T: Copy, const N: usize>(&mut self, choices: [T; N]) -> T {
        choices[self.below(N)]
    }

    /// Mostly the good bytes; else none, a part, very many, or others.
    fn spoil(&mut self, good: &[u8]) -> Vec<u8> {
        match self.below(64) {
            1..=3 => Vec::new(),
            4..=6 => good[..self.below(good.len() + 1)].to_vec(),
            7 => good.repeat(100_000 / (good.len() + 1)),
            8..=12 => (0..self.below(48)).map(|_| self.below(256) as u8).collect(),
            _ => good.to_vec(),
        }
    }

    fn documents(&mut self) -> [Vec<u8>; 2] {
        let [of_policy, revision] = [4, 16].map(|end| self.below(end) as u64);
        let body = self.spoil(&DecisionTable::default().encode());
        [policy(of_policy), decisions(revision, of_policy, &body)]
    }

    fn headers(&mut self) -> Headers {
        let headers = (0..self.below(10)).map(|_| {
            let (name, value) = self.one_of(HEADERS);
            [name.into(), self.spoil(value.as_bytes())]
        });
        headers.collect()
    }
}
