//! What Slack's webhooks are told.

use std::collections::BTreeMap;
use std::sync::Arc;

use anyhow::Context;
use ombre_access::ServicePatterns;
use ombre_runtime::store::access::StoreAccess;
use ombre_server::notify::webhooks::{Channel, Verbosity};
use reqwest::Url;

#[derive(Clone, Debug, clap::Args)]
pub(super) struct SlackArgs {
    /// Post the notifications of some services to this Slack incoming webhook, as in `pay-*=https://...`. May be repeated.
    #[arg(
        long,
        value_name = "SERVICES=URL",
        env = "OMBRE_SLACK_ROUTE",
        hide_env_values = true,
        value_delimiter = ','
    )]
    slack_route: Vec<String>,
    /// The name of this environment in each Slack message, such as `staging`.
    #[arg(long, value_name = "NAME", env = "OMBRE_SLACK_ENVIRONMENT")]
    slack_environment: Option<String>,
    /// Also post each step of a release to Slack.
    #[arg(long, env = "OMBRE_SLACK_EVERY_STEP")]
    slack_every_step: bool,
}

impl SlackArgs {
    /// Each webhook once. Those in `for_all` get the messages of every service.
    pub(super) fn channels(
        &self,
        for_all: &[Url],
        store: &Arc<StoreAccess>,
    ) -> anyhow::Result<Vec<(Url, Channel)>> {
        let mut patterns = BTreeMap::from_iter(
            for_all
                .iter()
                .map(|url| (url.clone(), vec!["*".to_owned()])),
        );
        for (number, text) in (1..).zip(&self.slack_route) {
            // The URL is a secret, so the error does not quote it.
            let (pattern, url) = route(text).with_context(|| {
                format!("`--slack-route` number {number} is invalid: write one name or pattern, `=` and a URL, like `pay-*=https://hooks.slack.com/...`")
            })?;
            patterns.entry(url).or_default().push(pattern.to_owned());
        }
        let channel = |patterns| Channel {
            services: ServicePatterns::new(patterns),
            environment: self.slack_environment.clone(),
            verbosity: if self.slack_every_step {
                Verbosity::Steps
            } else {
                Verbosity::Results
            },
            history: Some(Arc::clone(store)),
        };
        Ok(patterns
            .into_iter()
            .map(|(url, patterns)| (url, channel(patterns)))
            .collect())
    }
}

fn route(text: &str) -> Option<(&str, Url)> {
    let (pattern, url) = text.split_once('=')?;
    let is_pattern = !pattern.is_empty() && !pattern.contains([':', '/', ' ']);
    is_pattern.then_some(pattern).zip(url.parse().ok())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn route_is_a_pattern_and_a_url() {
        for (text, expected) in [
            ("pay-*=https://a.test/hook?key=1", Some("pay-*")),
            ("https://a.test/hook?next=https://b.test", None),
            ("=https://a.test", None),
            ("pay=a.test", None),
            ("pay", None),
        ] {
            assert_eq!(route(text).map(|it| it.0), expected, "{text}");
        }
    }
}
