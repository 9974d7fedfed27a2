//! Runs a job on a large API, from the first step to the return home. Its bodies go through the filter's sampler, scanner
//! and report.

use std::sync::Arc;

use ombre_plan::json::{JsonRules, StructureReader};
use ombre_plan::outcomes::{
    Batch, BodySampler, Content, Ending, Fingerprint, Payload, SampledBody, Sampler, build_tag,
};

use super::catalog::{self, Call, Catalog};
use super::site::{OK, Reply, SERVICE, Site, Verdict, reply};
use crate::random::Random;

const LONGEST_JOB: u64 = 900;

/// What the candidate does at an endpoint with 1% of the traffic, or at all.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Build {
    Equal,
    Fails,
    LosesField,
    /// Every request takes 150 ms instead of 30.
    Slower,
}

pub(crate) struct LargeApi {
    pub(crate) site: Site,
    pub(crate) catalog: Catalog,
    /// The requests of a second.
    pub(crate) rate: f64,
    /// The scanner's requests, as a fraction of those.
    pub(crate) scans: f64,
    /// The requests that the build has harmed.
    pub(crate) harmed: u64,
    build: Build,
    random: Random,
    rules: JsonRules,
    body_sampler: BodySampler,
    sampler: Sampler,
}

impl LargeApi {
    /// At 200 to 2,000 requests a second.
    pub(crate) fn new(seed: u64, templates: Vec<String>, build: Build) -> Self {
        let mut random = Random(seed << 32);
        Self {
            site: Site::new(seed, |_, _| {}),
            catalog: Catalog::new(templates, &mut random),
            rate: 200.0 * 10_f64.powf(random.fraction()),
            scans: [0.02, 0.15][random.next() as usize % 2],
            harmed: 0,
            build,
            random,
            rules: JsonRules::default(),
            body_sampler: BodySampler::default(),
            sampler: Sampler::default(),
        }
    }

    /// Runs until the verdict.
    pub(crate) fn release(&mut self) -> Verdict {
        while self.site.second < LONGEST_JOB && self.site.verdict() == Verdict::Running {
            self.tick();
        }
        self.site.verdict()
    }

    /// Runs the whole job, and returns whether its build has all users on home.
    pub(crate) fn reaches_home(&mut self) -> bool {
        while self.site.second < LONGEST_JOB {
            match (self.site.finished(), self.site.verdict()) {
                (Some(_), _) if self.site.terms.is_return => return true,
                (Some(slots), _) => self.site.return_home(slots),
                (None, Verdict::RolledBack | Verdict::Inconclusive) => break,
                (None, _) => self.tick(),
            }
        }
        false
    }

    pub(crate) fn tick(&mut self) {
        let rules = Arc::new(self.rules.clone());
        self.rules.asked = self.site.member().asked_keys();
        let mut batch = Batch::default();
        for _ in 0..self.random.arrivals(self.rate * (1.0 + self.scans)) {
            if self.random.fraction() < self.scans / (1.0 + self.scans) {
                let line = catalog::scan(&mut self.random);
                self.site.send(None, &line, [reply(Ending::NotFound); 2]);
            } else if let Some(body) = self.call(&rules) {
                batch.add_body(body);
            }
        }
        let reported = batch.take_encoded_bodies().unwrap_or_default();
        batch.merge_encoded_bodies(&reported);
        self.site.bodies = batch.take_bodies();
        self.site.tick();
    }

    fn call(&mut self, rules: &Arc<JsonRules>) -> Option<SampledBody> {
        let call = self.catalog.call(&mut self.random);
        let is_target = call.endpoint == self.catalog.target;
        let builds = match self.site.terms.is_return {
            true => [self.build; 2],
            false => [self.build, Build::Equal],
        };
        let (fails, jitter) = (call.fails(&mut self.random), 75 + self.random.next() % 50);
        let replies = builds.map(|build| match build {
            _ if fails || is_target && build == Build::Fails => reply(Ending::ServerError),
            _ => Reply {
                millis: if build == Build::Slower { 150 } else { 30 } * jitter / 100,
                content: Content::Json,
                ..OK
            },
        });
        let side = self.site.serve(Some(call.user), &call.line, replies);
        let is_harmed = builds[side] == Build::Slower || is_target && builds[side] != Build::Equal;
        self.harmed += u64::from(is_harmed);

        let user = Fingerprint::new(Random(call.user).next());
        let is_read =
            replies[side].ending == Ending::Ok && self.picks(rules, &call.line, Some(user));
        let has_total = match is_target {
            true => builds[side] != Build::LosesField,
            false => call.endpoint.is_multiple_of(3),
        };
        is_read.then(|| self.body(rules, (&call, has_total), side, user))
    }

    fn picks(&mut self, rules: &JsonRules, line: &str, user: Option<Fingerprint>) -> bool {
        let (method, path) = line.split_once(' ').expect("a method and a path");
        let step = self.site.sample_step(rules);
        let line = [method, path].map(str::as_bytes);
        self.site.terms.compares_json && self.body_sampler.picks(step, line, user)
    }

    fn body(
        &mut self,
        rules: &Arc<JsonRules>,
        (call, has_total): (&Call, bool),
        side: usize,
        user: Fingerprint,
    ) -> SampledBody {
        let mut reader = StructureReader::new(Arc::clone(rules));
        reader.read(call.body(has_total).as_bytes());
        let (method, path) = call.line.split_once(' ').expect("a method and a path");
        self.sampler
            .locate(method.as_bytes(), path.as_bytes(), false);
        let attempt = &self.site.spec.attempt;
        let mut body = SampledBody::default();
        SERVICE.clone_into(&mut body.service);
        body.version
            .clone_from([&attempt.candidate, &attempt.stable][side]);
        body.build = build_tag(attempt.build_id.as_deref());
        self.sampler.endpoint().clone_into(&mut body.endpoint);
        body.user = user.get();
        body.payload = reader.conclude().map_or(Payload::Unread, Payload::Json);
        body
    }
}
