//! Secrets stay out of what ombre stores, shows and leaves for Git.

use std::process::Command;

use ombre_plan::filter_kind::FilterKind;
use ombre_tests::load::{Load, Shot};
use ombre_tests::release::PACE;

use super::*;

const RESET: &str = "/reset/9f8e7d6c5b4a39281706f5e4d3c2b1a0";

#[tokio::test(flavor = "multi_thread")]
async fn verdict_names_neither_a_token_nor_a_refusal_as_a_rescue() -> Result<()> {
    let (site, canary) = canary::releasing(FilterKind::Wasm).await?;
    canary.set_failing(RESET);
    site.upstreams[0].set_forbidden(Some(RESET));
    let of_user = |user: u32| Ask::get(RESET).header("x-user-id", user.to_string());
    let shots = (0..200).map(|user| Shot::new("user", of_user(user), None));
    let _load = Load::start(site.traffic, 2, PACE, shots.collect())?;
    site.prints("release shop --build r2 --wait", 2, "/reset/*")?;

    let token = RESET.trim_start_matches("/reset/");
    for line in ["why shop", "status shop -o json", "history shop -o json"] {
        let mut command = site.controller()?.cli(&Vec::from_iter(line.split(' ')))?;
        let text = String::from_utf8(command.output()?.stdout)?;
        ensure!(text.contains("/reset/*"), "{line}: {text}");
        ensure!(!text.contains(token), "{line}: {text}");
        ensure!(!line.starts_with("why") || !text.contains("rescued"), text);
    }
    for file in fs::read_dir(site.controller()?.state_dir())? {
        let path = file?.path();
        let bytes = fs::read(&path).unwrap_or_default();
        let has_token = String::from_utf8_lossy(&bytes).contains(token);
        ensure!(!has_token, "{} has the token", path.display());
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn git_takes_nothing_from_the_directories_of_ombre() -> Result<()> {
    let (site, _canary) = canary::releasing(FilterKind::Wasm).await?;
    let git = |arguments: &[&str]| {
        let mut git = Command::new("git");
        let output = git.current_dir(site.path("..")).args(arguments).output()?;
        ensure!(output.status.success(), "{output:?}");
        Ok(String::from_utf8(output.stdout)?)
    };
    git(&["init"])?;
    let taken = git(&["add", "-A", "--dry-run"])?;
    ensure!(taken.contains("site/policy.yaml"), taken);
    ensure!(
        !taken.contains("'state/") && !taken.contains("'run/"),
        taken
    );
    Ok(())
}
