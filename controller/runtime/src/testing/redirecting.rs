//! A server that redirects every request to another address on this machine, as an attacker would.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use axum::Router;
use axum::http::StatusCode;
use axum::http::header::LOCATION;
use reqwest::Url;
use tokio::net::TcpListener;

/// A running server. It ends with the test.
pub struct Redirecting {
    base: Url,
    followed: Arc<AtomicUsize>,
}

impl Redirecting {
    pub async fn start() -> Self {
        let followed = Arc::new(AtomicUsize::new(0));
        let counter = Arc::clone(&followed);
        let target = serve(Router::new().fallback(async move || {
            counter.fetch_add(1, Ordering::SeqCst);
        }))
        .await;
        let location = target.join("/healthcheck/fail?token=secret").unwrap();
        let answer = (
            StatusCode::TEMPORARY_REDIRECT,
            [(LOCATION, location.to_string())],
        );
        let base = serve(Router::new().fallback(async move || answer.clone())).await;
        Self { base, followed }
    }

    /// A URL that is redirected.
    pub fn url(&self, path: &str) -> Url {
        self.base.join(path).unwrap()
    }

    /// How many requests came to the other address.
    pub fn followed(&self) -> usize {
        self.followed.load(Ordering::SeqCst)
    }
}

async fn serve(app: Router) -> Url {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let url = format!("http://{}", listener.local_addr().unwrap());
    tokio::spawn(async move { axum::serve(listener, app).await });
    url.parse().unwrap()
}
