//! Puts changed objects into the files of `init`. A file keeps its other documents as they are, with their comments.

use anyhow::ensure;
use serde_json::Value;

use crate::gateway::twins;
use crate::manifest::{identity, is_of_helm, objects, to_yaml};
pub use crate::outcome::{Change, File};
use crate::route::{Route, RouteKind};

const HEAD: &str = "# Written by `ombre init`.\n";

/// The text of a file with these changes. `existing` is its present content.
///
/// # Errors
/// When it has one of the objects in a form that `init` has not read, which would be lost.
pub fn render(existing: Option<&[u8]>, changes: &[&Change]) -> anyhow::Result<String> {
    let existing = existing.map(ombre_language::text::decode).transpose()?;
    let mut documents = existing.as_deref().map(split).unwrap_or_default();
    for change in changes {
        let text = match &change.text {
            Some(text) => text.clone(),
            None => to_yaml(std::slice::from_ref(&change.object))?,
        };
        match find(&documents, &change.object)? {
            None if documents.is_empty() => documents.push(format!("{HEAD}{text}")),
            None => documents.push(text),
            Some((_, found)) if found == [change.object.clone()] => {}
            Some((position, found)) => {
                let is_generated = match (&change.file, found.as_slice()) {
                    (File::Patch(_), [_]) => true,
                    (File::Route(_), [route]) => {
                        is_of_helm(route) || without_twins(route) == without_twins(&change.object)
                    }
                    _ => false,
                };
                ensure!(
                    is_generated || found == change.original.as_slice(),
                    "it exists, and differs from the input: remove it, pass it as the input, or name another directory with --out"
                );
                documents.splice(position..=position, [format!("{HEAD}{text}")]);
            }
        }
    }
    Ok(documents.join("---\n"))
}

fn without_twins(object: &Value) -> Value {
    let mut route = Route::new(RouteKind::Http, object);
    let adopted = twins::adopted(&route);
    twins::abandon(&mut route, &adopted);
    route.object
}

/// The position and the objects of the document that has an object.
fn find(documents: &[String], object: &Value) -> anyhow::Result<Option<(usize, Vec<Value>)>> {
    for (position, document) in documents.iter().enumerate() {
        let found = objects(document.as_bytes())?;
        if found
            .iter()
            .any(|other| identity(other) == identity(object))
        {
            return Ok(Some((position, found)));
        }
    }
    Ok(None)
}

pub(crate) fn split(text: &str) -> Vec<String> {
    let lines = Vec::from_iter(text.lines());
    let documents = lines
        .split(|line| line.trim_end() == "---")
        .filter(|lines| !lines.is_empty());
    documents.map(|lines| lines.join("\n") + "\n").collect()
}
