//! Asks the controller that leads, through the database, and waits for its answer.

use std::sync::Arc;
use std::time::{Duration, Instant};

use ombre_store::{Question, Request, Store, StoreError};
use tokio::runtime::Handle;
use tokio::time::sleep;

use super::{StoreAccess, StoreUnavailable};

/// The time between two looks at the answer.
const PAUSE: Duration = Duration::from_millis(50);
/// A leader takes up a request within this time, or never.
const PATIENCE: Duration = Duration::from_secs(30);
/// How long the leader may work on it beside that.
const LONGEST: Duration = Duration::from_secs(60);

/// Why there is no answer.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum AskError {
    /// Nobody took it up, and nobody will.
    #[error("there is no leader at the moment, and nothing was done: try again")]
    NoLeader,
    /// The leader may have done it.
    #[error("the leader did not respond: check `ombre history` before retrying")]
    Unknown,
}

/// A request to the leader. One that is given up is taken back, if nobody works on it.
struct Asked {
    store: Arc<StoreAccess>,
    id: String,
    is_answered: bool,
}

impl StoreAccess {
    /// Asks the leader. What it has not taken up after half a minute never happens.
    pub async fn ask_leader(
        self: &Arc<Self>,
        question: Question,
        body: Vec<u8>,
    ) -> Result<Vec<u8>, AskError> {
        let mut asked = Asked {
            store: Arc::clone(self),
            id: id(),
            is_answered: false,
        };
        let sent = asked.share(move |store, id| store.ask_leader(id, question, &body));
        if sent.await.is_err() {
            // It may have arrived all the same.
            return asked.give_up().await;
        }
        let since = Instant::now();
        loop {
            sleep(PAUSE).await;
            // The database may be away for a moment.
            let found = asked.share(|store, id| store.request(id)).await;
            match found.unwrap_or(Request::Waits) {
                Request::Answered(answer) => {
                    asked.is_answered = true;
                    // An open console asks for large answers all day. If this fails, the leader forgets it later.
                    let _ = asked.share(|store, id| store.forget_request(id)).await;
                    return Ok(answer);
                }
                Request::Unknown => {
                    asked.is_answered = true;
                    return Err(AskError::Unknown);
                }
                Request::Waits if since.elapsed() >= PATIENCE => return asked.give_up().await,
                Request::TakenUp if since.elapsed() >= PATIENCE + LONGEST => {
                    return Err(AskError::Unknown);
                }
                Request::Waits | Request::TakenUp => {}
            }
        }
    }

    /// Whether there is something to take up for this controller.
    pub async fn is_asked(self: &Arc<Self>, question: Question) -> bool {
        let asked = self.share(move |store| store.is_asked(question));
        self.is_shared() && self.leads() && asked.await.unwrap_or_default()
    }

    /// Takes up what clients of other controllers ask, if this one leads.
    pub async fn questions(self: &Arc<Self>, question: Question) -> Vec<(String, Vec<u8>)> {
        if !self.is_shared() || !self.leads() {
            return Vec::new();
        }
        let taken = self.share(move |store| store.take_requests(question));
        taken.await.unwrap_or_default()
    }

    /// Answers a request. If that fails, its client learns that nobody knows what became of it.
    pub async fn answer(self: &Arc<Self>, id: String, answer: Vec<u8>) {
        let _ = self.share(move |store| store.answer(&id, &answer)).await;
    }

    /// Uses the tables that controllers share, off the async threads.
    async fn share<T: Send + 'static>(
        self: &Arc<Self>,
        work: impl FnOnce(&Store) -> Result<T, StoreError> + Send + 'static,
    ) -> Result<T, StoreUnavailable> {
        self.run(|store| store.write_as_peer(work)).await
    }
}

impl Asked {
    async fn share<T: Send + 'static>(
        &self,
        work: impl FnOnce(&Store, &str) -> Result<T, StoreError> + Send + 'static,
    ) -> Result<T, StoreUnavailable> {
        let id = self.id.clone();
        self.store.share(move |store| work(store, &id)).await
    }

    async fn give_up<T>(&mut self) -> Result<T, AskError> {
        let withdrawn = self.share(|store, id| store.withdraw(id)).await;
        self.is_answered = withdrawn.is_ok();
        Err(match withdrawn {
            Ok(true) => AskError::NoLeader,
            Ok(false) | Err(_) => AskError::Unknown,
        })
    }
}

impl Drop for Asked {
    /// The client has gone, and would not learn what became of it.
    fn drop(&mut self) {
        if self.is_answered {
            return;
        }
        let (store, id) = (Arc::clone(&self.store), std::mem::take(&mut self.id));
        if let Ok(runtime) = Handle::try_current() {
            runtime.spawn_blocking(move || store.write_as_peer(|store| store.withdraw(&id)));
        }
    }
}

fn id() -> String {
    let mut random = [0; 16];
    // Without it the id is that of another request, and the database refuses it.
    let _ = getrandom::fill(&mut random);
    hex::encode(random)
}
