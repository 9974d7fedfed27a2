//! The encoding of documents never changes within their format, because the last release's filters read them in a rolling
//! upgrade. If a test fails, append a section instead: see `docs/decisions/0016-documents-keep-their-format.md`.

#![expect(clippy::expect_used, reason = "a test that cannot go on must stop")]

use std::fs;
use std::path::{Path, PathBuf};

use ombre_language::compile::compile;
use ombre_language::load::{Files, SourceFile, load};
use ombre_language::policy::SlotTables;
use ombre_plan::decisions::{DecisionTable, Freeze, FreezeEnd, ServiceDecision};
use ombre_plan::document::{FORMAT, Kind, Revision, open, seal};
use ombre_plan::plan::Plan;
use ombre_plan::share::Share;

const REVISION: Revision = Revision::new(1_700_000_000_123);

struct Good;

impl Files for Good {
    fn read(&self, _: &str, path: &str) -> Result<SourceFile, String> {
        let text = fs::read_to_string(folder("good").join(path));
        let name = path.to_owned();
        let text = text.map_err(|error| error.to_string())?;
        Ok(SourceFile { name, text })
    }
}

fn folder(name: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR"))
        .join("tests")
        .join(name)
}

/// Decisions with every field, and every variant of an enum.
fn decisions() -> DecisionTable {
    let freeze = |end| Freeze {
        version: 1,
        retry_after: 30,
        end,
    };
    DecisionTable {
        services: vec![
            ServiceDecision::default(),
            ServiceDecision {
                share: Some(Share::whole_percent(25)),
                degraded: vec![(1, 0), (2, 0)],
                frozen: vec![
                    freeze(FreezeEnd::At(REVISION.get())),
                    freeze(FreezeEnd::Lease {
                        turn: 7,
                        millis: 35_000,
                    }),
                    freeze(FreezeEnd::Prepared { turn: 7 }),
                ],
                disabled_routes: vec![3, 300],
                ..ServiceDecision::default()
            },
        ],
    }
}

/// The fixture of this name. `OMBRE_BLESS=1` writes one that is missing, and never changes one.
fn fixture(name: &str, now: impl FnOnce() -> Vec<u8>) -> Vec<u8> {
    let path = folder("formats").join(name);
    if std::env::var_os("OMBRE_BLESS").is_some() && !path.exists() {
        fs::write(&path, now()).expect("written");
    }
    fs::read(&path).expect("a fixture: read the top of this file")
}

#[test]
fn policy_keeps_its_encoding() {
    let sealed = fixture(&format!("{FORMAT}.policy"), || {
        let source = Good.read("", "everything.yaml").expect("fixture");
        let policy = load(&[source], &Good).expect("good").policy;
        let plan = compile(&policy, &policy.slots(&SlotTables::default()));
        seal(Kind::Policy, REVISION, REVISION, &plan.encode(&decisions()))
    });
    let document = open(&sealed).expect("the envelope never changes");
    let decoded = Plan::decode(document.body);
    let (plan, table) = decoded.expect("a policy of this format: read the top of this file");
    assert_eq!(table, decisions());
    let is_same = plan.encode(&table) == document.body;
    assert!(is_same, "another encoding: read the top of this file");
}

#[test]
fn decisions_keep_their_encoding() {
    let body = decisions().encode();
    let kept = fixture("decisions", || body.clone());
    assert_eq!(body, kept, "read the top of this file");
    assert_eq!(DecisionTable::decode(&kept), Ok(decisions()));
}
