//! Whether the body of a response is in the sample, and how it is reported.

use std::sync::Arc;

use xxhash_rust::xxh64::xxh64;

use super::CountedRequest;
use crate::json::StructureReader;
use crate::outcomes::{Batch, BodySampler, Payload, Remark, SampleStep, SampledBody, Sampler};
use crate::share::Share;

/// What is compared of a sampled response.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum BodyCheck {
    /// Whether it decodes.
    Encoding,
    /// Its JSON too.
    Json,
}

impl CountedRequest {
    /// Decides whether its response, which is a success, is in the sample. `is_file` says whether that has the headers of
    /// a static file.
    pub fn sample_body(
        &self,
        sampler: &mut BodySampler,
        is_file: impl FnOnce() -> bool,
    ) -> Option<BodyCheck> {
        let summary = &self.details.summary;
        let is_eligible = self.is_sampled()
            && self.lane.is_none()
            && self.moved_from.is_none()
            && !(summary.is_probe || summary.is_grpc || summary.is_head());
        let line @ [_, path] = summary.request_line();
        let check = self.body_check().filter(|_| is_eligible)?;
        if !sampler.picks(self.sample_step(check)?, line, self.unit) {
            return None;
        }
        // Translations and manifests belong to the pages of their build.
        let is_static = sampler.is_file(line) || path.ends_with(b".json") && is_file();
        Some(if is_static {
            BodyCheck::Encoding
        } else {
            check
        })
    }

    /// A reader for the JSON of its response, if its release compares that.
    pub fn json_reader(&self) -> Option<StructureReader> {
        let rules = self.details.json.as_ref()?;
        Some(StructureReader::new(Arc::clone(rules)))
    }

    /// Whether its client can do without a body, as after a deletion or an update.
    pub fn may_get_no_content(&self) -> bool {
        let [method, _] = self.details.summary.request_line();
        matches!(method, b"DELETE" | b"PUT" | b"PATCH")
    }

    /// Reports what its sampled response has carried.
    pub fn report_body(
        &self,
        batch: &mut Batch,
        sampler: &mut Sampler,
        payload: Payload,
        micros: u64,
    ) {
        let Some((service, version)) = self.service.as_ref().zip(self.version()) else {
            return;
        };
        let payload = match payload {
            Payload::UnknownEncoding if !self.details.remarks.has(Remark::Unreadable) => {
                Payload::Unread
            }
            Payload::Unread | Payload::Json(_) => payload,
            _ if self.details.is_compared => payload,
            _ => return,
        };
        self.locate(sampler);
        batch.add_body(SampledBody {
            service: service.name.clone(),
            version: version.name.clone(),
            build: version.build,
            user: self.unit.unwrap_or_else(|| sampler.stranger(micros)).get(),
            endpoint: sampler.endpoint().to_owned(),
            payload,
        });
    }

    /// A GraphQL client chooses the structure of its response itself.
    const fn body_check(&self) -> Option<BodyCheck> {
        let (details, summary) = (&self.details, &self.details.summary);
        if details.json.is_some() && !summary.wants_other_content && !summary.is_graphql() {
            Some(BodyCheck::Json)
        } else if details.is_compared {
            Some(BodyCheck::Encoding)
        } else {
            None
        }
    }

    /// Pages and files have a budget of their own, so that they take none from the calls of an API.
    fn sample_step(&self, check: BodyCheck) -> Option<SampleStep> {
        let (service, rules) = (self.service.as_ref()?, self.details.json.as_deref());
        let builds = service.versions.iter().map(|it| it.build);
        let attempt = builds.fold(rules.map_or(0, |it| it.attempt), u32::wrapping_add);
        let share = self.details.share.map_or(0, Share::slots);
        let seed = u64::from(attempt) << 32 | u64::from(share) << 1 | check as u64;
        (self.details.share != Some(Share::ZERO)).then(|| SampleStep {
            key: xxh64(service.name.as_bytes(), seed),
            is_urgent: check == BodyCheck::Json && rules.is_some_and(|it| !it.asked.is_empty()),
        })
    }
}
