//! Sessions and sign-in links in the store. Clients without any proof cause these lookups, so only one at a time competes
//! with the release loop for the database.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use ombre_runtime::clock::wall;
use ombre_runtime::store::access::{StoreAccess, StoreUnavailable};
use ombre_store::{SessionKind, Store, StoreError, StoredSession};
use parking_lot::Mutex;
use tokio::time::timeout;

use super::identity::Proven;
use super::token::TokenHash;

/// A sign-out at another controller holds here after this time.
const CACHED: Duration = Duration::from_secs(2);
/// A known session waits this long for a database that hangs, or behind the guesses of strangers.
const PATIENCE: Duration = Duration::from_millis(500);
/// It goes on this long without the database, where it may have ended.
const UNCONFIRMED: Duration = Duration::from_secs(300);

/// All sessions.
pub struct Sessions {
    store: Arc<StoreAccess>,
    turn: Arc<tokio::sync::Mutex<()>>,
    /// Sessions that the store had, and when it was asked.
    cache: Mutex<BTreeMap<TokenHash, (Proven, Instant)>>,
}

impl Sessions {
    /// The sessions in this store.
    pub fn new(store: Arc<StoreAccess>) -> Self {
        Self {
            store,
            turn: Arc::default(),
            cache: Mutex::default(),
        }
    }

    /// Stores a session or a link of this principal.
    pub async fn begin(
        &self,
        kind: SessionKind,
        hash: TokenHash,
        principal: &str,
        proven: &Proven,
    ) -> Result<(), StoreUnavailable> {
        let session = StoredSession {
            principal: principal.to_owned(),
            identity: serde_json::json!(proven.identity).to_string(),
            expires: proven.expires,
        };
        self.ask(move |store| store.save_session(kind, &hash.to_string(), &session, wall()))
            .await
    }

    /// What the session of a browser proves, unless it has ended. While the database is away, sessions that this controller
    /// knows go on for a while: the console is where people learn of that.
    pub async fn find(&self, hash: TokenHash) -> Result<Option<Proven>, StoreUnavailable> {
        let cached = self.cache.lock().get(&hash).cloned();
        let cached = cached
            .filter(|(proven, asked)| proven.expires > wall() && asked.elapsed() < UNCONFIRMED);
        if let Some((proven, asked)) = &cached
            && asked.elapsed() < CACHED
        {
            return Ok(Some(proven.clone()));
        }
        let stored = self.ask(move |store| store.session(SessionKind::Browser, &hash.to_string()));
        let stored = match cached {
            None => stored.await?,
            Some((proven, _)) => match timeout(PATIENCE, stored).await {
                Ok(Ok(stored)) => stored,
                Ok(Err(_)) | Err(_) => return Ok(Some(proven)),
            },
        };
        let found = stored.and_then(valid);
        let (mut cache, now) = (self.cache.lock(), wall());
        cache.retain(|known, (proven, _)| *known != hash && proven.expires > now);
        cache.extend(found.clone().map(|proven| (hash, (proven, Instant::now()))));
        Ok(found)
    }

    /// Ends a session or a link, and returns what it proved.
    pub async fn end(
        &self,
        kind: SessionKind,
        hash: TokenHash,
    ) -> Result<Option<Proven>, StoreUnavailable> {
        let taken = self
            .ask(move |store| store.take_session(kind, &hash.to_string()))
            .await;
        self.cache.lock().remove(&hash);
        Ok(taken?.and_then(valid))
    }

    async fn ask<T: Send + 'static>(
        &self,
        work: impl FnOnce(&Store) -> Result<T, StoreError> + Send + 'static,
    ) -> Result<T, StoreUnavailable> {
        let turn = Arc::clone(&self.turn).lock_owned().await;
        let done = self.store.run(move |store| {
            // The thread keeps the turn, also when the client disconnects.
            let _turn = turn;
            store.write_as_peer(work)
        });
        done.await
    }
}

fn valid(stored: StoredSession) -> Option<Proven> {
    let (identity, expires) = (serde_json::from_str(&stored.identity).ok()?, stored.expires);
    (expires > wall()).then_some(Proven { identity, expires })
}

#[cfg(test)]
mod tests {
    use ombre_release::duration::Millis;
    use ombre_runtime::testing::stores::unopened_postgres;

    use super::*;
    use crate::identity::{Identity, OidcUser};

    #[tokio::test]
    async fn known_session_lasts_five_minutes_without_the_database() {
        let (sessions, hash) = (
            Sessions::new(unopened_postgres().into()),
            TokenHash::of(b"a"),
        );
        let proven = Proven {
            identity: Identity::User(OidcUser {
                issuer: "https://id.example".to_owned(),
                name: "ann".to_owned(),
                groups: Default::default(),
            }),
            expires: wall().after(Millis::from_secs(3600)),
        };
        for (seconds, holds) in [(240, true), (300, false)] {
            let confirmed = Instant::now()
                .checked_sub(Duration::from_secs(seconds))
                .unwrap();
            sessions
                .cache
                .lock()
                .insert(hash, (proven.clone(), confirmed));
            let found = sessions.find(hash).await;
            assert_eq!(matches!(found, Ok(Some(_))), holds, "{seconds} s");
        }
    }
}
