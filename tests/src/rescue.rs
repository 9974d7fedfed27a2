//! What `ombre init` adds to `envoy/minimal.yaml` for `degrade.rescue`.

use ombre_plan::protection::RescuePair;
use serde_json::{Value, json};

use crate::envoy::{CANARY, Example, SECRET, STABLE};
use crate::feed::Feed;
use crate::stack::Setup;

/// The rescue of the demo's candidate.
pub fn pair() -> RescuePair {
    RescuePair {
        candidate: CANARY.to_owned(),
        stable: STABLE.to_owned(),
    }
}

/// Its clusters.
pub fn clusters() -> [Value; 3] {
    ombre_envoy::rescue::clusters(&pair(), 1, None)
}

/// Pieces of the file, each with its replacement.
pub fn edits() -> [(&'static str, String); 2] {
    const KEYS: &str = " map:\n";
    const CLUSTERS: &str = "\n  clusters:\n";
    let name = pair().cluster();
    let action = json!({ "action": { "name": name, "typed_config": {
        "@type": "type.googleapis.com/envoy.extensions.router.cluster_specifiers.matcher.v3.ClusterAction",
        "cluster": name,
    } } });
    let clusters = clusters().map(|cluster| format!("    - {cluster}\n"));
    [
        (KEYS, format!("{KEYS}{:34}{SECRET}/{name}: {action}\n", "")),
        (CLUSTERS, CLUSTERS.to_owned() + &clusters.concat()),
    ]
}

/// A stack that can rescue.
pub fn setup(feed: Feed, policy: &str) -> Setup {
    let setup = Setup::new(policy).feed(feed);
    if feed != Feed::File {
        return setup;
    }
    edits().iter().fold(
        setup.example(Example::Specifier),
        |setup, (piece, other)| setup.edit(piece, other),
    )
}
