//! The part of a batch that says what sampled responses have carried.

use serde::{Deserialize, Serialize};

use super::Batch;
use crate::json::Structure;

/// The most bodies of a report. At 10 bytes a path, they take less than 1 MiB.
const MOST_REPORTED: usize = 256;
/// The same for a sum of batches.
const MOST_KEPT: usize = 8 * MOST_REPORTED;

/// One successful response, or one stream.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct SampledBody {
    /// The name of its service.
    pub service: String,
    /// The name of the version that gave it.
    pub version: String,
    /// The [tag](crate::outcomes::build_tag) of that version's build.
    pub build: u32,
    /// The name of its [endpoint](crate::outcomes::Endpoint).
    pub endpoint: String,
    /// The [fingerprint](crate::outcomes::Fingerprint) of its user.
    pub user: u32,
    /// What it has carried.
    pub payload: Payload,
}

/// What a response has carried. Reports hold its position, so a new variant goes at the end. Only a plan with a
/// [`Comparison`](crate::outcomes::Comparison) gets more than the first two.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum Payload {
    /// JSON that the filter has skipped, for a limit or a budget.
    #[default]
    Unread,
    /// A body that is labeled as JSON.
    Json(Structure),
    /// Anything else, or nothing, where a client may expect JSON.
    NoJson,
    /// A body that decodes, and whose content is not compared.
    Other,
    /// A body that does not match its `Content-Encoding`.
    Corrupt,
    /// A body in an encoding that browsers do not decode.
    UnknownEncoding,
    /// A WebSocket or an event stream.
    Stream(StreamState),
}

/// What has become of a handshake.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum StreamState {
    /// The version has not opened a stream, or has closed the WebSocket at once.
    Refused,
    /// The stream is open, or was.
    Open,
    /// It has long been open at the stable version, and its user now belongs to the candidate.
    Movable,
}

impl Batch {
    /// The sampled responses of all services.
    pub fn bodies(&self) -> &[SampledBody] {
        &self.bodies
    }

    /// Removes them.
    pub fn take_bodies(&mut self) -> Vec<SampledBody> {
        std::mem::take(&mut self.bodies)
    }

    /// Adds one. If there is no room, the services with the most bodies lose their newest.
    pub fn add_body(&mut self, body: SampledBody) {
        if self.bodies.len() >= MOST_KEPT {
            share_room(&mut self.bodies, MOST_KEPT - MOST_REPORTED);
        }
        self.bodies.push(body);
    }

    /// Removes them, and returns their bytes. Those of several batches in a row are those of their sum.
    pub fn take_encoded_bodies(&mut self) -> Option<Vec<u8>> {
        let mut bodies = std::mem::take(&mut self.bodies);
        share_room(&mut bodies, MOST_REPORTED);
        // Writing plain data to memory cannot fail.
        (!bodies.is_empty()).then(|| postcard::to_vec(&bodies).unwrap_or_default())
    }

    /// Adds what [`Self::take_encoded_bodies`] returned, up to any damage.
    pub fn merge_encoded_bodies(&mut self, mut bytes: &[u8]) {
        while let Some((bodies, rest)) = take_bodies(bytes, |_| true) {
            bodies.into_iter().for_each(|body| self.add_body(body));
            bytes = rest;
        }
    }
}

/// Keeps so many bodies, which the services get in turns.
#[inline(never)]
fn share_room(bodies: &mut Vec<SampledBody>, room: usize) {
    if bodies.len() <= room {
        return;
    }
    let turns = turns(bodies);
    let mut room_in_turn = vec![0_usize; bodies.len()];
    for &turn in &turns {
        if let Some(wanted) = room_in_turn.get_mut(turn) {
            *wanted += 1;
        }
    }
    let mut left = room;
    for wanted in &mut room_in_turn {
        *wanted = left.min(*wanted);
        left -= *wanted;
    }
    let mut turns = turns.into_iter();
    bodies.retain(|_| {
        let room = turns.next().and_then(|it| room_in_turn.get_mut(it));
        room.filter(|it| **it > 0).map(|it| *it -= 1).is_some()
    });
}

/// For each body, the number of earlier ones of its service.
fn turns(bodies: &[SampledBody]) -> Vec<usize> {
    let mut counts = Vec::<(&str, usize)>::new();
    let mut turns = Vec::new();
    for body in bodies {
        if let Some((_, count)) = counts.iter_mut().find(|(name, _)| *name == body.service) {
            turns.push(*count);
            *count += 1;
        } else {
            turns.push(0);
            counts.push((&body.service, 1));
        }
    }
    turns
}

/// Reads them from the start of the bytes, if a filter can have sampled them.
#[inline(never)]
pub(in crate::outcomes) fn take_bodies(
    bytes: &[u8],
    is_name: fn(&str) -> bool,
) -> Option<(Vec<SampledBody>, &[u8])> {
    let (bodies, rest) = postcard::take_from_bytes::<Vec<SampledBody>>(bytes).ok()?;
    let is_valid = |body: &SampledBody| {
        [&body.service, &body.version, &body.endpoint]
            .iter()
            .all(|it| is_name(it))
            && !matches!(&body.payload, Payload::Json(it) if !it.is_valid())
    };
    (bodies.len() <= MOST_REPORTED && bodies.iter().all(is_valid)).then_some((bodies, rest))
}

#[cfg(test)]
mod tests {
    #[cfg(target_arch = "wasm32")]
    use wasm_bindgen_test::wasm_bindgen_test as test;

    use super::*;

    #[test]
    fn busy_service_leaves_room_in_a_report_for_a_later_one() {
        let mut batch = Batch::default();
        for (service, count) in [("busy", 5000), ("quiet", 20), ("other", 300)] {
            let body = SampledBody {
                service: service.to_owned(),
                ..SampledBody::default()
            };
            (0..count).for_each(|_| batch.add_body(body.clone()));
        }
        let bytes = batch.take_encoded_bodies().unwrap();
        batch.merge_encoded_bodies(&bytes);
        let count = |name| {
            batch
                .bodies()
                .iter()
                .filter(|it| it.service == name)
                .count()
        };
        assert_eq!(["busy", "quiet", "other"].map(count), [118, 20, 118]);
    }
}
