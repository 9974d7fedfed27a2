//! The route of a smoke test: a token that leads to one job's canary before it has users. It travels in the header of
//! the verification channel's token, which also the routes that skip the filter remove.

use std::sync::Arc;

use serde::{Deserialize, Serialize};

use crate::headers::HeaderMap;
use crate::outcomes::build_tag;
use crate::targeting::Client;
use crate::token::{STAGE_HEADER, SentToken, TokenHash, TokenPlan};

/// The token of a smoke test, as far as the controller and the filters know it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SmokeToken {
    /// In hex.
    hash: String,
    expires_ms: u64,
}

/// Where the requests with a token go.
#[derive(Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SmokeRoute {
    pub(crate) service: String,
    pub(crate) cluster: String,
    pub(crate) version: u8,
    pub(crate) id: u32,
    token: TokenPlan,
    expires_ms: u64,
}

/// A request of a smoke test that has not ended.
#[derive(Debug)]
pub(crate) struct SmokeRequest {
    pub(crate) route: Arc<SmokeRoute>,
    pub(crate) is_health_check: bool,
}

impl SmokeToken {
    /// A token that is valid until this time, in Unix milliseconds by Envoy's clock.
    pub fn new(hash: TokenHash, expires_ms: u64) -> Self {
        Self {
            hash: hash.to_string(),
            expires_ms,
        }
    }

    /// Tells the results of its test from those of another one.
    pub fn id(&self) -> u32 {
        build_tag(Some(&self.hash))
    }

    /// Its route to the version of a service that has this number and cluster.
    pub fn route(&self, service: &str, version: u8, cluster: &str) -> SmokeRoute {
        let hash = TokenHash::parse(&self.hash);
        SmokeRoute {
            service: service.to_owned(),
            cluster: cluster.to_owned(),
            version,
            id: self.id(),
            token: TokenPlan::new(STAGE_HEADER.to_owned(), hash.as_slice()),
            expires_ms: self.expires_ms,
        }
    }
}

impl SmokeRoute {
    /// Whether a request has the token in time. Only then is the clock read, which is a call of the host.
    #[cold]
    pub(crate) fn admits(&self, headers: HeaderMap<'_>, client: &dyn Client) -> bool {
        self.token.check(headers) == SentToken::Right
            && client.now_ms().is_some_and(|now| now < self.expires_ms)
    }
}
