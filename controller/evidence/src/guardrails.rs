//! Asks a Prometheus, or another store with its query API, for the values of guardrails. A task of its own does that, so
//! that a store which hangs delays no tick and no fail-back: its values are missing, and that holds steps only.

mod store;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use futures_util::stream::{self, StreamExt};
use ombre_release::fleet::ReleaseSpec;
use ombre_release::guardrail::Reading;
use ombre_runtime::clock::Clock;
use ombre_runtime::logging::LogLimit;
use parking_lot::Mutex;
use tokio::sync::watch;
use tokio::time::{Instant, sleep_until};
use tracing::warn;

pub use super::prometheus::StoreFiles;
pub use store::GuardrailStore;

/// The time between two questions for the same value. Short in tests, which would otherwise wait.
const EVERY: Duration = Duration::from_millis(if cfg!(test) { 50 } else { 10_000 });
/// The questions that are under way at one time.
const AT_ONCE: usize = 32;
/// Why all values are missing without a store.
const NO_STORE: &str = "no metrics store is configured: pass `--guardrail-promql` to `ombre serve`";

static REFUSED: LogLimit = LogLimit::new();

/// New values, by service and name.
pub(crate) type Readings = BTreeMap<String, BTreeMap<String, Reading>>;
/// Why a value is missing, by service and name.
pub(crate) type Problems = BTreeMap<String, BTreeMap<String, String>>;

/// The guardrails of all releases.
pub struct Guardrails {
    wanted: watch::Sender<Arc<Vec<Question>>>,
    answers: Arc<Mutex<Answers>>,
    has_store: bool,
}

/// One value.
#[derive(Debug, PartialEq)]
struct Question {
    service: String,
    name: String,
    query: String,
    stable_query: Option<String>,
}

#[derive(Default)]
struct Answers {
    new: Readings,
    problems: Problems,
}

impl Answers {
    fn add(&mut self, service: &str, name: &str, reading: Reading) {
        let new = self.new.entry(service.to_owned()).or_default();
        new.insert(name.to_owned(), reading);
    }
}

impl GuardrailStore {
    /// The guardrails whose queries cannot work, each with its service and the reason.
    pub async fn broken(
        &self,
        releases: &BTreeMap<String, ReleaseSpec>,
    ) -> Vec<(String, String, String)> {
        let questions = stream::iter(questions(releases)).map(async |question| {
            let error = read(self, &question).await.err()?.to_string();
            Some((question.service, question.name, error))
        });
        let broken = questions.buffered(AT_ONCE);
        broken.filter_map(std::future::ready).collect().await
    }
}

impl Guardrails {
    /// Asks this store until it is dropped.
    pub fn start(store: Option<GuardrailStore>, clock: Clock) -> Self {
        let (wanted, questions) = watch::channel(Arc::default());
        let answers = Arc::new(Mutex::default());
        let has_store = store.is_some();
        if let Some(store) = store {
            tokio::spawn(ask(store, clock, questions, Arc::clone(&answers)));
        }
        Self {
            wanted,
            answers,
            has_store,
        }
    }

    /// From now on the values of these releases are asked for. New ones are asked for at once.
    pub fn follow(&self, releases: &BTreeMap<String, ReleaseSpec>) {
        let questions = questions(releases);
        let mut answers = self.answers.lock();
        answers.problems.clear();
        if !self.has_store {
            for Question { service, name, .. } in &questions {
                let of_service = answers.problems.entry(service.clone()).or_default();
                of_service.insert(name.clone(), NO_STORE.to_owned());
            }
        }
        drop(answers);
        self.wanted.send_if_modified(|known| {
            let is_new = **known != questions;
            *known = Arc::new(questions);
            is_new
        });
    }

    /// Adds a value to those of the next tick.
    pub fn supply(&self, service: &str, name: &str, reading: Reading) {
        self.answers.lock().add(service, name, reading);
    }

    /// The values that came since the last call.
    pub fn take_new(&self) -> Readings {
        std::mem::take(&mut self.answers.lock().new)
    }

    /// Why values are missing.
    pub fn problems(&self) -> Problems {
        self.answers.lock().problems.clone()
    }
}

fn questions(releases: &BTreeMap<String, ReleaseSpec>) -> Vec<Question> {
    let questions = releases.iter().flat_map(|(service, spec)| {
        let guardrails = spec.rules.guardrails.iter();
        guardrails.map(|guardrail| Question {
            service: service.clone(),
            name: guardrail.name.clone(),
            query: guardrail.query.clone(),
            stable_query: guardrail.stable_query.clone(),
        })
    });
    questions.collect()
}

async fn ask(
    store: GuardrailStore,
    clock: Clock,
    mut wanted: watch::Receiver<Arc<Vec<Question>>>,
    answers: Arc<Mutex<Answers>>,
) {
    loop {
        let next = Instant::now() + EVERY;
        let questions = Arc::clone(&wanted.borrow_and_update());
        // Each answer counts as soon as it is there, whatever the others do.
        let round = stream::iter(questions.iter()).for_each_concurrent(AT_ONCE, |question| {
            let (store, clock, answers) = (&store, &clock, &answers);
            async move {
                let at = clock.now();
                let answer = read(store, question).await;
                note(&mut answers.lock(), question, at, answer);
            }
        });
        let round = async {
            round.await;
            sleep_until(next).await;
        };
        tokio::select! {
            () = round => {}
            changed = wanted.changed() => if changed.is_err() {
                return;
            },
        }
    }
}

/// The candidate's value, and the stable version's if both are compared.
async fn read(
    store: &GuardrailStore,
    question: &Question,
) -> Result<(Option<f64>, Option<f64>), store::QueryError> {
    let stable = async {
        match &question.stable_query {
            Some(query) => store.value(query).await,
            None => Ok(None),
        }
    };
    let (value, stable) = tokio::join!(store.value(&question.query), stable);
    Ok((value?, stable?))
}

fn note(
    answers: &mut Answers,
    question: &Question,
    at: ombre_release::duration::Moment,
    answer: Result<(Option<f64>, Option<f64>), store::QueryError>,
) {
    let Question { service, name, .. } = question;
    let problems = answers.problems.entry(service.clone()).or_default();
    match answer {
        Ok((value, stable)) => {
            problems.remove(name);
            answers.add(service, name, Reading { at, value, stable });
        }
        Err(error) => {
            let error = error.to_string();
            if REFUSED.pass(&format!("{service}/{name}: {error}")) {
                warn!(%service, guardrail = %name, %error, "a guardrail has no value");
            }
            problems.insert(name.clone(), error);
        }
    }
}

#[cfg(test)]
mod tests;
