//! A failing v2 that is the candidate of a rollout at 0%, and has only the clients who ask for it.

use ombre_tests::upstream::Upstream;
use serde_json::json;

use super::*;

const ONLY_ALERTS: &str = "at 0%, a failing v2 only raises an alert";

fn candidate(name: &str) -> ServiceSettings {
    let service = ServiceSettings::new(name).without_slots();
    service.with("rollout: { candidate: v2, weight: 0 }")
}

fn validate_says_which_only_alerts(gateway: &Gateway) -> Result<()> {
    let mut validate = std::process::Command::new(ombre_tests::binaries::ombre()?);
    let output = validate
        .arg("validate")
        .arg(gateway.policy_path())
        .output()?;
    ensure!(output.status.success(), "{output:?}");
    let printed = String::from_utf8([output.stdout, output.stderr].concat())?;
    let lines = Vec::from_iter(printed.lines().filter(|it| it.contains(ONLY_ALERTS)));
    let is_true = matches!(lines[..], [line] if line.contains("alerting"));
    ensure!(is_true, printed);
    Ok(())
}

async fn only_alerts(story: Story<'_>) -> Result<()> {
    let begun = Instant::now();
    let [_own, clients] = story.begin(story.by_path()).await?;
    story.service.v2.set_faults(outage());
    let alert = story.alerts(&["version_failing"]).await?;
    let command = "ombre override send alerting v2 --to v1";
    ensure!(alert.contains(command), alert);
    let status = story.gateway.ombre("status alerting").await?;
    ensure!(status.contains(command), status);
    ensure!(clients.since(begun).iter().all(|it| it.is_from("v2")));
    Ok(())
}

async fn is_rolled_back(story: Story<'_>) -> Result<()> {
    story.allow_caching();
    let [_own, clients] = story.begin(story.by_path()).await?;
    story.service.v2.set_faults(outage());
    are_served_by(&clients, "v1").await?;
    let path = format!("/v1/services/{}", story.name);
    let release = story.gateway.controller.json(&path).await?;
    ensure!(text(&release, "/phase") == "failed_back", "{release:#}");
    is_not_stored(&story.gateway.is_served_by(&story.by_path(), "v1").await?)
}

async fn is_rolled_back_through_the_log(story: Story<'_>, store: &Upstream) -> Result<()> {
    story.version("v2", |_| true).await?;
    let change =
        json!([{ "src_ver": "v2", "dst_ver": "v1", "pk": "order/17", "payload": {}, "ts": 1 }]);
    let log = format!("/v1/services/{}/sync-log", story.name);
    let (status, answer) = story.gateway.controller.post(&log, &change).await?;
    ensure!(status == 200, "{status}: {answer}");
    ensure!(store.counts().total == 0, "the change was applied early");
    is_rolled_back(story).await?;
    let applied = store.counts();
    ensure!(applied.paths.get("/apply") == Some(&1), "{applied:?}");
    Ok(())
}

mod long {
    use super::*;

    #[tokio::test(flavor = "multi_thread")]
    async fn candidate_without_a_share_needs_degrade_to() -> Result<()> {
        let store = Upstream::start("store", ([127, 0, 0, 1], 0).into()).await?;
        let sync_log = format!(
            "degrade: {{ sync_log: {{ apply_url: 'http://{}/apply' }}, drain: {{ settle: 500ms }} }}",
            store.address()
        );
        let services = [
            candidate("alerting"),
            candidate("degrading").with_degrade_to(),
            candidate("synced").with_degrade_to().with(&sync_log),
        ];
        GatewaySettings::new(services)
            .run(async |gateway| {
                validate_says_which_only_alerts(gateway)?;
                tokio::try_join!(
                    only_alerts(Story::of(gateway, "alerting")?),
                    is_rolled_back(Story::of(gateway, "degrading")?),
                    is_rolled_back_through_the_log(Story::of(gateway, "synced")?, &store),
                )?;
                Ok(())
            })
            .await
    }
}
