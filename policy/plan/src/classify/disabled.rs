//! Refuses what is disabled, in every spelling that a server may read as the same path. Disabling too much is better
//! than too little.

use super::{Scope, refusal};
use crate::path::{Reading, Segments, behind_host};
use crate::request::{Field, RequestView};
use crate::routing::Routing;
use crate::snapshot::PlanSnapshot;
use crate::verdict::{Refusal, RefusalReason};

impl PlanSnapshot {
    /// Whether the decisions or the switches disable any path.
    #[inline]
    pub(super) const fn disables_any(&self) -> bool {
        self.disables_routes | self.switches.disable_paths()
    }

    /// `is_plain` says that every server reads the same segments.
    #[cold]
    pub(super) fn refuse_path(
        &self,
        scope: Scope<'_>,
        request: &RequestView<'_>,
        segments: &Segments<'_>,
        is_plain: bool,
        buffer: &mut Vec<u8>,
    ) -> Option<Refusal<'_>> {
        let refused = self.refuse_reading(scope, request, segments);
        if refused.is_some() || is_plain {
            return refused;
        }
        let (_, hides_dots) = Reading::LOOSE.segments(request.path, buffer);
        if self.disables_any() {
            // A server may look for the host in the path as it came, or after it has decoded it.
            let behind_host = behind_host(request.path);
            let whole = (request.path, behind_host.is_some());
            let paths = [Some(whole), behind_host.map(|path| (path, false))];
            for (path, may_have_host) in paths.into_iter().flatten() {
                for reading in Reading::all() {
                    let (segments, _) = reading.segments(path, buffer);
                    let hosted = segments.get(1..).filter(|_| may_have_host);
                    let mut names = segments.get(..).into_iter().chain(hosted);
                    let refused =
                        names.find_map(|names| self.refuse_reading(scope, request, names));
                    if refused.is_some() {
                        return refused;
                    }
                }
            }
        }
        // Where Envoy's own routes choose the service, no `..` leads to another one's cluster.
        let dots_matter = scope.routing != Routing::Match || self.decisions.has_freezes();
        let is_guarded = self.plan.is_some() && dots_matter || self.disables_any();
        (hides_dots && is_guarded).then(|| refusal(RefusalReason::AmbiguousPath, 400, None))
    }

    /// Refuses the path as one kind of server reads it.
    fn refuse_reading(
        &self,
        scope: Scope<'_>,
        request: &RequestView<'_>,
        path: &[&[u8]],
    ) -> Option<Refusal<'_>> {
        if self.switches.disables(path) {
            return Some(refusal(RefusalReason::DisabledPath, 404, None));
        }
        let plan = self.plan.as_deref().filter(|_| self.disables_routes)?;
        let method = plan.asked_method(request);
        let host = request.first(Field::Authority);
        let found = scope.find(|binding| plan.find_leniently(binding, host, path, method));
        let (number, route, service) = found?;
        let is_disabled = self.decisions.service(route.service).disables(number);
        is_disabled.then(|| refusal(RefusalReason::DisabledRoute, 404, Some(service)))
    }
}
