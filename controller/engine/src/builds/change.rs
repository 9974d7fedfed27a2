//! What a pipeline's command does to the slots of one service.

use ombre_delivery::policies::compiled::Compiled;
use ombre_language::experiments::ExperimentSpec;
use ombre_language::policy::TestedBuild;
use ombre_release::builds::{BuildCommand, Slots};
use ombre_release::duration::Moment;
use ombre_status::builds as sentences;

use super::{AuthorizedRequest, BuildError, Intent, Jobs, checks};

impl Jobs<'_> {
    /// The slots of one service after a command. `None` if it changes nothing.
    pub(super) fn change(
        &self,
        signed: &AuthorizedRequest,
        now: Moment,
    ) -> Result<Option<Slots>, BuildError> {
        let AuthorizedRequest {
            service,
            request,
            intent,
            ..
        } = signed;
        let (compiled, slots) = self.slots(service)?;
        checks::check_stoppable(&compiled, signed)?;
        let table = slots.job_table();
        let is_release = matches!(request.command, BuildCommand::Release { .. });
        // The slot still has what a job that has fallen silent deployed.
        let lapsed = table.lapsed_holder(slots.changed_at());
        let holder = table
            .holder()
            .or(lapsed.filter(|_| is_release && !request.force));
        let rival = holder.filter(|job| job.id != request.owner);
        // What another pipeline has left in the slot is no deployment of this one.
        let before = rival.map_or_else(|| slots.clone(), |_| slots.freed(now));
        let with_candidate = |after: Slots| {
            let monitors = self.handle.monitors.read();
            let stable = monitors.stable(service).and_then(|it| it.present(now));
            let after = after
                .dated(&before, stable)
                .expecting(signed.expected.clone());
            awaiting_admission(&compiled, service, after)
        };
        let after = match intent {
            Intent::Stable { .. }
                if !request.force && self.release(service).is_some_and(|it| !it.is_out()) =>
            {
                return Err(BuildError::Releasing);
            }
            Intent::Stable { slot, build } => {
                let after = before.with_stable(slot, build.as_deref(), now);
                let after = after.ok_or_else(|| BuildError::UnknownSlot(slot.clone()))?;
                Some(with_candidate(after))
            }
            _ if slots.is_recovered() => {
                let text = sentences::recovered(service, &slots);
                return Err(BuildError::NeedsOperator(text));
            }
            _ if let Some(after) = self.roll(signed, (&compiled, &before), now)? => Some(after),
            Intent::StopLease if self.is_canary_in_use(signed, &slots) => None,
            _ if let Err(error) = self.check_roll_is_over(signed, &slots) => return Err(error),
            Intent::UndoTo(build) if before.stable.build.as_ref() == Some(build) => None,
            // A second undo repeats the first. Going forward again needs the build.
            Intent::Plain if request.command == BuildCommand::Undo && before.has_undone_build() => {
                None
            }
            Intent::UndoTo(build) if before.spare.build.as_ref() != Some(build) => {
                return Err(BuildError::NotPrevious(build.clone()));
            }
            Intent::Plain | Intent::Lease | Intent::Attended => before
                .clone()
                .for_moving_tag(request, self.release(service))?
                .after(request, self.release(service), now)?
                .map(with_candidate),
            _ => before
                .after(request, self.release(service), now)?
                .map(with_candidate),
        };
        // Users are home, but only the end of the rival's deployment shows which build they have.
        let is_undecided = slots.is_home_early() && *intent == Intent::Lease;
        if let Some(job) = rival.filter(|_| after.is_some() || is_undecided) {
            return Err(BuildError::leased(service, &slots.deployed().name, job));
        }
        let Some(after) = after else { return Ok(None) };
        let is_freed = is_release && after.serial().is_none();
        if !is_freed && !matches!(intent, Intent::Stable { .. }) {
            match self.check_build(&compiled, (&slots, &after), signed) {
                // A client that has not asked to wait does not expect these waits.
                Err(BuildError::Kept(..) | BuildError::Absent(..))
                    if !signed.can_wait && !slots.has_watch() => {}
                checked => checked?,
            }
        }
        Ok(Some(after))
    }
}

/// Holds a candidate back from an experiment that would start or continue with it, until its release may have users.
pub(super) fn awaiting_admission(compiled: &Compiled, service: &str, slots: Slots) -> Slots {
    let is_retry = |spec: &ExperimentSpec| {
        spec.service == service
            && matches!(&spec.tested, Some(TestedBuild::Ended { build, .. }) if *build == slots.spare.build)
    };
    let is_tested =
        compiled.policy.awaits_build(service) || compiled.experiments.iter().any(is_retry);
    if is_tested && slots.testable().is_some() {
        slots.waiting()
    } else {
        slots
    }
}
