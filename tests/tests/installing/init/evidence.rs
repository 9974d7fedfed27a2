//! Verdicts on responses whose status does not tell their result, with what `ombre init --canary` writes.

mod build_ids;
mod cors;
mod encodings;
mod json;
mod local_replies;
mod prometheus;
mod streams;

use axum::Router;
use ombre_plan::filter_kind::FilterKind;
use ombre_tests::load::{Load, Shot};
use ombre_tests::release::PACE;
use ombre_tests::upstream::Upstream;

use super::*;
use crate::releasing::shipping::verdicts::replace;

/// A service with a build in each slot.
struct Shop {
    site: Site,
    canary: Upstream,
}

impl Shop {
    async fn start(stable: Router, candidate: Router) -> Result<Self> {
        Self::behind(json!({}), stable, candidate).await
    }

    async fn behind(manager: Value, stable: Router, candidate: Router) -> Result<Self> {
        let shop = Self::with_filter(FilterKind::Wasm, manager).await?;
        shop.runs(stable, candidate).await?;
        Ok(shop)
    }

    /// `manager` gets a route to the service, unless it has routes.
    async fn with_filter(filter: FilterKind, mut manager: Value) -> Result<Self> {
        if manager.get("route_config").is_none() {
            manager["route_config"] = table(&json!([route("/", "shop")]));
        }
        let mut site = Site::new(&["shop"]).await?;
        let canary = canary::start_with(filter, &mut site, manager, "").await?;
        Ok(Self { site, canary })
    }

    async fn runs(&self, stable: Router, candidate: Router) -> Result<()> {
        replace(&self.site.upstreams[0], stable).await?;
        replace(&self.canary, candidate).await
    }

    fn users(&self, request: &Ask) -> Result<Load> {
        users_of(&self.site, std::slice::from_ref(request))
    }

    fn releases(&self, code: i32, expected: &str) -> Result<()> {
        self.site
            .prints("release shop --build r2 --wait", code, expected)
    }
}

/// 500 users, who send each of these requests in turn.
fn users_of(site: &Site, requests: &[Ask]) -> Result<Load> {
    let of_user = |user: u32| {
        let own = requests.iter().cloned();
        own.map(move |it| Shot::new("client", it.header("x-user-id", user.to_string()), None))
    };
    Load::start(site.traffic, 2, PACE, (0..500).flat_map(of_user).collect())
}
