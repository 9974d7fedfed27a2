//! An application for pods, with a page, its script, an event stream and a database.

use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context, Result};
use axum::extract::{Request, State};
use axum::http::{StatusCode, header};
use axum::response::sse::{Event, Sse};
use axum::response::{Html, IntoResponse, Response};
use axum::routing::get;
use axum::{Json, Router};
use clap::Parser;
use futures_util::stream;
use ombre_tests::process::Interrupt;
use serde_json::json;
use tokio::net::TcpListener;
use tokio::sync::RwLock;
use tokio::time::sleep;
use tokio_postgres::{Client, NoTls};

#[derive(Parser)]
#[command(disable_version_flag = true)]
struct Args {
    /// The version in its answers, and in the name of its script
    #[arg(long)]
    version: String,
    /// The name of a field of its orders
    #[arg(long, default_value = "total")]
    field: String,
    /// Its pod's label `track`
    #[arg(long, default_value = "")]
    track: String,
    /// It fails every order in a pod with this label
    #[arg(long)]
    broken_track: Option<String>,
    /// The database that each order queries
    #[arg(long)]
    database: Option<String>,
    /// The connections that it keeps open. Without any, each order opens one
    #[arg(long, default_value_t = 0)]
    pool: usize,
}

struct Shop {
    args: Args,
    pool: RwLock<Vec<Client>>,
}

#[tokio::main]
async fn main() -> Result<()> {
    let mut interrupt = Interrupt::listen()?;
    let args = Args::parse();
    let script = format!("/assets/index-B3xk9a{}.js", args.version);
    let page = Html(format!(
        r#"<!doctype html><script src="{script}"></script>"#
    ));
    let code = ([(header::CONTENT_TYPE, "text/javascript")], "start();");
    let shop = Arc::new(Shop {
        args,
        pool: RwLock::default(),
    });
    shop.fill_pool().await;
    let app = Router::new()
        .route("/", get(page))
        .route(&script, get(code))
        .route("/events", get(events))
        .route("/orders", get(orders).post(orders))
        .with_state(Arc::clone(&shop));
    let listener = TcpListener::bind("0.0.0.0:8080").await?;
    tokio::spawn(axum::serve(listener, app).into_future());
    loop {
        tokio::select! {
            () = interrupt.received() => return Ok(()),
            () = sleep(Duration::from_millis(500)) => shop.fill_pool().await,
        }
    }
}

impl Shop {
    async fn fill_pool(&self) {
        self.pool.write().await.retain(|it| !it.is_closed());
        while self.pool.read().await.len() < self.args.pool
            && let Ok(client) = self.connect().await
        {
            self.pool.write().await.push(client);
        }
    }

    async fn connect(&self) -> Result<Client> {
        let url = self.args.database.as_deref().context("no database")?;
        let (client, connection) = tokio_postgres::connect(url, NoTls).await?;
        tokio::spawn(connection);
        Ok(client)
    }

    async fn query(&self) -> Result<()> {
        match self.pool.read().await.first() {
            Some(client) => client.batch_execute("SELECT 1").await?,
            None if self.args.database.is_none() => {}
            None => self.connect().await?.batch_execute("SELECT 1").await?,
        }
        Ok(())
    }
}

/// Answers like the demo's upstream.
async fn orders(State(shop): State<Arc<Shop>>, request: Request) -> Response {
    let args = &shop.args;
    let is_read = axum::body::to_bytes(request.into_body(), usize::MAX)
        .await
        .is_ok();
    let is_broken = args.broken_track.as_ref() == Some(&args.track);
    let status = match is_read && !is_broken && shop.query().await.is_ok() {
        true => StatusCode::OK,
        false => StatusCode::INTERNAL_SERVER_ERROR,
    };
    let order = json!({ "version": args.version, "method": "", "path": "/orders", "headers": {}, &args.field: 5 });
    (status, Json(order)).into_response()
}

async fn events() -> impl IntoResponse {
    Sse::new(stream::unfold((), async |()| {
        sleep(Duration::from_millis(250)).await;
        Some((Ok::<_, Infallible>(Event::default().data("tick")), ()))
    }))
}
