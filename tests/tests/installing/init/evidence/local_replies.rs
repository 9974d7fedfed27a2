//! An Envoy that turns its own errors into a 200, as gateways with an envelope do.

use ombre_tests::misbehaving::{Conduct, Misbehaving};

use super::*;

async fn behind_an_envelope(filter: FilterKind) -> Result<Shop> {
    let from_500 = json!({ "op": "GE", "value": { "default_value": 500, "runtime_key": "from" } });
    let mapper = json!({ "filter": { "status_code_filter": { "comparison": from_500 } }, "status_code": 200 });
    let mut impatient = route("/", "shop");
    impatient["route"]["timeout"] = json!("1s");
    let manager = json!({ "local_reply_config": { "mappers": [mapper] }, "route_config": table(&json!([impatient])) });
    Shop::with_filter(filter, manager).await
}

async fn failure_counts_whatever_its_status(filter: FilterKind) -> Result<()> {
    let shop = behind_an_envelope(filter).await?;
    let _home =
        Misbehaving::in_place_of(&shop.site.upstreams[0], |_, _| Conduct::Status(200)).await?;
    let requests = [Ask::get("/"), Ask::get("/cart"), Ask::new("POST", "/save")];
    let _load = users_of(&shop.site, &requests)?;

    let resets = |path: &str, _| {
        if path == "/save" {
            Conduct::Reset
        } else {
            Conduct::Status(200)
        }
    };
    let canary = Misbehaving::in_place_of(&shop.canary, resets).await?;
    shop.releases(2, "POST /save -> incomplete response (broken, UC)")?;
    drop(canary);
    shop.site
        .prints("release shop --build r3 --wait", 2, "(unreachable, UF")
}

async fn health_and_breaker_see_the_failure(filter: FilterKind) -> Result<()> {
    let Shop { mut site, canary } = behind_an_envelope(filter).await?;
    let save = Ask::new("POST", "/save");
    let _load = users_of(&site, std::slice::from_ref(&save))?;
    let home = Misbehaving::in_place_of(&site.upstreams[0], |_, _| Conduct::Reset).await?;
    eventually(LONG, "home is failing", async || {
        site.prints("status shop", 0, "home failed")
    })
    .await?;
    drop(home);

    let _home = Misbehaving::in_place_of(&site.upstreams[0], |_, _| Conduct::Status(204)).await?;
    let healthy = Misbehaving::in_place_of(&canary, |_, _| Conduct::Status(201)).await?;
    site.prints("release shop --build r2", 0, "")?;
    site.is_served_by(&save, &["201", "204"]).await?;
    site.stop_controller()?;
    drop(healthy);
    let _broken = Misbehaving::in_place_of(&canary, |_, _| Conduct::Reset).await?;
    // An open breaker still lets single requests try the candidate.
    eventually(LONG, "the breaker opens", async || {
        let statuses = served(site.traffic, &save).await?;
        let failed = statuses.iter().filter(|it| *it == "200").count();
        ensure!(failed < statuses.len() / 10, "{failed}");
        Ok(())
    })
    .await
}

with_both_filters!(
    failure_counts_whatever_its_status,
    health_and_breaker_see_the_failure
);
