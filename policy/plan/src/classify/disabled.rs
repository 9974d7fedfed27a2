//! Refuses what is disabled, in every spelling that a server may read as the same path. Disabling too much is better
//! than too little.

use super::refusal;
use crate::decisions::DecisionTable;
use crate::path::{Reading, Segments, behind_host};
use crate::plan::Plan;
use crate::request::{Field, RequestView};
use crate::switches::Switches;
use crate::verdict::{Refusal, RefusalReason};

/// What may disable a path.
pub(super) struct Disabled<'a, 'd> {
    pub(super) plan: Option<&'a Plan>,
    pub(super) switches: &'d Switches,
    /// `None` when they disable no route.
    pub(super) decisions: Option<&'d DecisionTable>,
    /// Whether an unresolved `..` is refused also while nothing is disabled.
    pub(super) refuses_dots: bool,
}

impl<'a> Disabled<'a, '_> {
    /// `is_plain` says that every server reads the same segments.
    #[cold]
    pub(super) fn refuse(
        &self,
        request: &RequestView<'_>,
        segments: &Segments<'_>,
        is_plain: bool,
        buffer: &mut Vec<u8>,
    ) -> Option<Refusal<'a>> {
        let refused = self.refuse_reading(request, segments);
        if refused.is_some() || is_plain {
            return refused;
        }
        let is_any_disabled = self.decisions.is_some() || self.switches.disable_paths();
        let (_, hides_dots) = Reading::LOOSE.segments(request.path, buffer);
        if is_any_disabled {
            // A server may look for the host in the path as it came, or after it has decoded it.
            let behind_host = behind_host(request.path);
            let whole = (request.path, behind_host.is_some());
            let paths = [Some(whole), behind_host.map(|path| (path, false))];
            for (path, may_have_host) in paths.into_iter().flatten() {
                for reading in Reading::all() {
                    let (segments, _) = reading.segments(path, buffer);
                    let hosted = segments.get(1..).filter(|_| may_have_host);
                    let mut names = segments.get(..).into_iter().chain(hosted);
                    let refused = names.find_map(|names| self.refuse_reading(request, names));
                    if refused.is_some() {
                        return refused;
                    }
                }
            }
        }
        let is_guarded = self.refuses_dots || is_any_disabled;
        (hides_dots && is_guarded).then(|| refusal(RefusalReason::AmbiguousPath, 400, None))
    }

    /// Refuses the path as one kind of server reads it.
    fn refuse_reading(&self, request: &RequestView<'_>, path: &[&[u8]]) -> Option<Refusal<'a>> {
        if self.switches.disables(path) {
            return Some(refusal(RefusalReason::DisabledPath, 404, None));
        }
        let (plan, decisions) = (self.plan?, self.decisions?);
        let method = plan.asked_method(request);
        let host = request.first(Field::Authority);
        let (number, route, service) = plan.find_leniently(host, path, method)?;
        let is_disabled = decisions.service(route.service).disables(number);
        is_disabled.then(|| refusal(RefusalReason::DisabledRoute, 404, Some(service)))
    }
}
