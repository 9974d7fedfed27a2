//! Finds the audiences of a request, before anything is chosen.

use super::unit::{UnitReader, host_name};
use crate::plan::ServicePlan;
use crate::request::RequestView;
use crate::targeting::{
    Check, Client, Condition, ConditionId, Effect, Input, MAX_DEPTH, Targeting,
};
use crate::{claims, query};

/// A set of versions by their numbers.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Versions(u64);

/// What the audiences of a service say of one request. Requests reuse its memory.
#[derive(Debug, Default)]
pub(crate) struct Admission {
    /// For each condition whether it holds; `None` where that did not matter.
    pub(crate) findings: Vec<Option<bool>>,
    /// The versions that rules keep the request from.
    pub(super) kept: Versions,
    /// The first rule that puts it on another version, and that version.
    pub(super) placed: Option<(u8, u8)>,
    /// Whether the rollout is limited to others.
    pub(super) is_outside_rollout: bool,
    /// Whether the rollout could give it the candidate. Only such requests are compared with the candidate's.
    pub(crate) is_eligible: bool,
    /// The experiments that are limited to others, by layer and position.
    pub(super) outside: Vec<(usize, usize)>,
    /// The decoded values of [`Targeting::url_units`].
    pub(super) url_units: Vec<Vec<u8>>,
    address: Vec<u8>,
    metadata: Vec<u8>,
    value: Vec<u8>,
}

/// For a service without audiences.
pub(super) static EVERYONE: Admission = Admission {
    findings: Vec::new(),
    kept: Versions::NONE,
    placed: None,
    is_outside_rollout: false,
    is_eligible: true,
    outside: Vec::new(),
    url_units: Vec::new(),
    address: Vec::new(),
    metadata: Vec::new(),
    value: Vec::new(),
};

struct Evaluation<'e> {
    targeting: &'e Targeting,
    service: &'e ServicePlan,
    units: UnitReader<'e, 'e>,
    address: &'e [u8],
    metadata: &'e [u8],
    findings: &'e mut [Option<bool>],
    /// Where a value is decoded.
    value: &'e mut Vec<u8>,
}

impl Versions {
    pub(super) const NONE: Self = Self(0);

    pub(super) const fn has(self, version: u8) -> bool {
        self.0 & Self::bit(version) != 0
    }

    const fn bit(version: u8) -> u64 {
        1_u64.unbounded_shl(version as u32)
    }
}

impl Admission {
    /// Evaluates the audiences of a service for a request.
    #[inline(never)]
    pub(super) fn admit(
        &mut self,
        service: &ServicePlan,
        targeting: &Targeting,
        request: &RequestView<'_>,
        client: &dyn Client,
    ) -> &Self {
        if targeting.reads_address {
            client.address(&mut self.address);
        }
        if targeting.reads_claims {
            client.metadata(&mut self.metadata);
        }
        UnitReader::decode(request, &targeting.url_units, &mut self.url_units);
        self.findings.clear();
        self.findings.resize(targeting.conditions.len(), None);
        let mut evaluation = Evaluation {
            targeting,
            service,
            units: UnitReader {
                request,
                service,
                decoded: &self.url_units,
            },
            address: &self.address,
            metadata: &self.metadata,
            findings: &mut self.findings,
            value: &mut self.value,
        };
        (self.kept, self.is_outside_rollout) = (Versions::NONE, false);
        self.outside.clear();
        for used in &targeting.uses {
            let mut is_member = || evaluation.holds(used.condition, 0);
            match used.effect {
                Effect::Rule {
                    never: Some(version),
                    ..
                } if is_member() => self.kept.0 |= Versions::bit(version),
                Effect::Rollout => self.is_outside_rollout = !is_member(),
                Effect::Experiment { layer, experiment } if !is_member() => {
                    self.outside.push((layer as usize, experiment as usize));
                }
                Effect::Rule { .. } | Effect::Experiment { .. } => {}
            }
        }
        let is_kept = service
            .rollout
            .as_ref()
            .is_some_and(|it| self.kept.has(it.candidate));
        self.is_eligible = !self.is_outside_rollout && !is_kept;
        let mut rules = (0..=u8::MAX).zip(&targeting.uses);
        self.placed = rules.find_map(|(number, used)| {
            let version = used.effect.version().filter(|it| !self.kept.has(*it))?;
            evaluation
                .holds(used.condition, 0)
                .then_some((number, version))
        });
        self
    }

    /// The first rule that keeps the request from a version.
    pub(super) fn keeper(&self, targeting: &Targeting, version: u8) -> Option<u8> {
        let keeper = (0..=u8::MAX).zip(&targeting.uses).find(|(_, used)| {
            used.effect.never() == Some(version) && self.finding(used.condition) == Some(true)
        });
        keeper.map(|(number, _)| number)
    }

    pub(crate) fn finding(&self, condition: ConditionId) -> Option<bool> {
        *self.findings.get(usize::from(condition))?
    }
}

impl Evaluation<'_> {
    fn holds(&mut self, id: ConditionId, depth: usize) -> bool {
        let at = usize::from(id);
        if let Some(Some(known)) = self.findings.get(at) {
            return *known;
        }
        // Compilation has refused deeper conditions, but a damaged plan must not exhaust the stack.
        let condition = self.targeting.conditions.get(at);
        let holds = match condition.filter(|_| depth <= MAX_DEPTH) {
            None => false,
            Some(Condition::Check(check)) => self.passes(check),
            Some(Condition::All(all)) => all.iter().all(|id| self.holds(*id, depth + 1)),
            Some(Condition::Any(any)) => any.iter().any(|id| self.holds(*id, depth + 1)),
            Some(Condition::Not(id)) => !self.holds(*id, depth + 1),
        };
        if let Some(finding) = self.findings.get_mut(at) {
            *finding = Some(holds);
        }
        holds
    }

    fn passes(&mut self, check: &Check) -> bool {
        let (request, buffer) = (self.units.request, &mut *self.value);
        let test: &mut dyn FnMut(&[u8]) -> bool = &mut |sent| {
            match &check.input {
                Input::Query(_) => query::decode(sent, buffer),
                Input::Host => host_name(sent, buffer),
                _ if check.ignores_case => sent.clone_into(buffer),
                _ => return check.test.passes(sent, &self.targeting.matchers),
            }
            if check.ignores_case {
                buffer.make_ascii_lowercase();
            }
            check.test.passes(buffer, &self.targeting.matchers)
        };
        match &check.input {
            Input::Header(name) => request.headers.all(name.as_bytes()).any(test),
            Input::Cookie(name) => request.cookie(name, |it| test(it).then_some(())).is_some(),
            Input::Query(name) => {
                query::find(request.query, name.as_bytes(), |it| test(it).then_some(())).is_some()
            }
            Input::Host => test(request.authority()),
            Input::Unit => {
                let unit = self.units.first(&self.service.units, || None);
                unit.bytes().is_some_and(test)
            }
            Input::Address => test(self.address),
            Input::Claim(path) => claims::any(self.metadata, path.as_bytes(), test),
        }
    }
}
