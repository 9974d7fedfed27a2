//! What is wrong with Envoys.

use ombre_api::envoys::Readable;
use ombre_api::timestamp::{date, short_time, span};
use ombre_api::xds::RefusedVersion;
use ombre_delivery::envoys::{FilterRelease, OLDEST_FILTER, Presence};
use ombre_plan::document::Revision;

use super::Attention;
use crate::api::envoy_views::ComparedEnvoy;

/// Every Envoy that does not do what was decided, each with what to do.
pub(super) fn all(envoys: &[ComparedEnvoy]) -> Vec<Attention> {
    let mut found: Vec<Attention> = envoys.iter().flat_map(of_one).collect();
    found.extend(ahead(envoys));
    found.extend(outdated(envoys));
    found.extend(unsupported(envoys));
    found
}

fn of_one(view: &ComparedEnvoy) -> Vec<Attention> {
    let envoy = &view.envoy;
    let name = envoy.id.to_string();
    let mut texts = Vec::new();
    match envoy.presence {
        Presence::Unconfirmed => texts.push(format!(
            "{name} has confirmed no policy since it connected at {}: releases do not wait for it; check its log",
            short_time(date(envoy.first_seen))
        )),
        Presence::Silent => texts.push(format!(
            "{name} has been silent since {}, and may still be serving: {}. Stop it or reconnect it",
            short_time(date(envoy.last_seen)),
            view.runs
        )),
        Presence::Serving if envoy.reads == Readable::All && !envoy.ahead => {
            let behind = view.behind_for().map(|time| {
                format!(
                    "{name} has been behind for {}, and runs {}: check its log, or stop it",
                    span(time),
                    view.runs
                )
            });
            texts.extend(behind);
        }
        Presence::Serving | Presence::Left => {}
    }
    if envoy.is_bypassed() {
        texts.push(format!(
            "{name} has a worker that is not responding. Either its machine is overloaded, or the filter has crashed on {} of the workers of {name}, whose requests then take the original routes: if its log shows a crash, restart this Envoy, and report that",
            envoy.entry.crashed_workers
        ));
    }
    let streams = envoy.xds.iter().flat_map(|xds| &xds.streams);
    for (kind, status) in streams.flat_map(|stream| &stream.types) {
        if let Some(RefusedVersion { text, since, .. }) = &status.refused {
            let since = since.as_deref().unwrap_or("now");
            texts.push(format!(
                "{name} has been rejecting {kind} since {since}: {}",
                text.trim()
            ));
        }
    }
    let texts = texts.into_iter();
    texts
        .map(|text| Attention::new(&envoy.id.name, text))
        .collect()
}

/// The Envoys that ignore what this controller publishes.
fn ahead(envoys: &[ComparedEnvoy]) -> Option<Attention> {
    let ahead = envoys.iter().filter(|view| view.envoy.ahead);
    let revisions = ahead.clone().flat_map(|view| {
        let (received, applied) = (view.envoy.received, view.envoy.applied);
        [received.policy, received.decisions, applied.decisions]
    });
    let newest = revisions.flatten().max().map(Revision::get)?;
    let names: Vec<String> = ahead.map(|view| view.envoy.id.to_string()).collect();
    let names = names.join(", ");
    let text = format!(
        "ahead of this controller, and ignoring it: {names}; if this persists, run `ombre recover --above {newest}`"
    );
    Some(Attention::new(&names, text))
}

/// The Envoys whose filter has another document format. Those that left need nothing.
fn outdated(envoys: &[ComparedEnvoy]) -> Option<Attention> {
    let envoys = envoys.iter().map(|view| &view.envoy);
    let outdated =
        envoys.filter(|envoy| envoy.reads == Readable::Nothing && envoy.presence != Presence::Left);
    let names: Vec<String> = outdated.map(|envoy| envoy.id.to_string()).collect();
    let names = names.join(", ");
    let text = format!(
        "with `ombre.wasm` of another ombre version: {names}; they receive no updates, including rollbacks: install this version's filter and restart them"
    );
    (!names.is_empty()).then(|| Attention::new(&names, text))
}

/// The Envoys whose filter reads the documents, and may ignore a part of them.
fn unsupported(envoys: &[ComparedEnvoy]) -> Option<Attention> {
    let serving = envoys
        .iter()
        .map(|view| &view.envoy)
        .filter(|envoy| envoy.presence == Presence::Serving && envoy.reads == Readable::All);
    let old = serving.filter(|it| {
        it.release
            .as_ref()
            .is_some_and(FilterRelease::is_unsupported)
    });
    let names = Vec::from_iter(old.map(|envoy| envoy.id.to_string())).join(", ");
    let text = format!(
        "with a filter older than {OLDEST_FILTER}: {names}; they may ignore parts of the policy, and misroute users: install this version's filter and restart them"
    );
    (!names.is_empty()).then(|| Attention::new(&names, text))
}

#[cfg(test)]
mod tests {
    use std::time::{Duration, Instant};

    use ombre_delivery::envoys::{Envoy, Revisions};

    use super::*;

    fn view(name: &str, change: impl FnOnce(&mut Envoy)) -> ComparedEnvoy {
        let mut envoy = Envoy::named(name);
        change(&mut envoy);
        ComparedEnvoy::runs(envoy, "shop with 10% for the candidate, not 20%")
    }

    #[test]
    fn each_envoy_that_does_not_follow_is_named_with_what_helps() {
        let mut late = view("late", |_| {});
        // Spans are rounded up, and the test takes time too.
        late.behind_since = Instant::now().checked_sub(Duration::from_millis(34_001));
        let revision = |revision| Some(Revision::new(revision));
        let envoys = [
            view("fine", |_| {}),
            late,
            view("ghost", |envoy| envoy.presence = Presence::Unconfirmed),
            view("cut", |envoy| envoy.presence = Presence::Silent),
            view("edge", |envoy| {
                envoy.ahead = true;
                envoy.applied = Revisions {
                    policy: revision(7),
                    decisions: revision(9),
                };
            }),
            view("b", |envoy| envoy.reads = Readable::Nothing),
            view("old", |envoy| {
                envoy.release = Some(FilterRelease::earlier())
            }),
            view("gone", |envoy| {
                envoy.reads = Readable::Nothing;
                envoy.presence = Presence::Left;
            }),
        ];
        let found = all(&envoys);
        let texts: Vec<&str> = found.iter().map(|found| found.text.as_str()).collect();
        let expected = [
            "late has been behind for 35s, and runs shop with 10% for the candidate, not 20%",
            "ghost has confirmed no policy since it connected at ",
            "cut has been silent since ",
            "ahead of this controller, and ignoring it: edge; if this persists, run `ombre recover --above 9`",
            "with `ombre.wasm` of another ombre version: b; they receive no updates",
            "with a filter older than 0.7.0: old; they may ignore",
        ];
        assert_eq!(texts.len(), expected.len(), "{texts:#?}");
        for (text, expected) in texts.iter().zip(expected) {
            assert!(text.starts_with(expected), "{text}");
        }
    }
}
