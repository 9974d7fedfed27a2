//! Any headers, as the host's raw buffer and line by line, against a policy that uses everything. The upstream
//! only gets clusters, versions and groups of the policy.
#![no_main]

use std::cell::RefCell;
use std::fs;
use std::path::Path;

use libfuzzer_sys::fuzz_target;
use ombre_language::compile::compile;
use ombre_language::decisions::Decisions;
use ombre_language::load::{Files, SourceFile, load};
use ombre_language::policy::SlotTables;
use ombre_plan::active::ActivePlan;
use ombre_plan::document::Revision;
use ombre_plan::headers::HeaderMap;
use ombre_plan::switches::Switches;
use ombre_plan::verdict::{HeaderEdit, Verdict};

const CLUSTERS: [&str; 6] = [
    "shop_v1",
    "shop_v2",
    "shop_v23",
    "strict_v1",
    "strict_v2",
    "single_v1",
];
const GROUPS: [&str; 7] = [
    "checkout-flow-v2=control",
    "checkout-flow-v2=treatment",
    "look=plain",
    "look=dark",
    "look=off",
    "size=big",
    "only=one",
];

thread_local! {
    /// Without and with decisions.
    static WORKERS: RefCell<[ActivePlan; 2]> = RefCell::new([worker("{}"), worker(include_str!("everything.json"))]);
}

struct Beside;

impl Files for Beside {
    fn read(&self, _: &str, path: &str) -> Result<SourceFile, String> {
        let folder = Path::new(env!("CARGO_MANIFEST_DIR")).join("../language/tests/good");
        let text = fs::read_to_string(folder.join(path)).map_err(|error| error.to_string())?;
        let name = path.to_owned();
        Ok(SourceFile { name, text })
    }
}

fn worker(decisions: &str) -> ActivePlan {
    let text = include_str!("../../language/tests/good/everything.yaml").to_owned();
    let name = "everything.yaml".to_owned();
    let loaded = load(&[SourceFile { name, text }], &Beside).expect("a good policy");
    let plan = compile(&loaded.policy, &loaded.policy.slots(&SlotTables::default()));
    let decisions: Decisions = serde_json::from_str(decisions).expect("decisions");
    let decisions = decisions.table(&loaded.policy);
    let env = |key: &str| (key == "DISABLE_ROUTES").then(|| "/admin,/debug/x".to_owned());
    let mut active = ActivePlan::new(Switches::resolve(None, env).0);
    active.replace(plan, Revision::new(1), decisions);
    active
}

fuzz_target!(|data: &[u8]| {
    let Some((mode, data)) = data.split_first() else {
        return;
    };
    let buffer = if mode & 1 == 0 {
        data.to_vec()
    } else {
        let lines = data.split(|byte| *byte == b'\n');
        let headers = lines.filter_map(|line| {
            // The colon of a pseudo header belongs to its name.
            let at = line
                .iter()
                .skip(1)
                .position(|byte| *byte == b':')?
                .saturating_add(1);
            let (name, value) = line.split_at_checked(at)?;
            Some((name, value.get(1..)?.trim_ascii()))
        });
        HeaderMap::encode(&headers.collect::<Vec<_>>())
    };
    WORKERS.with_borrow_mut(|workers| {
        for active in workers {
            check(active.decide(HeaderMap::new(&buffer), || [7; 16]));
        }
    });
});

fn check(verdict: Verdict<'_>) {
    let mut routed = match verdict {
        Verdict::Pass => return,
        Verdict::Refuse(refusal) => {
            assert!(matches!(refusal.status, 400 | 404 | 406 | 503));
            let body = refusal.body();
            assert!(
                serde_json::from_str::<serde_json::Value>(&body).is_ok(),
                "{body}"
            );
            return;
        }
        Verdict::Route(routed) => routed,
    };
    let mut has_cluster = false;
    routed.write(|edit| {
        let (name, value) = match edit {
            HeaderEdit::Set(name, value) => (name, value),
            HeaderEdit::Remove(name) => (name, &b""[..]),
        };
        if name.starts_with("x-ombre-") {
            assert!(
                value.iter().all(|byte| matches!(byte, b' '..=b'~')),
                "{name}: {value:?}"
            );
        }
        let text = String::from_utf8_lossy(value);
        match name {
            "x-ombre-cluster" => {
                has_cluster = true;
                assert!(CLUSTERS.contains(&&*text), "{text}");
            }
            "x-ombre-group" => assert!(
                text.split(',').all(|group| GROUPS.contains(&group)),
                "{text}"
            ),
            "x-features" => {
                let read: Result<serde_json::Map<String, serde_json::Value>, _> =
                    serde_json::from_str(&text);
                assert!(read.is_ok(), "{text}");
            }
            "x-envoy-traffic-color" => {
                assert!((1..=32).contains(&value.len()), "{text}")
            }
            "baggage" => assert!(value.starts_with(b"traffic-color="), "{text}"),
            ":path" => assert!(value.starts_with(b"/"), "{text}"),
            _ => {}
        }
    });
    assert!(has_cluster);
}
