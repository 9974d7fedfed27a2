//! Clients that hold a WebSocket or an event stream, and meet a build only if they reconnect.

use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU32, Ordering};
use std::time::Duration;

use ombre_tests::misbehaving::{Conduct, Misbehaving};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::task::JoinSet;
use tokio::time::sleep;

use super::*;

/// Only older streams are closed.
const ENDLESS: Duration = Duration::from_secs(61);

fn conduct(path: &str) -> Conduct {
    match path {
        "/socket" => Conduct::Upgrade,
        "/events" | "/complete" => Conduct::OpenStream,
        "/download" => Conduct::Stall,
        "/upload" => Conduct::Hang,
        _ => Conduct::Status(200),
    }
}

/// Connects again a second after each refusal, and after the end of its stream.
async fn hold(address: SocketAddr, ask: Ask) -> Result<()> {
    loop {
        let (mut stream, mut head) = (TcpStream::connect(address).await?, [0; 12]);
        stream.write_all(&ask.encode()).await?;
        stream.read_exact(&mut head).await?;
        if !head.ends_with(b"400") {
            drop(stream.read_to_end(&mut Vec::new()).await);
        }
        sleep(Duration::from_secs(1)).await;
    }
}

/// Sends all but the last `withheld` bytes of a request, and ends only if its connection does.
async fn transfer(address: SocketAddr, ask: Ask, withheld: usize) -> Result<()> {
    let (mut stream, request) = (TcpStream::connect(address).await?, ask.encode());
    stream
        .write_all(&request[..request.len() - withheld])
        .await?;
    stream.read_to_end(&mut Vec::new()).await?;
    Ok(())
}

async fn shop_with_streams(filter: FilterKind) -> Result<Shop> {
    let mut endless = route("/", "shop");
    endless["route"]["timeout"] = json!("0s");
    let upgrades = json!([{ "upgrade_type": "websocket" }]);
    let manager = json!({ "upgrade_configs": upgrades, "route_config": table(&json!([endless])) });
    Shop::with_filter(filter, manager).await
}

/// The requests that open a user's WebSocket and event stream.
fn streams_of(user: u32) -> [Ask; 2] {
    let get = |path| Ask::get(path).header("x-user-id", user.to_string());
    let socket = get("/socket").header("connection", "upgrade");
    [
        socket.header("upgrade", "websocket"),
        get("/events").header("accept", "text/event-stream"),
    ]
}

async fn refused_build_has_no_streams_after_the_verdict(filter: FilterKind) -> Result<()> {
    let shop = shop_with_streams(filter).await?;
    shop.site.prints("release shop --build r2", 0, "")?;
    let both = ["canary", "shop"];
    shop.site.is_served_by(&Ask::get("/"), &both).await?;
    let accepted = Arc::new(AtomicU32::new(0));
    let count = Arc::clone(&accepted);
    let _home = Misbehaving::in_place_of(&shop.site.upstreams[0], |path, _| conduct(path)).await?;
    let _canary = Misbehaving::in_place_of(&shop.canary, move |path, _| match path {
        "/socket" | "/events" => {
            count.fetch_add(1, Ordering::Relaxed);
            conduct(path)
        }
        _ => Conduct::Status(500),
    })
    .await?;
    let mut clients = JoinSet::new();
    for ask in (0..40).flat_map(streams_of) {
        let mut stream = TcpStream::connect(shop.site.traffic).await?;
        stream.write_all(&ask.encode()).await?;
        stream.read_exact(&mut [0; 12]).await?;
        clients.spawn(async move { drop(stream.read_to_end(&mut Vec::new()).await) });
    }
    // The controller learns of them with the next report.
    sleep(Duration::from_secs(2)).await;

    let _load = shop.users(&Ask::new("POST", "/orders"))?;
    shop.releases(2, "rolled back")?;
    let closed = std::iter::from_fn(|| clients.try_join_next()).count();
    let at_canary = accepted.load(Ordering::Relaxed) as usize;
    ensure!(
        closed == at_canary && closed > 0,
        "{closed} of {at_canary} streams are closed"
    );
    Ok(())
}

async fn streams_meet_the_build_before_home_does(filter: FilterKind) -> Result<()> {
    let shop = shop_with_streams(filter).await?;
    let (is_broken, accepted) = (Arc::new(AtomicBool::new(true)), Arc::new(AtomicU32::new(0)));
    let (refuses, count) = (Arc::clone(&is_broken), Arc::clone(&accepted));
    let _home = Misbehaving::in_place_of(&shop.site.upstreams[0], |path, _| conduct(path)).await?;
    let _canary = Misbehaving::in_place_of(&shop.canary, move |path, _| match path {
        "/socket" if refuses.load(Ordering::Relaxed) => Conduct::Status(400),
        "/socket" | "/events" => {
            count.fetch_add(1, Ordering::Relaxed);
            conduct(path)
        }
        _ => conduct(path),
    })
    .await?;

    let (mut holders, mut transfers) = (JoinSet::new(), JoinSet::new());
    for user in 0..40 {
        let of_user = |method, path| Ask::new(method, path).header("x-user-id", user.to_string());
        let events = |ask: Ask| ask.header("accept", "text/event-stream");
        for ask in streams_of(user) {
            holders.spawn(hold(shop.site.traffic, ask));
        }
        for (ask, withheld) in [
            (of_user("GET", "/download"), 0),
            (of_user("PUT", "/upload").body("two parts"), 5),
            (events(of_user("POST", "/complete")), 0),
        ] {
            transfers.spawn(transfer(shop.site.traffic, ask, withheld));
        }
    }
    sleep(ENDLESS).await;
    let _load = shop.users(&Ask::get("/"))?;
    shop.releases(2, "GET /socket: the stream was refused for")?;

    is_broken.store(false, Ordering::Relaxed);
    accepted.store(0, Ordering::Relaxed);
    shop.site.prints("release shop --build r3", 0, "")?;
    eventually(LONG, "clients reconnect to the build", async || {
        ensure!(accepted.load(Ordering::Relaxed) > 8, "not yet");
        Ok(())
    })
    .await?;
    let _operator = shop.site.promoter("shop")?;
    shop.site
        .prints("release shop --build r3 --wait", 0, "is promoted")?;
    ensure!(
        accepted.load(Ordering::Relaxed) <= 16,
        "{accepted:?} streams were closed"
    );
    ensure!(transfers.try_join_next().is_none(), "a transfer was reset");
    ensure!(holders.try_join_next().is_none(), "a client has failed");
    Ok(())
}

with_both_filters!(
    refused_build_has_no_streams_after_the_verdict,
    streams_meet_the_build_before_home_does
);
