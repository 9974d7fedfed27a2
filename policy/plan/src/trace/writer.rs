//! Writes a trace in the filter. The encoding is postcard's, from which `Trace` is deserialized, but written
//! by hand: serde's serializers would make the filter 25 KiB larger.

use super::audiences::deciding_checks;
use super::text::{self, FORMAT};
use crate::verdict::{HeaderEdit, Reason, Refusal, ResolvedUnit, Routed, Verdict};

/// The longest text of a trace. Some clients accept only 8 KiB for all headers of a response together.
const MAX_LENGTH: usize = 7 * 1024;
/// The most bytes of verdict and headers. The two counts of headers come on top.
const MAX_BYTES: usize = MAX_LENGTH / 4 * 3 - 4;
/// The most conditions that explain one audience.
const MAX_CHECKS: usize = 6;

/// The trace of one request, while the request is decided.
#[derive(Debug)]
pub struct TraceWriter {
    /// The verdict.
    verdict: Bytes,
    /// The headers so far.
    headers: Bytes,
    header_count: u32,
    omitted_headers: u32,
    /// The audiences, which come last.
    audiences: Bytes,
    /// The most bytes for verdict and headers.
    limit: usize,
}

impl TraceWriter {
    /// Writes the verdict. The headers follow with [`TraceWriter::header`], as far as they fit a response
    /// header.
    pub fn new(verdict: &Verdict<'_>) -> Self {
        Self::with_limit(verdict, MAX_BYTES)
    }

    pub(super) fn with_limit(verdict: &Verdict<'_>, limit: usize) -> Self {
        let (mut bytes, mut audiences) = (Bytes(vec![FORMAT]), Bytes::default());
        match verdict {
            Verdict::Pass => bytes.number(0),
            Verdict::Refuse(refusal) => bytes.refused(refusal),
            Verdict::Route(routed) => {
                bytes.routed(routed);
                audiences.audiences(routed, limit / 4);
            }
        }
        Self {
            verdict: bytes,
            headers: Bytes::default(),
            header_count: 0,
            omitted_headers: 0,
            limit: limit.saturating_sub(audiences.0.len()),
            audiences,
        }
    }

    /// Adds a header, or only counts it when it does not fit.
    pub fn header(&mut self, edit: HeaderEdit<'_>) {
        let before = self.headers.0.len();
        let (HeaderEdit::Set(name, _) | HeaderEdit::Remove(name)) = edit;
        self.headers.text(name);
        match edit {
            HeaderEdit::Set(_, value) => self.headers.optional(Some(value), Bytes::lossy_text),
            HeaderEdit::Remove(_) => self.headers.number(0),
        }
        if self.verdict.0.len() + self.headers.0.len() <= self.limit {
            self.header_count += 1;
        } else {
            self.headers.0.truncate(before);
            self.omitted_headers += 1;
        }
    }

    /// The trace as the value of a response header.
    pub fn into_text(self) -> String {
        text::encode(&self.finish())
    }

    pub(super) fn finish(self) -> Vec<u8> {
        let mut bytes = self.verdict;
        bytes.number(self.header_count);
        bytes.0.extend_from_slice(&self.headers.0);
        bytes.number(self.omitted_headers);
        bytes.0.extend_from_slice(&self.audiences.0);
        bytes.0
    }
}

/// Values in postcard's encoding, one after the other.
#[derive(Debug, Default)]
struct Bytes(Vec<u8>);

impl Bytes {
    /// A number, the number of an enum's variant, or whether an optional value follows.
    #[inline(never)]
    fn number(&mut self, mut number: u32) {
        while number > 127 {
            self.0.push(number as u8 | 128);
            number >>= 7;
        }
        self.0.push(number as u8);
    }

    #[inline(never)]
    fn text(&mut self, text: &str) {
        self.number(text.len() as u32);
        self.0.extend_from_slice(text.as_bytes());
    }

    /// A text from a client, which may send any bytes.
    fn lossy_text(&mut self, text: &[u8]) {
        self.text(&String::from_utf8_lossy(text));
    }

    fn optional<T>(&mut self, value: Option<T>, write: impl FnOnce(&mut Self, T)) {
        self.number(value.is_some().into());
        if let Some(value) = value {
            write(self, value);
        }
    }

    #[inline(never)]
    fn refused(&mut self, refusal: &Refusal<'_>) {
        self.number(1);
        self.number(refusal.status);
        self.text(refusal.name());
        self.text(&refusal.body());
        self.optional(refusal.retry_after, Self::number);
        self.optional(refusal.service, |bytes, service| bytes.text(&service.name));
    }

    #[inline(never)]
    fn routed(&mut self, routed: &Routed<'_>) {
        let choice = &routed.choice;
        self.number(2);
        self.text(&routed.service.name);
        self.text(routed.route_name);
        self.text(&choice.serving.name);
        self.text(&routed.server().choice.serving.cluster);
        self.reason(choice.reason);
        self.optional(choice.degraded, |bytes, version| bytes.text(&version.name));
        self.text(choice.color.color.as_str());
        let assigned = choice.color.is_assigned.then_some("assign_colors");
        self.optional(
            choice.color.source.map(|source| source.name()).or(assigned),
            Self::text,
        );
        self.number(choice.color.invalid);
        self.optional(choice.request, |bytes, request| {
            bytes.number(request.detector as u32);
            bytes.number(request.version.major);
            bytes.optional(request.version.minor, Self::number);
            bytes.number((!choice.is_unserved && choice.reason != Reason::UnknownVersion).into());
        });
        self.unit(&choice.unit);
        self.groups(routed);
        self.optional(choice.rollout, |bytes, seen| {
            bytes.optional(seen.slot, Self::number);
            bytes.number(seen.below);
        });
    }

    fn reason(&mut self, reason: Reason) {
        self.number(match reason {
            Reason::Verification => 0,
            Reason::Requested(_) => 1,
            Reason::UnknownVersion => 2,
            Reason::Color => 3,
            Reason::Experiment => 4,
            Reason::Rollout => 5,
            Reason::RouteVersion => 6,
            Reason::Default => 7,
            Reason::Rule => 8,
            Reason::Diverted => 9,
            Reason::Breaker => 10,
        });
        if let Reason::Requested(detector) = reason {
            self.number(detector as u32);
        }
    }

    fn unit(&mut self, unit: &ResolvedUnit<'_>) {
        let (variant, name, value) = match unit {
            ResolvedUnit::Unneeded => return self.number(0),
            ResolvedUnit::Missing => return self.number(1),
            ResolvedUnit::Header(name, value) => (2, Some(name), *value),
            ResolvedUnit::Context(value, _) => (2, Some(&"baggage"), *value),
            ResolvedUnit::Token(value) => (2, Some(&"authorization"), value.as_slice()),
            ResolvedUnit::Cookie(name, value) => (3, Some(name), *value),
            ResolvedUnit::Minted(value) => (4, None, value.as_slice()),
            ResolvedUnit::Query(name, value) => (5, Some(name), *value),
            ResolvedUnit::Host(value) => (6, None, *value),
        };
        self.number(variant);
        if let Some(name) = name {
            self.text(name);
        }
        self.lossy_text(value);
    }

    /// Writes the rule that decided, and the other evaluated audiences as far as they fit `limit`.
    #[inline(never)]
    fn audiences(&mut self, routed: &Routed<'_>, limit: usize) {
        let Some(targeting) = &routed.service.extension.targeting else {
            return;
        };
        let admission = routed.choice.admission;
        let (mut list, mut count, mut omitted) = (Self::default(), 0, 0);
        for (number, used) in targeting.uses.iter().enumerate() {
            let Some(is_member) = admission.finding(used.condition) else {
                continue;
            };
            let (before, decides) = (
                list.0.len(),
                routed.choice.rule.map(usize::from) == Some(number),
            );
            let mut checks = deciding_checks(targeting, admission, used.condition);
            checks.truncate(MAX_CHECKS);
            list.text(&used.text);
            list.number(is_member.into());
            list.number(decides.into());
            list.number(checks.len() as u32);
            for (text, holds) in checks {
                list.text(text);
                list.number(holds.into());
            }
            if decides || list.0.len() <= limit {
                count += 1;
            } else {
                list.0.truncate(before);
                omitted += 1;
            }
        }
        self.number(count);
        self.0.extend_from_slice(&list.0);
        self.number(omitted);
    }

    fn groups(&mut self, routed: &Routed<'_>) {
        self.number(routed.cohorts.len() as u32);
        for cohort in routed.cohorts {
            let group = routed.service.group(cohort);
            self.text(group.map_or("", |group| &group.label));
            self.optional(cohort.slot, Self::number);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::vocabulary::Detector;
    #[cfg(target_arch = "wasm32")]
    use wasm_bindgen_test::wasm_bindgen_test as test;

    #[test]
    fn numbers_of_variants_are_those_of_postcard() {
        let reasons = [
            Reason::Verification,
            Reason::UnknownVersion,
            Reason::Color,
            Reason::Experiment,
            Reason::Rollout,
            Reason::RouteVersion,
            Reason::Default,
            Reason::Rule,
            Reason::Diverted,
            Reason::Breaker,
        ];
        for reason in reasons
            .into_iter()
            .chain(Detector::ALL.map(Reason::Requested))
        {
            let mut bytes = Bytes::default();
            bytes.reason(reason);
            assert_eq!(Ok(bytes.0), postcard::to_vec(&reason), "{reason:?}");
        }
    }

    #[test]
    fn numbers_and_texts_are_those_of_postcard() {
        for number in [0, 127, 128, 16_384, u32::MAX] {
            let mut bytes = Bytes::default();
            bytes.optional(Some(number), Bytes::number);
            assert_eq!(Ok(bytes.0), postcard::to_vec(&Some(number)));
        }
        let long = "x".repeat(300);
        let mut bytes = Bytes::default();
        bytes.optional(Some(long.as_str()), Bytes::text);
        bytes.optional(None, Bytes::text);
        let expected = (Some(&long), None::<u32>);
        assert_eq!(Ok(bytes.0), postcard::to_vec(&expected));
    }
}
