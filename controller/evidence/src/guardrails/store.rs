//! One question to a store with Prometheus' query API.

use ombre_runtime::http_clients::Clients;
use ombre_runtime::http_clients::body::{BodyError, body};
use ombre_runtime::terminal::escaped;
use reqwest::Url;
use serde::Deserialize;
use serde_json::Value;

use crate::prometheus::{Prometheus, RequestError, StoreFiles, is_about_data};

/// One value takes a hundred bytes. Many take more, and are a mistake that the answer's beginning shows.
const SIZE_LIMIT: usize = 1 << 20;

/// A store, and how it is asked.
#[derive(Clone, Debug)]
pub struct GuardrailStore(Prometheus);

/// Why there is no value.
#[derive(Debug, thiserror::Error)]
pub(super) enum QueryError {
    #[error(transparent)]
    Request(#[from] RequestError),
    #[error(transparent)]
    Body(#[from] BodyError),
    /// In the store's own words.
    #[error("the metrics store returned an error: {0}")]
    Refused(String),
    /// A part of the requests would look like all of them.
    #[error("the metrics store returned a partial result{}{}", if .0.is_empty() { "" } else { ": " }, escaped(&.0.join("; ")))]
    Partial(Vec<String>),
    #[error("the response ({0}) is not from a Prometheus query API")]
    Answer(u16),
    #[error("the query returns {0} values: aggregate them with `sum(..)` or `max(..)`")]
    Many(usize),
    #[error("the query returns a {0}, not a value: use a function like `rate(..)` or `sum(..)`")]
    Kind(String),
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct Answer {
    data: Option<Data>,
    error: Option<String>,
    /// What Prometheus and Thanos say when some of their stores did not answer.
    #[serde(default)]
    warnings: Vec<String>,
    /// The same from VictoriaMetrics.
    #[serde(default)]
    is_partial: bool,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct Data {
    result_type: String,
    result: Value,
}

impl GuardrailStore {
    /// The store at this address.
    ///
    /// # Errors
    /// When the HTTP client cannot be built.
    pub fn new(clients: &Clients, url: Url, files: StoreFiles) -> reqwest::Result<Self> {
        Prometheus::new(clients, url, files).map(Self)
    }

    /// The one value of a query. `None` when the store has none.
    pub(super) async fn value(&self, query: &str) -> Result<Option<f64>, QueryError> {
        let response = self.0.query(query).await?;
        let status = response.status().as_u16();
        let text = body(response, SIZE_LIMIT).await?;
        let mut answer: Answer =
            serde_json::from_slice(&text).map_err(|_| QueryError::Answer(status))?;
        answer.warnings.retain(|warning| is_about_data(warning));
        if let Some(error) = answer.error {
            return Err(QueryError::Refused(escaped(&error).into()));
        }
        if answer.is_partial || !answer.warnings.is_empty() {
            return Err(QueryError::Partial(answer.warnings));
        }
        value(&answer.data.ok_or(QueryError::Answer(status))?)
    }
}

/// The value of a scalar or of the only series. One that is not a number, such as 0/0, is none.
fn value(data: &Data) -> Result<Option<f64>, QueryError> {
    let pair = match (data.result_type.as_str(), &data.result) {
        ("scalar", pair) => Some(pair),
        ("vector", Value::Array(series)) => match series.as_slice() {
            [] => None,
            [one] => one.get("value"),
            many => return Err(QueryError::Many(many.len())),
        },
        (kind, _) => return Err(QueryError::Kind(escaped(kind).into())),
    };
    let text = pair.and_then(|pair| pair.get(1)).and_then(Value::as_str);
    let value = text.and_then(|text| text.parse().ok());
    Ok(value.filter(|value: &f64| !value.is_nan()))
}
