//! The version that a request asks for, and the one that serves it.

use super::{Chooser, refusal};
use crate::accept::{may_name_version, negotiate, takes_any_version};
use crate::headers::Single;
use crate::plan::VerificationPlan;
use crate::query;
use crate::request::Field;
use crate::switches::FeatureSwitch;
use crate::targeting::Versions;
use crate::token::SentToken;
use crate::verdict::{Reason, Refusal, RefusalReason, VersionRequest};
use crate::version::RequestedVersion;
use crate::vocabulary::{Detector, MediaTypes, OnUnknown, VersionSource};

impl<'a, E: Fn() -> [u8; 16]> Chooser<'a, '_, E> {
    /// The value of `X-Stage`, if this request may use the verification channel.
    pub(super) fn stage(&self) -> Option<&'a [u8]> {
        let stage = self.request.single(Field::Stage).value()?;
        let is_open = match &self.service.verification {
            VerificationPlan::Off => false,
            VerificationPlan::Open => true,
            VerificationPlan::Token(token) => token.check(self.request.headers) == SentToken::Right,
        };
        (is_open && self.switches.has(FeatureSwitch::Verification)).then_some(stage)
    }

    /// The version that `X-Stage` names, whatever the release says of it.
    pub(super) fn verified(&self, stage: &[u8]) -> Option<u8> {
        let mut names = stage.split(|byte| *byte == b',').map(<[u8]>::trim_ascii);
        let roles = self.plan.roles(self.route.service);
        let named = names.clone().find_map(|it| {
            self.service
                .version_named(it)
                .or_else(|| roles?.version(it))
        });
        named.or_else(|| {
            self.service
                .version_for(names.find_map(RequestedVersion::parse)?)
        })
    }

    /// What its route asks for, or else the first answer of the service's sources. What is not a version is no answer.
    pub(super) fn version_request(&self) -> Option<VersionRequest> {
        if let Some(version) = self.route_request.version() {
            // Like a path, a route gives caches no header to vary by.
            let detector = Detector::Path;
            return Some(VersionRequest { detector, version });
        }
        self.service.detect.iter().find_map(|source| {
            let version = self.requested_in(source)?;
            let detector = source.detector();
            Some(VersionRequest { detector, version })
        })
    }

    /// Refuses a request whose version header has a date or a word, if the service rejects unknown versions.
    pub(super) fn check_readable(&self) -> Result<(), Refusal<'a>> {
        let is_sent = |source: &VersionSource| match source {
            VersionSource::Header(name) => match self.request.named(name) {
                Single::Absent => false,
                sent => sent.value().is_none_or(|it| !it.is_empty()),
            },
            _ => false,
        };
        let is_refused =
            self.service.on_unknown == OnUnknown::Reject && self.service.detect.iter().any(is_sent);
        if is_refused {
            Err(self.unknown(400))
        } else {
            Ok(())
        }
    }

    fn requested_in(&self, source: &VersionSource) -> Option<RequestedVersion> {
        let parse = RequestedVersion::parse;
        match source {
            VersionSource::Accept(types) => self.negotiated(Field::Accept, types),
            VersionSource::ContentType(types) => self.negotiated(Field::ContentType, types),
            VersionSource::Path => {
                let at = usize::from(self.route.options.version_segment?);
                parse(self.segments.get(at)?)
            }
            VersionSource::Header(name) => parse(self.request.named(name).value()?),
            VersionSource::Query(name) => query::find(self.request.query, name.as_bytes(), parse),
            VersionSource::SharedQuery(name) => {
                query::find(self.request.query, name.as_bytes(), |value| {
                    RequestedVersion::parse_short(value).filter(|_| value.starts_with(b"v"))
                })
            }
        }
    }

    /// The version that media types name. Most requests have some, and most of those name no version.
    fn negotiated(&self, field: Field, types: &MediaTypes) -> Option<RequestedVersion> {
        let mut values = self.request.all(field);
        let may_name = values.any(|value| may_name_version(value, types));
        may_name.then(|| self.negotiate(field, types))?
    }

    #[inline(never)]
    fn negotiate(&self, field: Field, types: &MediaTypes) -> Option<RequestedVersion> {
        let is_served = |version| {
            !self.is_retired(version) && self.serving(version, self.admission.kept).is_some()
        };
        negotiate(self.request.all(field), types, is_served)
    }

    /// The version for a request that asks for one; the default version when none serves it.
    #[inline]
    pub(super) fn requested(
        &self,
        request: VersionRequest,
        kept: Versions,
    ) -> Result<(u8, Reason), Refusal<'a>> {
        if let Some(version) = self.serving(request.version, kept) {
            return Ok((version, Reason::Requested(request.detector)));
        }
        let status = match (self.service.on_unknown, request.detector) {
            (OnUnknown::Reject, Detector::Accept) if !self.accepts_any_version() => 406,
            (OnUnknown::Default, _) | (_, Detector::Accept) => {
                return Ok((self.default_version(kept).0, Reason::UnknownVersion));
            }
            (OnUnknown::Reject, Detector::ContentType) => 415,
            (OnUnknown::Reject, Detector::Path) => 404,
            (OnUnknown::Reject, Detector::Header | Detector::Query) => 400,
        };
        Err(self.unknown(status))
    }

    /// Whether the request would get the default version for lack of a better one, and other versions have the same
    /// number, or none either. They serve it equally well, so it is split like a request that asks for nothing.
    #[inline(never)]
    pub(super) fn is_left_to_builds(&self, request: VersionRequest) -> bool {
        let default = self
            .service
            .version(self.service.default)
            .map(|it| it.number);
        let mut equals = self
            .service
            .versions
            .iter()
            .filter(|it| Some(it.number) == default);
        equals.nth(1).is_some()
            && matches!(
                self.requested(request, Versions::NONE),
                Ok((_, Reason::UnknownVersion))
            )
    }

    /// 406 is for clients that accept nothing else (RFC 9110, 15.5.7).
    fn accepts_any_version(&self) -> bool {
        let mut sources = self.service.detect.iter();
        sources.any(|source| match source {
            VersionSource::Accept(types) => {
                takes_any_version(self.request.all(Field::Accept), types)
            }
            _ => false,
        })
    }

    /// The version that serves a request for this one. Its full number names the candidate, and so does a major that no
    /// other version has. In all other cases the release decides whether this unit gets it.
    fn serving(&self, requested: RequestedVersion, kept: Versions) -> Option<u8> {
        if requested.minor.is_some() {
            let mut versions = self.service.numbered();
            let exact = versions.find(|(at, it)| requested.accepts(**it) && !kept.has(*at));
            let exact = exact.map(|(version, _)| version);
            if exact.is_some() || self.service.exact_minor {
                return exact;
            }
        }
        if self.service.pins_major(requested.major) {
            return self.service.compatible(requested, |it| !kept.has(it));
        }
        let candidate = self.service.rollout.as_ref().map(|it| it.candidate);
        let gets_candidate = || {
            let given = self.rollout().and_then(|rollout| rollout.candidate);
            given.is_some_and(|candidate| self.decision.fallback(candidate).is_none())
        };
        let may_serve =
            |version| !kept.has(version) && (Some(version) != candidate || gets_candidate());
        // Within a major, a unit of the release gets the candidate also if a later minor is there.
        let given = candidate.filter(|candidate| {
            let number = self.service.version(*candidate).map(|it| it.number);
            requested.minor.is_none()
                && number.is_some_and(|number| requested.accepts(number))
                && may_serve(*candidate)
        });
        given.or_else(|| self.service.compatible(requested, may_serve))
    }

    pub(super) fn unknown(&self, status: u32) -> Refusal<'a> {
        Refusal {
            life_cycle: self.life_cycle,
            ..refusal(RefusalReason::UnknownVersion, status, Some(self.service))
        }
    }

    pub(super) fn is_retired(&self, asked: RequestedVersion) -> bool {
        self.life_cycle.is_some_and(|it| it.is_retired(asked))
    }
}
