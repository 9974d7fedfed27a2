//! Decides which commands concern home under a cap, and follows home's health after a roll.

use ombre_delivery::policies::compiled::Compiled;
use ombre_release::builds::{BuildCommand, BuildRefusal, RollState, Slots, Usage};
use ombre_release::duration::Moment;
use ombre_release::evidence::Sides;
use ombre_release::machine::Release;
use ombre_status::roll as sentences;
use tracing::warn;

use super::{AuthorizedCancel, AuthorizedRequest, BuildError, Intent, Jobs};
use crate::Engine;

impl Jobs<'_> {
    /// The slots after a command that begins, resumes or ends a roll. `None` if the command concerns the canary.
    pub(super) fn roll(
        &self,
        signed: &AuthorizedRequest,
        (compiled, slots): (&Compiled, &Slots),
        now: Moment,
    ) -> Result<Option<Slots>, BuildError> {
        let (release, request) = (self.release(&signed.service), &signed.request);
        // An operator may have given the canary all users. Its build then comes home as it does without a cap.
        let has_cap = compiled.policy.has_cap(&signed.service) && !slots.is_away();
        let Some(build) = request.command.build() else {
            return Ok(None);
        };
        if !signed.options.can_roll {
            return match has_cap {
                true => Err(BuildError::CannotRoll),
                false => Ok(None),
            };
        }
        let own = slots.roll_state(release).filter(|it| it.1 == build);
        let is_undo = signed.intent == Intent::UndoLease
            && (has_cap || slots.is_rolling())
            && slots.stable.build.as_deref() != Some(build)
            && slots.may_return_to(build);
        Ok(match (&request.command, own.map(|it| it.0)) {
            (BuildCommand::Release { .. }, Some(RollState::Deploying)) => slots.rolled(now),
            (
                BuildCommand::Reserve { .. },
                Some(RollState::Due | RollState::Deploying | RollState::Interrupted),
            ) => slots.rolling(request, release, now),
            (BuildCommand::Reserve { .. }, _) if is_undo => {
                check_no_candidate(slots, release)?;
                slots.rolling(request, release, now)
            }
            _ => None,
        })
    }

    /// Home is no reference for another build while it may run two. Only a hotfix puts up with that, or cuts the watch short.
    pub(super) fn check_roll_is_over(
        &self,
        signed: &AuthorizedRequest,
        slots: &Slots,
    ) -> Result<(), BuildError> {
        let (service, now) = (&signed.service, self.now());
        let is_ordinary = signed.request.command.build().is_some()
            && signed.is_new(slots)
            && !(signed.options.is_urgent || signed.request.force);
        let build = match slots.roll_state(None) {
            Some((RollState::Watching, build)) if is_ordinary && slots.usage == Usage::Free => {
                return Err(BuildError::Ahead(build.to_owned()));
            }
            Some((RollState::Interrupted, _))
                if !slots.is_rolling()
                    && (signed.options.is_urgent || signed.intent == Intent::StopLease) =>
            {
                return Ok(());
            }
            Some((RollState::Deploying | RollState::Interrupted, build)) => build,
            _ => return Ok(()),
        };
        let is_reserved = slots.reservation().is_some_and(|it| now < it.until);
        if is_reserved || slots.job_table().is_regrouping(now) {
            return Err(BuildError::Homecoming(format!("build {build}")));
        }
        Err(BuildError::NeedsOperator(sentences::interrupted(
            service, slots, build,
        )))
    }
}

impl Engine {
    /// Frees the canary for a hotfix, if the roll of its build has died.
    pub(super) async fn preempt_roll(
        &mut self,
        signed: &AuthorizedRequest,
    ) -> Result<(), BuildError> {
        let (service, now) = (&signed.service, self.now());
        let (_, slots) = self.jobs().slots(service)?;
        let rolled = slots.roll_state(None).map(|(_, build)| build);
        let is_hotfix = signed.options.is_urgent
            && matches!(signed.intent, Intent::Lease | Intent::Plain)
            && matches!(&signed.request.command, BuildCommand::Reserve { build: Some(build) } if Some(&**build) != rolled)
            && signed.is_new(&slots)
            && !slots.job_table().is_regrouping(now);
        match slots.preempting_roll(now).filter(|_| is_hotfix) {
            Some(after) => self.store_slots(service, after).await,
            None => Ok(()),
        }
    }

    /// An operator who rolls a build back does not want it on more hosts.
    pub(crate) async fn stop_roll(&mut self, service: &str, by: (&str, &str)) {
        let Ok((_, slots)) = self.jobs().slots(service) else {
            return;
        };
        let job = slots.job_table().holder().cloned();
        let Some(job) = job.filter(|it| slots.is_rolling() && it.build == slots.spare.build) else {
            return;
        };
        let request = AuthorizedCancel {
            service: service.to_owned(),
            build: job.build,
            actor: by.0.to_owned(),
            reason: by.1.to_owned(),
        };
        if let Err(error) = self.cancel(&request).await {
            warn!(service, %error, "cannot stop the deployment to home");
        }
    }

    /// Ends the watches that are over, and raises an alert for a slot that fails during a roll or its watch.
    pub(crate) async fn watch_rolled_homes(&mut self) {
        let Some(compiled) = self.compiled() else {
            return;
        };
        let now = self.now();
        let changes = compiled.slots.builds.iter().filter_map(|(service, slots)| {
            let monitors = self.handle.monitors.read();
            let home = monitors.stable(service);
            if let Some((stable, candidate)) =
                home.zip(monitors.version(service, &slots.spare.name))
                && let Some(after) = slots.following_roll(Sides { candidate, stable }, now)
            {
                let alert = sentences::roll_alert(service, &after, now);
                return Some((service.clone(), (after, alert)));
            }
            let after = slots.following_home(home, self.started, now)?;
            let failure = home.and_then(|it| it.health().failing());
            let alert = failure.map(|count| sentences::failure_alert(service, &after, count, now));
            Some((service.clone(), (after, alert)))
        });
        let changes = changes.collect();
        self.update_builds(compiled, changes).await;
    }
}

/// An undo first has the candidate rolled back, unless that has reached home.
fn check_no_candidate(slots: &Slots, release: Option<&Release>) -> Result<(), BuildRefusal> {
    let is_out = slots.own(release).is_some_and(Release::is_out);
    if slots.serial().is_none() || is_out || slots.is_rolling() {
        return Ok(());
    }
    Err(BuildRefusal::Running {
        build: slots.spare.build.clone().unwrap_or_default(),
        slot: slots.spare.name.clone(),
        stable: slots.stable.name.clone(),
    })
}
