//! The compatibility gate for workloads: this operator resumes the objects that each release's operator wrote.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::{env, fs};

use serde_json::{Value, json};

use super::cluster::{CANDIDATE, STABLE};
use super::simulation::{Event, Simulation};
use super::{HOLDS, committed, rests_on};
use crate::mesh::Kind;
use crate::settings::Hold;
use crate::testing::key;
use crate::workload::resources::{DEPLOYMENT, SERVICE};

const FILE: &str = "workloads.json";
/// The objects that the operator writes.
const OBJECTS: [(Kind, &str); 3] = [
    (DEPLOYMENT, STABLE),
    (DEPLOYMENT, CANDIDATE),
    (SERVICE, CANDIDATE),
];
/// The committed image, the state at the upgrade, and the image that runs in the end.
const STAGES: [(&str, &str, &str); 5] = [
    ("v0", "Stable", "v0"),
    ("v1", "Waiting", "v1"),
    ("v1", "Progressing", "v1"),
    ("v1", "Finishing", "v1"),
    ("broken", "FailedBack", "v0"),
];

fn fixtures() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("../../tests/compat")
}

fn objects(run: &Simulation) -> Value {
    json!(OBJECTS.map(|(kind, name)| run.cluster.get(kind, name)))
}

/// Puts a release's objects in place of those that this operator wrote.
fn upgrade(run: &mut Simulation, recorded: &Value) {
    for ((kind, name), object) in OBJECTS.iter().zip(recorded.as_array().unwrap()) {
        let listing = run.cluster.objects.get_mut(kind).unwrap();
        let items = listing.items.as_mut().unwrap();
        items.insert(key().sibling(name), Arc::new(object.clone()));
    }
    run.restart();
}

fn resume(recorded: &Value, hold: Hold) {
    for (image, state, last) in STAGES {
        let before = &recorded[format!("{hold:?} {state}")];
        let mut run = committed(hold, image, state);
        upgrade(&mut run, before);
        run.rounds_without(Event::Kubernetes, 3);
        assert!(run.state().starts_with(state), "{state}: {}", run.state());
        // Another template would restart the pods.
        for template in ["/0/spec/template", "/1/spec/template"] {
            assert_eq!(objects(&run).pointer(template), before.pointer(template));
        }
        run.rounds(30);
        rests_on(&mut run, last, hold == Hold::Pause || image != last);
    }
}

#[test]
fn released_workloads_resume_at_their_stage() {
    let releases = fs::read_dir(fixtures()).unwrap();
    let files =
        Vec::from_iter(releases.filter_map(|it| fs::read(it.unwrap().path().join(FILE)).ok()));
    assert!(!files.is_empty(), "no release has {FILE}");
    for file in files {
        for hold in HOLDS {
            resume(&serde_json::from_slice(&file).unwrap(), hold);
        }
    }
}

#[test]
#[ignore = "writes fixtures: run tests/compat/record"]
fn record() {
    let mut recorded = json!({});
    for hold in HOLDS {
        for (image, state, _) in STAGES {
            recorded[format!("{hold:?} {state}")] = objects(&committed(hold, image, state));
        }
    }
    let release = fixtures().join(env::var("OMBRE_RECORD").unwrap());
    fs::write(release.join(FILE), format!("{recorded}\n")).unwrap();
}
