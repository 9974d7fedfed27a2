//! What a job asks of a slot after its deployment, and how filters call it for that.

use serde::{Deserialize, Serialize};

use super::{ProbeRequest, ProbeUrlError};

/// A job's readiness check. The query of its URL may be a secret, so it is not serialized. The job's runner repeats the
/// URL in every heartbeat, which restores the query after a restart.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ReadyCheck {
    request: ProbeRequest,
    options: ProbeOptions,
    has_query: bool,
    #[serde(skip)]
    query: Option<String>,
}

/// How a probe's call is made.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ProbeOptions {
    scheme: Option<Scheme>,
    /// When it is repeated.
    pub pace: Pace,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
enum Scheme {
    Http,
    Https,
}

/// When a probe repeats its call.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Pace {
    /// For as long as the probe lasts. The last call is its result.
    #[default]
    Steady,
    /// Until the slot answers as often as the other one. The application may report each call as an error, because it does not know the host.
    UntilAnswer,
    /// For as long as the probe lasts. It needs a run of successes, which Envoy spreads over the cluster's hosts.
    Run,
}

impl ProbeOptions {
    /// Applications that enforce HTTPS redirect a request without this header.
    pub(super) fn forwarded_proto(self) -> Option<(&'static str, &'static str)> {
        let scheme = match self.scheme? {
            Scheme::Http => "http",
            Scheme::Https => "https",
        };
        Some(("x-forwarded-proto", scheme))
    }
}

impl ReadyCheck {
    /// The check of a job without a URL.
    pub fn any_answer() -> Self {
        Self::new(ProbeRequest::default(), None, Pace::UntilAnswer)
    }

    /// A 2xx for this URL, whose body must also name `build` if that is given.
    ///
    /// # Errors
    /// When the text is not the URL of a probe.
    pub fn of_url(url: &str, build: Option<&str>) -> Result<Self, ProbeUrlError> {
        let mut request: ProbeRequest = url.parse()?;
        if let Some(build) = build {
            request = request.naming(build);
        }
        let scheme = match url.split_once("://") {
            Some(("http", _)) => Some(Scheme::Http),
            Some(("https", _)) => Some(Scheme::Https),
            _ => None,
        };
        Ok(Self::new(request, scheme, Pace::Run))
    }

    /// Its URL without the query. `None` if the job has named none.
    pub fn url(&self) -> Option<String> {
        let ProbeRequest { host, path, .. } = &self.request;
        (self.options.pace == Pace::Run).then(|| match self.options.forwarded_proto() {
            Some((_, scheme)) => format!("{scheme}://{host}{path}"),
            None => path.clone(),
        })
    }

    /// The call that filters make. `None` until the query is restored.
    pub fn call(&self) -> Option<(ProbeRequest, ProbeOptions)> {
        let mut request = self.request.clone();
        if self.has_query {
            request.path = format!("{}?{}", request.path, self.query.as_ref()?);
        }
        Some((request, self.options))
    }

    fn new(mut request: ProbeRequest, scheme: Option<Scheme>, pace: Pace) -> Self {
        let mut query = None;
        if let Some((path, rest)) = request.path.split_once('?') {
            (request.path, query) = (path.to_owned(), Some(rest.to_owned()));
        }
        Self {
            request,
            options: ProbeOptions { scheme, pace },
            has_query: query.is_some(),
            query,
        }
    }
}

/// The check that a controller before 0.4.0 has stored.
impl From<ProbeRequest> for ReadyCheck {
    fn from(request: ProbeRequest) -> Self {
        Self::new(request, None, Pace::Steady)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn url_is_shown_without_its_query_and_called_with_it() {
        for (url, shown, path, scheme) in [
            (
                "https://shop/up?key=s3",
                "https://shop/up",
                "/up?key=s3",
                Some("https"),
            ),
            ("http://shop", "http://shop/", "/", Some("http")),
            ("/up?via=https://x", "/up", "/up?via=https://x", None),
        ] {
            let check = ReadyCheck::of_url(url, None).unwrap();
            let (request, options) = check.call().unwrap();
            assert_eq!(check.url().as_deref(), Some(shown));
            assert_eq!(request.path, path);
            assert_eq!(options.forwarded_proto().map(|(_, it)| it), scheme, "{url}");
        }
        assert_eq!(ReadyCheck::any_answer().url(), None);
    }

    #[test]
    fn query_is_not_stored() {
        for (url, has_call) in [("/up?key=s3cret", false), ("/up", true)] {
            let check = ReadyCheck::of_url(url, Some("b1")).unwrap();
            let stored = postcard::to_vec(&check).unwrap();
            assert!(!String::from_utf8_lossy(&stored).contains("s3cret"));
            let restored: ReadyCheck = postcard::from_bytes(&stored).unwrap();
            assert_eq!(restored.call().is_some(), has_call, "{url}");
        }
    }
}
