//! The controller's memory while one line of a long list of ids changes again and again.

use std::time::Duration;

use anyhow::{Result, ensure};
use ombre_tests::poll::eventually;
use ombre_tests::release::{LONG, SHOP};
use ombre_tests::stack::{Setup, Stack};
use serde_json::json;
use tokio::time::sleep;

use crate::statistics::median;
use crate::{memory, report};

const RULE: &str = "    audiences: { listed: { header: x-tenant, in_file: ids.txt } }
    rules: [{ audience: listed, version: v2 }]
";
const IDS: u32 = 250_000;
const EDITS: u32 = 25;
/// The edits at each end that are compared.
const COMPARED: usize = 5;

pub(crate) async fn measure() -> Result<()> {
    let ids = String::from_iter((1..IDS).map(|id| format!("{id:08x}-0000-4000-8000-{id:012}\n")));
    let edit_all = async |stack: &mut Stack| {
        let mut sizes = Vec::new();
        for edit in 0..EDITS {
            sizes.push(size_after(stack, &format!("{ids}edit-{edit}\n")).await?);
        }
        Ok(sizes)
    };
    let sizes = Setup::new(&format!("{SHOP}{RULE}"))
        .file("ids.txt", &ids)
        .run(edit_all)
        .await?;
    let [first, last] = [
        sizes.chunks(COMPARED).next(),
        sizes.rchunks(COMPARED).next(),
    ]
    .map(|end| median(end.unwrap_or_default().to_vec()));
    let text = format!(
        "- controller with {IDS} ids: {first:.0} MB in the first {COMPARED} of {EDITS} edits, {last:.0} MB in the last, ratio {:.2}\n",
        last / first
    );
    print!("{text}");
    report::write("edits", &text, &json!({ "megabytes": sizes }))
}

/// In megabytes.
async fn size_after(stack: &mut Stack, ids: &str) -> Result<f64> {
    let revision = async || {
        anyhow::Ok(
            stack
                .controller
                .json("/v1/status")
                .await?
                .pointer("/policy/revision")
                .cloned(),
        )
    };
    let before = revision().await?;
    stack.write_file("ids.txt", ids)?;
    eventually(LONG, "the edit is published", async || {
        ensure!(revision().await? != before);
        Ok(())
    })
    .await?;
    // The edit is still being compared for the history.
    sleep(Duration::from_secs(1)).await;
    Ok(memory::of(stack.controller.process().id())? / 1e6)
}
