//! Counting between releases changes nothing for clients and upstreams, and claims nothing that it cannot count.

use std::path::Path;

use axum::Router;
use axum::body::Bytes;
use axum::http::request::Parts;
use axum::http::{Response, StatusCode};
use axum::response::IntoResponse;
use axum::routing::post;
use ombre_tests::http;
use tokio::net::UnixListener;
use tokio::task::JoinSet;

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

#[tokio::test(flavor = "multi_thread")]
async fn envoy_whose_reports_do_not_arrive_is_shown_as_not_counted() -> Result<()> {
    GatewaySettings::new([ServiceSettings::new("shop").with_degrade_to()])
        .run(async |gateway| {
            let socket = gateway.controller.local_socket();
            let _proxy = without_reports(&socket, &socket.with_file_name("proxy.sock"))?;
            let config = gateway.envoy.config()?;
            let config = config.replace("delivery.sock", "proxy.sock");
            gateway.envoy.restart_with(&config)?;
            gateway.envoy.ready().await?;
            let story = Story::of(gateway, "shop")?;
            gateway.is_served_by(&story.by_path(), "v2").await?;
            story.version("v2", |it| it.health == "not_counted").await?;

            story.service.v2.set_faults(outage());
            let begun = Instant::now();
            let clients = story.clients(story.by_path());
            next_requests(&clients, 30).await?;
            ensure!(clients.since(begun).iter().all(|it| it.is_from("v2")));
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
            Ok(())
        })
        .await
}

/// Serves at `path` a proxy for the controller's socket that lacks the route of the reports.
fn without_reports(controller: &Path, path: &Path) -> Result<JoinSet<std::io::Result<()>>> {
    let client = http::local_client(controller)?;
    let forward = async move |head: Parts, body: Bytes| {
        let request = client.request(head.method, format!("http://controller{}", head.uri));
        match request.headers(head.headers).body(body).send().await {
            Ok(response) => Response::<reqwest::Body>::from(response).into_response(),
            Err(_) => StatusCode::BAD_GATEWAY.into_response(),
        }
    };
    let proxy = Router::new()
        .route("/v1/delivery/outcomes", post(StatusCode::NOT_FOUND))
        .fallback(forward);
    let mut task = JoinSet::new();
    task.spawn(axum::serve(UnixListener::bind(path)?, proxy).into_future());
    Ok(task)
}
