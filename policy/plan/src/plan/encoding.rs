//! The body of a policy document: the plan, the decisions, and then sections. Each section may be missing, and unknown
//! ones are ignored, so that controllers and filters of different releases understand each other.

use std::sync::Arc;

use serde::{Deserialize, Serialize};

use super::{Bindings, Plan, ServiceExtension};
use crate::decisions::{DecisionTable, DecodeError};
use crate::document::DocumentError;
use crate::probe::{BuildEvidence, ProbeOptions};
use crate::targeting::{Matcher, Targeting};
use crate::token::TokenPlan;
use crate::vocabulary::SentHeaders;

/// The end of a body that has a [`slot_note`]. No text contains these bytes.
const NOTE_MARK: &[u8] = b"\xff\xffslots";

/// The first section. Filters without audiences read it as `Option<TokenPlan>`, and so reject a policy that has some:
/// if they skipped them like a later section, they would send users to versions that rules keep them from.
/// Filters without bound services reject those in the same way.
#[derive(Serialize, Deserialize)]
enum FirstSection<B> {
    Plain,
    Traced(TokenPlan),
    Targeted(Option<TokenPlan>, Audiences),
    Bound(Option<TokenPlan>, Audiences, B),
}

/// The audiences of all services.
#[derive(Default, Serialize, Deserialize)]
struct Audiences {
    matchers: Vec<Arc<Matcher>>,
    /// The number of a service, its targeting, and the positions of its matchers.
    services: Vec<(usize, Targeting, Vec<usize>)>,
}

/// The controller's note on which slots are stable, from the end of a policy or its body. Envoys repeat it to the
/// controller, which may have lost its state. The poller reads it without decoding the plan.
#[inline(never)]
pub fn slot_note(policy: &[u8]) -> &str {
    let body = policy.strip_suffix(NOTE_MARK).unwrap_or_default();
    let note = body.rsplit(|byte| *byte == 0).next().unwrap_or_default();
    str::from_utf8(note).unwrap_or_default()
}

impl Plan {
    /// The longest part of a [`slot_note`] that an Envoy repeats, which fits into a header of HTTP/2.
    pub const LONGEST_NOTE: usize = 12_000;

    /// This plan with a [`slot_note`].
    #[must_use]
    pub fn with_slot_note(self, slot_note: String) -> Self {
        Self { slot_note, ..self }
    }

    /// Its [`slot_note`]. [`Self::decode`] leaves it out.
    pub fn slot_note(&self) -> &str {
        &self.slot_note
    }

    /// The body of a policy document: the plan and the decisions that are active when it is published.
    pub fn encode(&self, decisions: &DecisionTable) -> Vec<u8> {
        let base = (self, decisions, self.first_section());
        let extensions: Vec<_> = self.services.iter().map(|it| &it.extension).collect();
        let absent = ServiceExtension::default();
        let sent: Vec<SentHeaders> = extensions.iter().map(|it| it.sent).collect();
        let diversions = decisions.diversions();
        let probe_options = Vec::from_iter(self.probes.iter().map(|it| it.options));
        let probe_evidence = Vec::from_iter(self.probes.iter().map(|it| &it.evidence));
        let probe_references = Vec::from_iter(self.probes.iter().map(|it| &it.reference));
        let leases = Vec::from_iter(decisions.leases());
        let json_rules = self.counting.json.iter().flatten();
        let json_secrets = Vec::from_iter(json_rules.map(|it| it.secret));
        // Sections have no names, so a document has all of them up to the last one that it needs.
        let sections = [
            (true, encoded(&base)),
            (
                extensions.iter().any(|it| **it != absent),
                encoded(&extensions),
            ),
            (self.counting.period().is_some(), encoded(&self.counting)),
            (sent.contains(&SentHeaders::Routing), encoded(&sent)),
            (!self.measuring.is_empty(), encoded(&self.measuring)),
            (
                !self.counting.options.is_empty(),
                encoded(&self.counting.options),
            ),
            (!diversions.is_empty(), encoded(&diversions)),
            (
                !self.measuring.tracking.is_empty(),
                encoded(&self.measuring.tracking),
            ),
            (
                !self.counting.expected.is_empty(),
                encoded(&self.counting.expected),
            ),
            (!self.pins.is_empty(), encoded(&self.pins)),
            (!self.roles.is_empty(), encoded(&self.roles)),
            (!self.probes.is_empty(), encoded(&self.probes)),
            (
                !self.counting.remarks.is_empty(),
                encoded(&self.counting.remarks),
            ),
            (!self.moved_pages.is_empty(), encoded(&self.moved_pages)),
            (!self.earlier_pins.is_empty(), encoded(&self.earlier_pins)),
            (!self.monitoring.is_empty(), encoded(&self.monitoring)),
            (!probe_options.is_empty(), encoded(&probe_options)),
            (!self.smoke_routes.is_empty(), encoded(&self.smoke_routes)),
            (!self.chains.is_empty(), encoded(&self.chains)),
            (
                !self.split_failovers.is_empty(),
                encoded(&self.split_failovers),
            ),
            (!self.life_cycles.is_empty(), encoded(&self.life_cycles)),
            (!self.counting.json.is_empty(), encoded(&self.counting.json)),
            (
                json_secrets.iter().any(Option::is_some),
                encoded(&json_secrets),
            ),
            (!self.unit_claims.is_empty(), encoded(&self.unit_claims)),
            (!self.route_apis.is_empty(), encoded(&self.route_apis)),
            (
                !self.counting.comparisons.is_empty(),
                encoded(&self.counting.comparisons),
            ),
            (
                probe_evidence.iter().any(|it| it.is_some()),
                encoded(&probe_evidence),
            ),
            (
                probe_references.iter().any(|it| it.is_some()),
                encoded(&probe_references),
            ),
            (!leases.is_empty(), encoded(&leases)),
            (!self.refusals.is_empty(), encoded(&self.refusals)),
            (self.programs.is_some(), encoded(&self.programs)),
            // This one stays last. In place of a missing list, its first byte reads as an empty one.
            (
                !self.slot_note.is_empty(),
                [b"\0", self.slot_note.as_bytes(), NOTE_MARK].concat(),
            ),
        ];
        let last = sections.iter().rposition(|(is_needed, _)| *is_needed);
        let sections = sections.into_iter().take(last.unwrap_or_default() + 1);
        sections.flat_map(|(_, bytes)| bytes).collect()
    }

    /// Reads the body of a policy document.
    ///
    /// # Errors
    /// When the bytes are not a plan of this build.
    pub fn decode(body: &[u8]) -> Result<(Self, DecisionTable), DocumentError> {
        // The note of an earlier controller stands in the place of the sections that it lacks.
        let without_note = body
            .strip_suffix(NOTE_MARK)
            .and_then(|it| it.rsplitn(2, |byte| *byte == 0).nth(1));
        let body = without_note.unwrap_or(body);
        let decode = || {
            let ((mut plan, mut decisions), mut rest) =
                postcard::take_from_bytes::<(Self, DecisionTable)>(body)?;
            let mut first = FirstSection::Plain;
            if !rest.is_empty() {
                (first, rest) = postcard::take_from_bytes(rest)?;
            }
            if !rest.is_empty() {
                let extensions: Vec<ServiceExtension>;
                (extensions, rest) = postcard::take_from_bytes(rest)?;
                for (service, extension) in plan.services.iter_mut().zip(extensions) {
                    service.extension = extension;
                }
            }
            if !rest.is_empty() {
                (plan.counting, rest) = postcard::take_from_bytes(rest)?;
            }
            if !rest.is_empty() {
                let sent: Vec<SentHeaders>;
                (sent, rest) = postcard::take_from_bytes(rest)?;
                for (service, sent) in plan.services.iter_mut().zip(sent) {
                    service.extension.sent = sent;
                }
            }
            if !rest.is_empty() {
                (plan.measuring, rest) = postcard::take_from_bytes(rest)?;
            }
            if !rest.is_empty() {
                (plan.counting.options, rest) = postcard::take_from_bytes(rest)?;
            }
            rest = decisions.take_diversions(rest)?;
            if !rest.is_empty() {
                (plan.measuring.tracking, rest) = postcard::take_from_bytes(rest)?;
            }
            if !rest.is_empty() {
                (plan.counting.expected, rest) = postcard::take_from_bytes(rest)?;
            }
            if !rest.is_empty() {
                (plan.pins, rest) = postcard::take_from_bytes(rest)?;
            }
            if !rest.is_empty() {
                (plan.roles, rest) = postcard::take_from_bytes(rest)?;
            }
            if !rest.is_empty() {
                (plan.probes, rest) = postcard::take_from_bytes(rest)?;
            }
            if !rest.is_empty() {
                (plan.counting.remarks, rest) = postcard::take_from_bytes(rest)?;
            }
            if !rest.is_empty() {
                (plan.moved_pages, rest) = postcard::take_from_bytes(rest)?;
            }
            if !rest.is_empty() {
                (plan.earlier_pins, rest) = postcard::take_from_bytes(rest)?;
            }
            if !rest.is_empty() {
                (plan.monitoring, rest) = postcard::take_from_bytes(rest)?;
            }
            if !rest.is_empty() {
                let options: Vec<ProbeOptions>;
                (options, rest) = postcard::take_from_bytes(rest)?;
                for (probe, options) in plan.probes.iter_mut().zip(options) {
                    probe.options = options;
                }
            }
            if !rest.is_empty() {
                (plan.smoke_routes, rest) = postcard::take_from_bytes(rest)?;
            }
            if !rest.is_empty() {
                (plan.chains, rest) = postcard::take_from_bytes(rest)?;
            }
            if !rest.is_empty() {
                (plan.split_failovers, rest) = postcard::take_from_bytes(rest)?;
            }
            if !rest.is_empty() {
                (plan.life_cycles, rest) = postcard::take_from_bytes(rest)?;
            }
            if !rest.is_empty() {
                (plan.counting.json, rest) = postcard::take_from_bytes(rest)?;
            }
            if !rest.is_empty() {
                let secrets: Vec<Option<u64>>;
                (secrets, rest) = postcard::take_from_bytes(rest)?;
                for (rules, secret) in plan.counting.json.iter_mut().flatten().zip(secrets) {
                    Arc::make_mut(rules).secret = secret;
                }
            }
            if !rest.is_empty() {
                (plan.unit_claims, rest) = postcard::take_from_bytes(rest)?;
            }
            if !rest.is_empty() {
                (plan.route_apis, rest) = postcard::take_from_bytes(rest)?;
            }
            if !rest.is_empty() {
                (plan.counting.comparisons, rest) = postcard::take_from_bytes(rest)?;
            }
            if !rest.is_empty() {
                let evidence: Vec<Option<BuildEvidence>>;
                (evidence, rest) = postcard::take_from_bytes(rest)?;
                for (probe, evidence) in plan.probes.iter_mut().zip(evidence) {
                    probe.evidence = evidence;
                }
            }
            if !rest.is_empty() {
                let references: Vec<Option<String>>;
                (references, rest) = postcard::take_from_bytes(rest)?;
                for (probe, reference) in plan.probes.iter_mut().zip(references) {
                    probe.reference = reference;
                }
            }
            rest = decisions.take_leases(rest)?;
            if !rest.is_empty() {
                (plan.refusals, rest) = postcard::take_from_bytes(rest)?;
            }
            if !rest.is_empty() {
                (plan.programs, _) = postcard::take_from_bytes(rest)?;
            }
            plan.take_first_section(first);
            plan.collect_token_headers();
            Ok((plan, decisions))
        };
        decode().map_err(|_: DecodeError| DocumentError::Body)
    }

    fn first_section(&self) -> FirstSection<&Bindings> {
        let mut audiences = Audiences::default();
        for (number, service) in self.services.iter().enumerate() {
            if let Some(targeting) = service.extension.targeting.as_deref() {
                let matchers = targeting.matchers.iter();
                let positions = matchers.map(|it| audiences.position(it)).collect();
                audiences
                    .services
                    .push((number, targeting.clone(), positions));
            }
        }
        match self.debug.clone() {
            debug if self.binds_any() => FirstSection::Bound(debug, audiences, &self.bindings),
            debug if !audiences.services.is_empty() => FirstSection::Targeted(debug, audiences),
            debug => debug.map_or(FirstSection::Plain, FirstSection::Traced),
        }
    }

    fn take_first_section(&mut self, section: FirstSection<Bindings>) {
        let audiences;
        (self.debug, audiences) = match section {
            FirstSection::Plain => return,
            FirstSection::Traced(token) => (Some(token), Audiences::default()),
            FirstSection::Targeted(debug, audiences) => (debug, audiences),
            FirstSection::Bound(debug, audiences, bindings) => {
                self.bindings = bindings;
                (debug, audiences)
            }
        };
        for (number, mut targeting, positions) in audiences.services {
            let matchers = positions
                .iter()
                .filter_map(|at| audiences.matchers.get(*at));
            targeting.matchers = matchers.cloned().collect();
            if let Some(service) = self.services.get_mut(number) {
                service.extension.targeting = Some(Box::new(targeting));
            }
        }
    }
}

fn encoded(section: &impl Serialize) -> Vec<u8> {
    // Writing plain data to memory cannot fail.
    postcard::to_vec(section).unwrap_or_default()
}

impl Audiences {
    /// Adds a matcher unless another service shares it.
    fn position(&mut self, matcher: &Arc<Matcher>) -> usize {
        let known = self.matchers.iter().position(|it| Arc::ptr_eq(it, matcher));
        known.unwrap_or_else(|| {
            self.matchers.push(Arc::clone(matcher));
            self.matchers.len() - 1
        })
    }
}
