//! What is disabled is disabled in every spelling that one of several servers reads as the same path. The servers are
//! written down here as models, each as its documentation and its behaviour behind Envoy say.
#![expect(clippy::expect_used, reason = "a test that cannot go on must stop")]

use std::cell::RefCell;
use std::collections::BTreeMap;

use ombre_language::compile::compile;
use ombre_language::load::load_text;
use ombre_language::policy::SlotTables;
use ombre_plan::active::ActivePlan;
use ombre_plan::decisions::{DecisionTable, ServiceDecision};
use ombre_plan::document::Revision;
use ombre_plan::headers::HeaderMap;
use ombre_plan::switches::Switches;
use ombre_plan::verdict::Verdict;
use proptest::collection::vec;
use proptest::prelude::*;
use proptest::sample::select;

/// The route `off` is disabled, and so is `/admin`.
const POLICY: &str = "
apiVersion: ombre/v1
services:
  - name: shop
    routes: [{ name: off, path: '/Shop/{id}/off' }, { name: rest, path: '/{*rest}' }]
    versions: [{ name: v1, cluster: c }]
    default: v1
";

/// What may stand between two words.
const BETWEEN: [&str; 24] = [
    "/",
    "/",
    "/",
    "/",
    "//",
    "\\",
    "%2f",
    "%5C",
    "/;/",
    "/;a=b/",
    "/;%2Fx/",
    "/;%2Fx%2F",
    "/.;/",
    "/%2e;x/",
    "/./",
    "/%20/",
    "/x/../",
    "/x/..;/",
    "/x/%2e%2e;/",
    "/x/..%2f",
    "/x%2F..%5c",
    "/x/..%3b/",
    "/x//..;/",
    "//host/",
];
/// Spellings of one word.
type Word = &'static [&'static str];

const ADMIN: Word = &[
    "admin",
    "Admin",
    "%61dmin",
    "admin;a=b",
    "admin%20",
    "admin.",
    "ADMIN%3bx",
    "%09admin",
];
const SHOP: Word = &["shop", "Shop", "%53hop", "shop;", "shop%20"];
const OFF: Word = &["off", "oFF", "o%66f", "off;x=%2F", "off."];
const ID: Word = &["7", "a%2Fb", "a%5Cb", "%", ";", "é"];
const DOTS: Word = &["..", "%2e%2e", ".", "%2E;", "..;"];
const PATHS: [&[Word]; 6] = [
    &[ADMIN],
    &[ADMIN, ID],
    &[SHOP, ID, OFF],
    &[SHOP, ID, OFF],
    &[ID, DOTS, ADMIN],
    &[ID, ADMIN],
];

fn spelling() -> impl Strategy<Value = String> {
    let words = select(&PATHS[..]).prop_flat_map(|path| {
        let word = |word: &Word| (select(&BETWEEN[..]), select(*word));
        path.iter().map(word).collect::<Vec<_>>()
    });
    (words, select(&["", "", "/", "%20", ";x", "//"][..])).prop_map(|(words, end)| {
        let words = words
            .into_iter()
            .map(|(between, word)| format!("{between}{word}"));
        format!(
            "/{}{end}",
            words.collect::<String>().trim_start_matches('/')
        )
    })
}

/// A server: the segments that it serves a path as.
type Server = fn(&str) -> Vec<String>;

const SERVERS: [(&str, Server); 6] = [
    // Parameters go first, then the path is decoded. `%2F` is refused unless it is configured.
    ("tomcat", |path| {
        resolve(&decode(&without_parameters(path)), true)
    }),
    ("nginx", |path| resolve(&decode(path), true)),
    // `new URL(request.url, base)`, and Express, which ignores case.
    ("node", |path| {
        let path = resolve(
            &behind_host(&path.replace('\\', "/")).replace("%2e", "."),
            false,
        );
        path.iter()
            .map(|segment| decode(segment).to_lowercase())
            .collect()
    }),
    ("go", |path| resolve(&decode(path), true)),
    // `parse_url`, then a file on a system that ignores case, blanks and dots at the end of a name.
    ("php", |path| {
        let path = resolve(&decode(&behind_host(path)).replace('\\', "/"), true);
        let name = |segment: &String| segment.trim_end_matches([' ', '.']).to_lowercase();
        path.iter().map(name).collect()
    }),
    // Spring's older matcher, which trims what is between two slashes.
    ("spring", |path| {
        let path = decode(&without_parameters(path));
        let names = path.split('/').map(str::trim).collect::<Vec<_>>().join("/");
        resolve(&names, true)
    }),
];

fn decode(text: &str) -> String {
    let mut bytes = Vec::new();
    let mut rest = text.as_bytes();
    while let [first, behind @ ..] = rest {
        let digits = behind
            .get(..2)
            .and_then(|digits| str::from_utf8(digits).ok());
        let byte = digits.and_then(|digits| u8::from_str_radix(digits, 16).ok());
        match byte.filter(|_| *first == b'%') {
            Some(byte) => {
                bytes.push(byte);
                rest = behind.get(2..).unwrap_or_default();
            }
            None => {
                bytes.push(*first);
                rest = behind;
            }
        }
    }
    String::from_utf8_lossy(&bytes).into_owned()
}

fn without_parameters(path: &str) -> String {
    let names = path
        .split('/')
        .map(|piece| piece.split(';').next().unwrap_or_default());
    names.collect::<Vec<_>>().join("/")
}

/// `/b` of `//a/b`.
fn behind_host(path: &str) -> String {
    let Some(host) = path.strip_prefix("//") else {
        return path.to_owned();
    };
    let path = host.trim_start_matches('/').split_once('/');
    format!("/{}", path.map(|(_, path)| path).unwrap_or_default())
}

/// Resolves dots. A server that does not merge slashes has empty segments.
fn resolve(path: &str, merges: bool) -> Vec<String> {
    let mut segments: Vec<String> = Vec::new();
    for segment in path.split('/').skip(1) {
        match segment {
            "." => {}
            "" if merges => {}
            ".." => drop(segments.pop()),
            segment => segments.push(segment.to_owned()),
        }
    }
    if !merges && segments.last().is_some_and(String::is_empty) {
        segments.pop();
    }
    segments
}

fn is_disabled(segments: &[String]) -> bool {
    let name = |at: usize| segments.get(at).map(String::as_str);
    // A server of the policy's route, which is as strict about case as the policy.
    let of_route = matches!(name(0), Some("Shop" | "shop")) && name(2) == Some("off");
    let has_id = name(1).is_some_and(|id| !id.is_empty());
    name(0) == Some("admin") || of_route && has_id && segments.len() == 3
}

fn active() -> ActivePlan {
    let policy = load_text(POLICY).expect("a good policy").policy;
    let plan = compile(&policy, &policy.slots(&SlotTables::default()));
    let shop = ServiceDecision {
        disabled_routes: vec![0],
        ..ServiceDecision::default()
    };
    let env = |key: &str| (key == "DISABLE_ROUTES").then(|| "/admin".to_owned());
    let mut active = ActivePlan::new(Switches::resolve(None, env).0);
    let decisions = DecisionTable {
        services: vec![shop],
    };
    active.replace(plan, Revision::new(1), decisions);
    active
}

thread_local! {
    static ACTIVE: RefCell<ActivePlan> = RefCell::new(active());
}

/// The `error` of the refusal.
fn refused(path: &str) -> Option<&'static str> {
    let headers = [(":method", "GET"), (":path", path), (":authority", "a")];
    let bytes = HeaderMap::encode(&headers);
    ACTIVE.with_borrow_mut(
        |active| match active.decide(HeaderMap::new(&bytes), || [0; 16]) {
            Verdict::Refuse(refusal) => Some(refusal.reason.name()),
            _ => None,
        },
    )
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 20_000, failure_persistence: None, ..ProptestConfig::default() })]

    #[test]
    fn disabled_path_is_disabled_for_every_server(path in spelling()) {
        let refused = refused(&path);
        for (server, read) in SERVERS {
            // Envoy has replaced these before.
            let served = read(&path.replace('\\', "/"));
            prop_assert!(refused.is_some() || !is_disabled(&served), "{} serves {} as {:?}", server, path, served);
        }
    }

    #[test]
    fn paths_with_one_reading_are_not_refused(names in vec(select(&["x", "shop", "off", "admins", "7", "a.b"][..]), 1..5)) {
        let path = format!("/{}", names.join("/"));
        let names: Vec<String> = names.into_iter().map(str::to_owned).collect();
        prop_assert_eq!(refused(&path).is_some(), is_disabled(&names), "{}", path);
    }
}

/// Without this the property above could hold because no server reads any of the paths as disabled.
#[test]
fn spellings_reach_disabled_paths_of_every_server() {
    use proptest::strategy::ValueTree;
    use proptest::test_runner::TestRunner;

    let mut runner = TestRunner::deterministic();
    let mut met: BTreeMap<&str, u32> = BTreeMap::new();
    for _ in 0..2_000 {
        let path = spelling().new_tree(&mut runner).expect("a path").current();
        for (server, read) in SERVERS {
            *met.entry(server).or_default() += u32::from(is_disabled(&read(&path)));
        }
        let refused = refused(&path).unwrap_or("none");
        *met.entry(refused).or_default() += 1;
    }
    let kinds = ["disabled_path", "disabled_route", "ambiguous_path", "none"];
    let servers = SERVERS.map(|(server, _)| server);
    for kind in kinds.iter().chain(&servers) {
        assert!(
            met.get(kind).is_some_and(|times| *times >= 50),
            "{kind}: {met:#?}"
        );
    }
}
