//! Jobs whose deploy command succeeds, although it deploys nothing.

use std::sync::Arc;

use tokio::sync::watch;

use super::*;

const STALE: &str = "still runs another build";

/// A slot whose responses have the text that was sent last.
fn slot(text: &'static str) -> (watch::Sender<&'static str>, Router) {
    let (sender, receiver) = watch::channel(text);
    let receiver = Arc::new(receiver);
    (
        sender,
        Router::new().fallback(async move || *receiver.borrow()),
    )
}

#[tokio::test(flavor = "multi_thread")]
async fn old_process_that_holds_its_port_fails_the_job() -> Result<()> {
    let ((home, stable), (_canary, candidate)) = (slot("version 1.0.0"), slot("version 2.0.0"));
    let shop = Shop::start(stable, candidate).await?;
    let (_load, _operator) = (shop.users(&Ask::get("/"))?, shop.site.promoter("shop")?);
    let job = |build| format!("release shop --build {build} --ready-timeout 5s -- true");
    shop.site
        .prints(&job("2.0.0"), 1, &format!("home {STALE}"))?;
    home.send("version 2.0.0")?;
    shop.site.prints(&job("2.0.0"), 0, "stable on home")?;
    shop.site
        .prints(&job("3.0.0"), 1, &format!("canary {STALE}"))
}

#[tokio::test(flavor = "multi_thread")]
async fn moving_tag_is_released_again_only_on_request() -> Result<()> {
    let shop = Shop::with_filter(FilterKind::Wasm, json!({})).await?;
    let (_load, _operator) = (shop.users(&Ask::get("/"))?, shop.site.promoter("shop")?);
    let deployments = shop.site.path("deployments");
    fs::create_dir(&deployments)?;
    for (flags, code, words, deployed) in [
        ("latest", 0, "stable on home", 2),
        ("latest", 1, "pass `--retry` to release it again", 2),
        ("latest --retry", 0, "stable on home", 4),
    ] {
        let job = format!(
            "release shop --build {flags} -- mktemp -p {}",
            deployments.display()
        );
        shop.site.prints(&job, code, words)?;
        ensure!(fs::read_dir(&deployments)?.count() == deployed, "{flags}");
    }
    Ok(())
}
