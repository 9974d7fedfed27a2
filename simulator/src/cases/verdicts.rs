//! The verdict on a build, for each kind of difference in its responses. Unless a case says otherwise, it has the policy
//! that `ombre init --canary` writes.

mod access;
mod candidates;
mod chains;
mod commits;
mod cors;
mod encodings;
mod graphql;
mod grpc;
mod json;
mod recordings;
mod statuses;
mod traffic;

use ombre_api::records::HistoryEntry;
use ombre_runtime::terminal::exemplar;
use ombre_tests::compression::{Encoder, brotli, gzip};

use super::*;
use crate::application::{Application, Call, Received, Response, Visit};
use crate::host::EPOCH;
use crate::outcome::{PROMOTED, REFUSED};
use crate::scenario::Declaration;
pub(crate) use json::renamed_field_and_its_fix;

const USERS: Traffic = Traffic {
    rate: 20.0,
    users: 500,
    ..Traffic::BUSY
};

/// The release of r2.
fn release_of(application: Application) -> Scenario {
    let mut scenario = shop(USERS, &[RELEASE], &[]);
    scenario.services[0].application = Some(application);
    scenario
}

impl Scenario {
    /// Merges YAML into the policy of its first service.
    fn with(mut self, fields: &str) -> Self {
        self.services[0].fields.push(fields.to_owned());
        self
    }

    /// Adds a job that declares what the refusal of r2 has named.
    fn then_declared(mut self, build: &'static str) -> Self {
        self.services[0].jobs.push(Job {
            build,
            declares: Declaration::Suggested,
            ..RELEASE
        });
        self
    }
}

/// Plays a scenario. The guarantees are not checked, because they know nothing of an application's bugs.
fn play(scenario: &Scenario) -> Trace {
    let trace = world::play(scenario);
    println!("{scenario}{trace}");
    trace
}

/// Plays a scenario whose first service's jobs exit with these codes, and print these words.
#[track_caller]
fn ends(scenario: &Scenario, exit_codes: &[u8], words: &str) -> Trace {
    let trace = play(scenario);
    assert_eq!(trace.services[0].exit_codes(), exit_codes);
    assert_printed(&trace, words);
    trace
}

/// The history's sentences, and the sampled requests that a job prints with them.
fn printed(trace: &Trace) -> String {
    let sentences = trace.timeline.iter().map(|(_, line)| line.clone());
    let samples = trace.history.iter().map(HistoryEntry::samples);
    let samples = samples.flat_map(|it| exemplar::lines(&it));
    Vec::from_iter(sentences.chain(samples)).join("\n")
}

#[track_caller]
fn assert_printed(trace: &Trace, words: &str) {
    let printed = printed(trace);
    assert!(printed.contains(words), "no `{words}` in:\n{printed}");
}

fn second_of(entry: &HistoryEntry) -> u64 {
    (entry.at.unix_millis() - EPOCH) / 1000
}

/// What the first job offers to declare.
fn suggested(trace: &Trace) -> &[String] {
    &trace.services[0].jobs[0].suggested
}

/// A server that prefers Brotli to gzip, and compresses only if the request allows it.
fn compressed_if_accepted(received: &Received, response: Response) -> Response {
    match received.header("accept-encoding") {
        Some(accepted) if accepted.contains("br") => encoded(("br", brotli), response),
        Some("gzip") => with_gzip(response),
        _ => response,
    }
}

fn with_gzip(response: Response) -> Response {
    encoded(("gzip", gzip), response)
}

fn encoded((name, encode): (&'static str, Encoder), response: Response) -> Response {
    Response {
        body: encode(&response.body).unwrap().into(),
        ..response.header("content-encoding", name)
    }
}

/// No browser decodes it, so any bytes do.
fn with_unknown_encoding(response: Response) -> Response {
    response.header("content-encoding", "lz4")
}
