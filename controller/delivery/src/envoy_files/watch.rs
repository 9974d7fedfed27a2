//! Follows what `ombre init` has written beside the policy, so that the status can tell when to run it again.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::time::Duration;

use ombre_envoy::check::Summary;
use ombre_envoy::model::Model;
use tokio::task::spawn_blocking;
use tokio::time::sleep;

use super::checksums;
use super::directory::{Directory, OUTPUT};
use super::source::Source;
use crate::envoys::config_watch::ConfigWatch;

const PAUSE: Duration = Duration::from_secs(1);

/// Runs as long as the runtime lives.
pub fn start(watch: &ConfigWatch, policies: &[PathBuf]) {
    for output in BTreeSet::from_iter(policies.iter().map(|it| it.with_file_name(OUTPUT))) {
        tokio::spawn(follow(watch.clone(), output));
    }
}

async fn follow(watch: ConfigWatch, output: PathBuf) {
    // The checksums also change with a copy of an RDS file.
    let files = [output.with_file_name(checksums::FILE), output.clone()];
    let mut seen = [None; 2];
    loop {
        let modified = files
            .each_ref()
            .map(|it| it.metadata().ok()?.modified().ok());
        if std::mem::replace(&mut seen, modified) != modified {
            let path = output.clone();
            let summary = spawn_blocking(move || summarize(&path)).await;
            watch.know_file(&output, summary.ok().flatten().unwrap_or_default());
        }
        sleep(PAUSE).await;
    }
}

/// `None` if the controller may not read it.
fn summarize(output: &Path) -> Option<Summary> {
    let directory = Directory::open(output.parent()?).ok()?;
    let source = Source::read(output, directory.flags.envoy_dir.as_deref()).ok()?;
    Some(Summary::of(&Model::of(&source.configuration)))
}
