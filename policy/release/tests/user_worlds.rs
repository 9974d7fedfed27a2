//! Releases that are judged by their users: endpoints that no policy names, quiet services and deadlines.
#![expect(
    clippy::expect_used,
    clippy::indexing_slicing,
    reason = "a test that cannot go on must stop"
)]

mod better_build;
mod catalog;
mod commits;
mod deadlines;
mod declarations;
mod endpoints;
mod errors;
mod exemptions;
mod harmless;
mod json;
mod json_api;
mod large;
mod large_api;
mod ordinary;
mod pods;
mod properties;
mod real_evidence;
mod shipment;
pub(crate) mod site;
mod slowdowns;

use std::ops::Range;

use ombre_plan::share::Share;
use ombre_release::duration::Millis;
use ombre_release::finding::{Finding, Level, Scope};
use ombre_release::machine::{Command, CommandRequest, Event, Expected};
use ombre_release::samples::Ending::{self, Forbidden, NotFound, Redirect, ServerError};

use crate::random::Random;
use site::Verdict::{Inconclusive, Promoted, RolledBack, Running};
use site::{OK, Reply, SERVICE, Site, Verdict, remarked, reply, word};

const PAGES: [&str; 4] = ["GET /", "GET /items/17", "GET /cart", "POST /cart/items"];

/// A site and its visitors.
struct Run {
    site: Site,
    random: Random,
    users: u64,
}

impl Run {
    fn new(seed: u64) -> Self {
        Self::of(seed, Site::new(seed, |_, _| {}))
    }

    const fn of(seed: u64, site: Site) -> Self {
        Self {
            site,
            random: Random(seed << 32),
            users: 5000,
        }
    }

    fn without_deadline(seed: u64, weight: u8) -> Self {
        let site = Site::new(seed, |spec, terms| {
            spec.rules.weight = Share::whole_percent(weight);
            spec.rules.hold = Millis::from_secs(300);
            terms.within = None;
        });
        Self::of(seed, site)
    }

    /// Runs until the release ends, or for so many seconds. `traffic` sends the requests of one.
    fn until_end(&mut self, seconds: u64, mut traffic: impl FnMut(&mut Self)) -> Verdict {
        for _ in 0..seconds {
            if self.site.verdict() == Running {
                traffic(self);
                self.site.tick();
            }
        }
        self.site.verdict()
    }

    /// One second of a request at this rate, from random users.
    fn send(&mut self, rate: f64, request: &str, replies: [Reply; 2]) {
        for _ in 0..self.random.arrivals(rate) {
            self.site
                .send(Some(self.random.next() % self.users), request, replies);
        }
    }

    /// The same over several pages.
    fn browse(&mut self, rate: f64, replies: [Reply; 2]) {
        for page in PAGES {
            self.send(rate / PAGES.len() as f64, page, replies);
        }
    }

    /// The same where the candidate gives a fraction of the requests another reply.
    fn mixed(&mut self, rate: f64, fraction: f64, other: Reply) {
        self.browse(rate * fraction, [other, OK]);
        self.browse(rate * (1.0 - fraction), [OK; 2]);
    }

    fn command(&mut self, command: Command) {
        let event = Event::Command(CommandRequest {
            command,
            actor: "operator".to_owned(),
            reason: "test".to_owned(),
            expected: Expected::default(),
            gate: None,
            key: None,
        });
        let proposal = self
            .site
            .fleet
            .step(SERVICE, event, &self.site.circumstances());
        assert_eq!(proposal.as_ref().expect("a release").refusal(), None);
        self.site.accept(proposal);
    }

    fn findings(&self) -> &[Finding] {
        &self
            .site
            .member()
            .judgement
            .as_ref()
            .expect("a judgement")
            .findings
    }

    /// The name in the scope of the gravest finding.
    fn culprit(&self) -> &str {
        match self
            .findings()
            .iter()
            .rev()
            .max_by_key(|it| it.level)
            .map(|it| &it.scope)
        {
            Some(Scope::Route(name)) => name,
            _ => "",
        }
    }

    fn is_held(&self) -> bool {
        self.findings().iter().any(|it| it.level >= Level::Hold)
    }

    #[track_caller]
    fn expect(&mut self, expected: Verdict, seconds: u64, traffic: impl FnMut(&mut Self)) {
        let found = self.until_end(seconds, traffic);
        assert_eq!(
            found,
            expected,
            "at {} % after {} s: {:?}",
            self.site.share(),
            self.site.second,
            self.findings()
        );
    }
}

/// The seeds of each case. `OMBRE_SEEDS=20..40` tries others.
fn seeds(usual: Range<u64>) -> Range<u64> {
    let given = std::env::var("OMBRE_SEEDS").unwrap_or_default();
    let bound = |text: &str| text.parse().expect("a number");
    given
        .split_once("..")
        .map_or(usual, |(from, to)| bound(from)..bound(to))
}

fn median(values: impl Iterator<Item = u64>) -> u64 {
    let mut values = Vec::from_iter(values);
    values.sort_unstable();
    println!("{values:?}");
    values[values.len() / 2]
}
