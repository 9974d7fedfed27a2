//! Counting between releases changes nothing for clients and upstreams, and claims nothing that it cannot count.

use super::*;

#[tokio::test(flavor = "multi_thread")]
async fn counting_between_releases_changes_no_header() -> Result<()> {
    let services = [
        ServiceSettings::new("plain")
            .without_slots()
            .with("degrade: null"),
        ServiceSettings::new("counted")
            .without_slots()
            .with_degrade_to(),
        ServiceSettings::new("slots").with_degrade_to(),
    ];
    GatewaySettings::new(services)
        .run(async |gateway| {
            let plain = headers(Story::of(gateway, "plain")?).await?;
            for name in ["counted", "slots"] {
                let story = Story::of(gateway, name)?;
                let _clients = story.begin(story.by_path()).await?;
                let own = headers(story).await?;
                ensure!(own == plain, "{own:#?}\n{plain:#?}");
            }
            Ok(())
        })
        .await
}

/// What the upstreams receive and the client gets for several requests, without what differs between any two services.
async fn headers(story: Story<'_>) -> Result<Vec<String>> {
    const VARYING: [&str; 5] = [
        "x-ombre-version",
        "content-length",
        "date",
        "x-envoy-upstream-service-time",
        "x-request-id",
    ];
    story.allow_caching();
    let requests = [
        story.service.get("/cart").header("accept-encoding", "gzip"),
        story
            .service
            .get("/cart")
            .header("sec-fetch-mode", "navigate"),
        Ask::new("POST", V2_PATH).host(story.name).body("{}"),
        story.by_path(),
        story.by_accept(),
    ];
    let mut lines = Vec::new();
    for request in requests {
        let answer = story
            .gateway
            .ask(&request.header("x-user-id", "ann"))
            .await?;
        for (name, value) in answer.echo()?.headers.into_iter().chain(answer.headers) {
            let value = match VARYING.contains(&&*name) {
                true => String::new(),
                false => value.replace(story.name, "SERVICE").replace("home", "v1"),
            };
            lines.push(format!("{name}: {value}"));
        }
    }
    Ok(lines)
}

mod wasm {
    use ombre_plan::filter_kind::FilterKind;
    use ombre_tests::binaries;
    use ombre_tests::previous::gunzip;

    use super::*;

    #[tokio::test(flavor = "multi_thread")]
    async fn older_filter_is_shown_as_not_counted() -> Result<()> {
        let older = tempfile::NamedTempFile::new()?;
        let packed = binaries::workspace().join("tests/compat/05c0a47/ombre.wasm.gz");
        gunzip(&packed, older.path())?;
        let settings = GatewaySettings {
            filter: FilterKind::Wasm,
            filter_file: Some(older.path().to_owned()),
            ..GatewaySettings::new([ServiceSettings::new("shop").with_degrade_to()])
        };
        settings
            .run(async |gateway| {
                let story = Story::of(gateway, "shop")?;
                story.service.v2.set_faults(outage());
                let begun = Instant::now();
                let clients = story.clients(story.by_path());
                let v2 = story.version("v2", |it| it.health == "not_counted").await?;
                ensure!(v2.share.is_none() && v2.traffic.errors.is_none(), "{v2:#?}");
                let uncounted = story.health().await?.uncounted_envoys;
                ensure!(
                    matches!(&uncounted[..], [one] if one.contains("envoy-1")),
                    "{uncounted:?}"
                );
                let status = gateway.ombre("status").await?;
                ensure!(
                    status.contains("not counted: the requests at the Envoy"),
                    status
                );
                next_requests(&clients, 10).await?;
                ensure!(clients.since(begun).iter().all(|it| it.is_from("v2")));
                Ok(())
            })
            .await
    }
}
