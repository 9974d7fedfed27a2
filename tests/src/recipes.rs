//! The recipes of `docs/routing/recipes.md`, so that tests run what the page says.

use anyhow::{Context, Result};

use crate::binaries;

/// The first code block in this language under a heading.
pub(crate) fn block(heading: &str, language: &str) -> Result<String> {
    let path = binaries::workspace().join("docs/routing/recipes.md");
    let page = std::fs::read_to_string(path)?;
    let section = page.split_once(&format!("### {heading}\n"));
    let (_, section) = section.with_context(|| format!("no recipe `{heading}`"))?;
    let block = section
        .split_once(&format!("```{language}\n"))
        .and_then(|(_, rest)| rest.split_once("```"));
    let (block, _) = block.context("the recipe has no block")?;
    Ok(block.to_owned())
}

/// A policy with the recipe under this heading, for one service with v1 and the candidate v2.
///
/// # Errors
/// When the page has no such recipe.
pub fn policy(heading: &str, more: &str) -> Result<String> {
    let block = block(heading, "yaml")?;
    let mut text = "apiVersion: ombre/v1\nservices:\n  - name: shop\n".to_owned();
    for line in block.lines().chain(more.lines()) {
        text += &format!("    {line}\n");
    }
    let rest = [
        ("routes", r#"[{ name: all, path: "/{*rest}" }]"#),
        (
            "versions",
            "[{ name: v1, cluster: demo_v1 }, { name: v2, cluster: demo_v2 }]",
        ),
        ("default", "v1"),
        ("rollout", "{ candidate: v2, weight: 50 }"),
    ];
    for (key, value) in rest {
        if !text.contains(&format!("    {key}:")) {
            text += &format!("    {key}: {value}\n");
        }
    }
    Ok(text)
}
