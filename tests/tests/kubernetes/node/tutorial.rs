//! The commands of `docs/kubernetes/first-canary.md` in one shell. The node stands in for kind's.

use std::fs;

use anyhow::{Context, Result, ensure};
use ombre_tests::binaries::workspace;
use ombre_tests::kubernetes::Node;

use crate::manual::KUBERNETES_TUTORIAL;
use crate::manual::transcript::{blocks, matches};

/// The page's directory has the checkout's manifests, and the images of the programs under test. kind imports an archive like this.
const PROFILE: &str = r#"ln -s "$OMBRE/deploy" deploy
make() { :; }
kind() { [ "$1" != load ] || ctr images import --all-platforms --digests - <"$3"; }
trap 'kill $(jobs -p)' EXIT
"#;
/// Separates the outputs of the page's examples.
const MARK: &str = "==== ";
/// Precedes the output of an `sh` block, which the page does not show.
const END: &str = "---- ";

#[tokio::test]
async fn tutorial_promotes_one_image_and_rolls_another_back() -> Result<()> {
    Node::run(async |node| {
        let (mut script, mut examples) = (PROFILE.to_owned(), Vec::new());
        for block in blocks(&workspace().join(KUBERNETES_TUTORIAL))? {
            if block.language == "sh" {
                script += &format!("echo '{END}'\n{}", block.text);
                continue;
            }
            for example in block.examples()? {
                let command = example.command.replace("$?", "$code");
                let otherwise = if example.may_fail { " || code=$?" } else { "" };
                script += &format!(
                    "echo '{MARK}'; touch statuses.log; sort statuses.log | uniq -c >statuses-{}\n",
                    examples.len()
                );
                script += &format!("{{ {command}; }} 2>&1{otherwise}\n");
                examples.push(example);
            }
        }
        node.build_images().await?;
        let printed = node.shell(&script).await?;
        println!("{printed}");
        let outputs = Vec::from_iter(printed.split(MARK).skip(1));
        assert_eq!(outputs.len(), examples.len());
        for (example, output) in examples.iter().zip(outputs) {
            let (output, _) = output.split_once(END).unwrap_or((output, ""));
            ensure!(
                matches(&example.output, output),
                "`{}` printed:\n{output}",
                example.command
            );
        }

        let broken = examples
            .iter()
            .position(|it| it.command.ends_with(":broken"));
        let file = format!("statuses-{}", broken.context("no broken image")?);
        let before = fs::read_to_string(node.dir().join(file))?;
        // The first requests come before the port is forwarded.
        let statuses = Vec::from_iter(before.lines().filter(|it| !it.ends_with(" 000")));
        ensure!(
            matches!(statuses[..], [only] if only.ends_with(" 200")),
            before
        );
        Ok(())
    })
    .await
}
