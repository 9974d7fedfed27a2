//! A real program whose new process has no data, and never gets any.

mod long {
    use std::collections::BTreeSet;

    use ombre_tests::prometheus::Prometheus;

    use super::super::*;

    const QUERIES: [&str; 4] = [
        "/api/v1/query?query=up",
        "/api/v1/targets",
        "/api/v1/label/job/values",
        "/api/v1/status/buildinfo",
    ];

    #[tokio::test(flavor = "multi_thread")]
    async fn empty_prometheus_is_promoted_by_the_command_that_its_refusal_prints() -> Result<()> {
        let mut site = Site::new(&["shop"]).await?;
        let (ports, dirs) = (
            [Port::free()?, Port::free()?],
            [tempfile::tempdir()?, tempfile::tempdir()?],
        );
        let [home, canary] = ports.each_ref().map(Port::address);
        site.route(&json!([route("/", "shop")]))?;
        let replaced = site.upstreams[0].address().port();
        site.edit(
            "envoy.yaml",
            &replaced.to_string(),
            &home.port().to_string(),
        )?;
        site.init("envoy.yaml", &["--canary", &format!("shop={canary}")])?;
        site.edit("policy.yaml", "within: 5m", "within: 1m, watch: 1s")?;
        site.serve().await?;
        site.run_envoy("ombre-envoy.yaml").await?;
        let mut slots = Vec::new();
        for ((port, dir), targets) in ports.into_iter().zip(&dirs).zip([&[site.admin][..], &[]]) {
            let mut slot = Prometheus::start(port, targets, dir.path())?;
            slot.ready().await?;
            slots.push(slot);
        }
        eventually(LONG, "home has data", async || {
            let answer = slots[0].json(QUERIES[0]).await?;
            answer
                .pointer("/data/result/0")
                .map(drop)
                .context("no series")
        })
        .await?;
        let calls =
            QUERIES.map(|it| Ask::get(it).header("accept-encoding", "gzip, deflate, br, zstd"));
        let _load = users_of(&site, &calls)?;

        let release = |flags: &[&str]| {
            let mut job = site
                .controller()?
                .cli(&["release", "shop", "--build", "r2", "--wait"])?;
            let output = job.args(flags).output()?;
            let printed = String::from_utf8([output.stdout, output.stderr].concat())?;
            anyhow::Ok((output.status.code(), printed))
        };
        let (code, refusal) = release(&[])?;
        println!("{refusal}");
        ensure!(code == Some(2) && refusal.contains("is empty for"), refusal);
        let declared =
            BTreeSet::from_iter(refusal.split('\'').filter(|it| it.starts_with("empty ")));
        let flags = declared
            .into_iter()
            .flat_map(|it| ["--expect", it])
            .chain(["--retry"]);
        let (code, verdict) = release(&Vec::from_iter(flags))?;
        println!("{verdict}");
        ensure!(code == Some(0), verdict);
        Ok(())
    }
}
