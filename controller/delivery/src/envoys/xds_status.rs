//! The xDS streams of an Envoy, as the API shows them.

use std::collections::BTreeMap;
use std::time::Instant;

use ombre_api::timestamp;
use ombre_api::xds::{RefusedVersion, StreamView, TypeView, XdsStatus};
use ombre_plan::document::FORMAT;
use ombre_xds::message::Flavor;
use ombre_xds::registry::{NodeEntry, StreamStatus};

use super::{Envoy, EnvoyId, Revisions};

impl Envoy {
    /// An Envoy from the xDS registry. A connected one counts as seen now, because keepalives detect dead
    /// connections within seconds.
    pub(super) fn discovered(entry: NodeEntry, now: Instant) -> Self {
        let applied = entry.applied.map(|applied| Revisions {
            policy: Some(applied.policy),
            decisions: Some(applied.decisions),
        });
        let gone = entry.streams.is_empty();
        Self {
            applied: applied.unwrap_or_default(),
            applied_since: entry.applied_since,
            // What it cannot read it refuses, and the registry knows that.
            format: Some(FORMAT),
            filter: Some(entry.node.filter().kind),
            confirmed: entry.has_run_filter,
            first_seen: entry.first_seen,
            last_seen: if gone { entry.last_seen } else { now },
            left: entry.left,
            xds: Some(XdsStatus {
                cluster: entry.node.cluster().to_owned(),
                streams: entry.streams.iter().map(stream_view).collect(),
            }),
            ..Self::new(EnvoyId::named(entry.node.id()), now)
        }
    }

    /// Adds the xDS side to an Envoy that polls and may have streams for its other resources.
    pub(super) fn put_beside(&mut self, found: &Self) {
        let xds = found.xds.as_ref();
        if xds.is_some_and(|xds| !xds.streams.is_empty()) {
            (self.last_seen, self.left) = (found.last_seen, false);
            self.xds.clone_from(&found.xds);
        }
    }
}

fn stream_view(status: &StreamStatus) -> StreamView {
    let types = status.types.iter().map(|(kind, (status, since))| {
        let status = TypeView {
            accepted: status.accepted.map(|version| version.to_string()),
            sent: status.in_flight.map(|version| version.to_string()),
            refused: status
                .rejected
                .as_ref()
                .map(|(version, text)| RefusedVersion {
                    version: version.to_string(),
                    text: text.clone(),
                    since: since.map(timestamp::text_of),
                }),
        };
        (kind.short().into(), status)
    });
    StreamView {
        flavor: match status.flavor {
            Flavor::Sotw => "sotw".into(),
            Flavor::Delta => "delta".into(),
        },
        since: timestamp::text_of(status.opened),
        stage: status.stage.name().into(),
        stage_since: timestamp::text_of(status.stage_since),
        types: types.collect(),
    }
}

/// Joins both sources, by `node.id`. An Envoy may have changed from one to the other, or get its clusters
/// over xDS and its policy by polls: the source that reported the filter last is right about it.
pub(super) fn merged(
    polled: Vec<Envoy>,
    entries: impl IntoIterator<Item = NodeEntry>,
    now: Instant,
) -> Vec<Envoy> {
    let mut envoys: BTreeMap<String, Vec<Envoy>> = BTreeMap::new();
    for envoy in polled {
        envoys.entry(envoy.id.name.clone()).or_default().push(envoy);
    }
    for entry in entries {
        let seen = entry.filter_seen;
        let found = Envoy::discovered(entry, now);
        let known = envoys.entry(found.id.name.clone()).or_default();
        known.retain(|polled| seen < Some(polled.last_seen));
        if known.is_empty() {
            known.push(found);
        } else {
            for polled in known {
                polled.put_beside(&found);
            }
        }
    }
    envoys.into_values().flatten().collect()
}
