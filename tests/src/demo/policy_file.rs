//! The policy file that people edit in the demo.

use std::path::{Path, PathBuf};

use anyhow::{Context, Result};
use serde_json::Value;

use super::shoppers;
use crate::binaries;

/// `file:line:column: path: message`, as far as the place is known.
pub(super) fn place(problem: &Value) -> String {
    let part = |name| match problem.get(name) {
        Some(Value::String(text)) if !text.is_empty() => Some(text.clone()),
        Some(Value::Number(number)) => Some(number.to_string()),
        _ => None,
    };
    let place = ["file", "line", "column"].into_iter().filter_map(part);
    let place = place.collect::<Vec<_>>().join(":");
    let parts = [Some(place), part("path"), part("message")];
    parts.into_iter().flatten().collect::<Vec<_>>().join(": ")
}

/// The directory with a fresh copy of the policy; an edited one of an earlier run is kept beside.
pub(super) fn prepare(dir: &Path) -> Result<PathBuf> {
    let state = dir.join("state");
    let policy = dir.join("policy.yaml");
    std::fs::create_dir_all(&state)
        .and_then(|()| std::fs::remove_dir_all(&state))
        .with_context(|| format!("`{}` cannot be written", dir.display()))?;
    for file in ["ombre.log", "envoy.log", "run/last-known"] {
        // There is none the first time.
        std::fs::remove_file(dir.join(file)).ok();
    }
    let example = binaries::workspace().join("envoy/demo-policy.yaml");
    let mut text = std::fs::read(&example)
        .with_context(|| format!("`{}` cannot be read", example.display()))?;
    text.extend(format!("\n{}", shoppers::experiment()).bytes());
    if std::fs::read(&policy).is_ok_and(|edited| edited != text) {
        std::fs::rename(&policy, dir.join("policy.previous.yaml"))?;
    }
    std::fs::write(&policy, text)?;
    Ok(policy)
}
