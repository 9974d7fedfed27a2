//! An Envoy that turns its own errors into a 200, as gateways with an envelope do.

use ombre_tests::misbehaving::{Conduct, Misbehaving};

use super::*;

async fn failure_counts_whatever_its_status(filter: FilterKind) -> Result<()> {
    let from_500 = json!({ "op": "GE", "value": { "default_value": 500, "runtime_key": "from" } });
    let mapper = json!({ "filter": { "status_code_filter": { "comparison": from_500 } }, "status_code": 200 });
    let mut impatient = route("/", "shop");
    impatient["route"]["timeout"] = json!("1s");
    let manager = json!({ "local_reply_config": { "mappers": [mapper] }, "route_config": table(&json!([impatient])) });
    let shop = Shop::with_filter(filter, manager).await?;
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

with_both_filters!(failure_counts_whatever_its_status);
