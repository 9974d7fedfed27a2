//! Releases a [commit](super::commits), and reruns it with the declarations that a refusal names.

use super::commits::{BROKEN_CART, Change, Commit, Visit};
use super::site::{Reply, Site, Verdict};
use crate::random::Random;

/// What became of a commit and its bug.
#[derive(Debug)]
pub(crate) struct Shipment {
    /// `None` if it was promoted unasked.
    pub(crate) rerun: Option<Rerun>,
    /// Whether its bug is stopped although the intended change is declared.
    pub(crate) is_bug_stopped: bool,
}

#[derive(Debug)]
pub(crate) struct Rerun {
    pub(crate) is_promoted: bool,
    /// Whether a 5xx at another endpoint still rolls it back.
    pub(crate) stops_errors: bool,
}

impl Commit {
    pub(crate) fn ship(&self, seed: u64) -> Shipment {
        let first = release(seed, &[self.change], &[]);
        let declared = &first.member().release.record.changes;
        let is_promoted = |site: &Site| site.finished().is_some();
        Shipment {
            rerun: (!is_promoted(&first)).then(|| Rerun {
                is_promoted: !declared.is_empty()
                    && is_promoted(&release(seed, &[self.change], declared)),
                stops_errors: release(seed, &[self.change, BROKEN_CART], declared).verdict()
                    == Verdict::RolledBack,
            }),
            is_bug_stopped: has_failed(&release(seed, &[self.change, self.bug.1], declared)),
        }
    }
}

/// Runs a release to the end of its watch, at 8 to 50 requests/s from 100 to 5,000 users.
pub(crate) fn release(seed: u64, changes: &[Change], declared: &[String]) -> Site {
    let mut random = Random(seed << 32);
    let rate = 8.0 * 6.25_f64.powf(random.fraction());
    let users = (100.0 * 50_f64.powf(random.fraction())) as u64;
    let size = random.fraction();
    // A rerun has the same users, and other requests.
    random.0 += declared.len() as u64;

    let mut site = Site::new(seed, |_, _| {});
    site.declare(declared);
    while site.second < 900 && site.finished().is_none() && !has_failed(&site) {
        for _ in 0..random.arrivals(rate / Visit::REQUESTS) {
            let mut visit = Visit::draw(size, &mut random);
            let user = match visit.is_feed() {
                true => (size < 0.5).then(|| users + random.next() % 12),
                false => Some(random.next() % users),
            };
            let before = visit.calls[0].1;
            if user.is_none_or(|user| site.has_candidate(user)) {
                changes.iter().for_each(|change| change(&mut visit));
            }
            for (position, (line, reply)) in visit.calls.into_iter().enumerate() {
                let replies = [reply, if position == 0 { before } else { reply }];
                site.send(user, &line, replies.map(|it| varied(it, &mut random)));
            }
        }
        site.tick();
    }
    site
}

/// The same reply, between 0.7 and 1.4 times as long and as large.
fn varied(reply: Reply, random: &mut Random) -> Reply {
    let mut vary = |value: u64| (value as f64 * 2_f64.powf(random.fraction() - 0.5)) as u64;
    Reply {
        millis: vary(reply.millis),
        bytes: vary(reply.bytes),
        ..reply
    }
}

fn has_failed(site: &Site) -> bool {
    matches!(site.verdict(), Verdict::RolledBack | Verdict::Inconclusive)
}
