//! Any bytes as a report of outcomes. One that is accepted keeps its requests when it is merged and sent on.
#![no_main]

use libfuzzer_sys::fuzz_target;
use ombre_plan::outcomes::{Batch, Report};

fn requests(batch: &Batch) -> u64 {
    let outcomes = batch.service("").flat_map(|(.., tally)| tally.outcomes());
    outcomes.map(|(_, count)| count).sum()
}

fuzz_target!(|data: &[u8]| {
    let _ = Report::decode(data);
    // The head, and the empty name of the first service.
    let Ok(report) = Report::decode(&[b"OMBO\x01\0\0\0\0\0", data].concat()) else {
        return;
    };
    let sent = requests(&report.batch);
    let mut twice = report.batch.clone();
    twice.merge(&report.batch);
    assert_eq!(requests(&twice), 2 * sent);
    // A follower encodes a report again, which may join cells into one that is above the limit.
    if let Ok(forwarded) = Report::decode(&report.encode()) {
        assert_eq!(requests(&forwarded.batch), sent);
    }
});
