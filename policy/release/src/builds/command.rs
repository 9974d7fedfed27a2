//! What a pipeline's commands do to the slots, and which pipeline may use the spare one.

use super::{
    Build, BuildCommand, BuildRefusal, BuildRequest, BuildState, ChangeKind, RESERVATION,
    Reservation, Slots, Usage,
};
use crate::duration::Moment;
use crate::machine::Release;

impl Slots {
    /// The slots after a command. `None` if it repeats an earlier one, and changes nothing.
    ///
    /// # Errors
    /// When the spare slot is not available for it.
    pub fn after(
        &self,
        request: &BuildRequest,
        release: Option<&Release>,
        now: Moment,
    ) -> Result<Option<Self>, BuildRefusal> {
        let known = self
            .builds(release)
            .find(|build| Some(&*build.id) == request.command.build());
        let is_for_home = self.is_for_home(&request.command, release);
        if !is_for_home && known.is_some_and(|known| !(request.retry && self.may_retry(&known))) {
            return Ok(self.repeated(request, now));
        }
        self.check_available(request, release, now)?;
        let mut next = self.next(ChangeKind::Other, now);
        next.withdraw(release);
        next.is_spare_trusted &= request
            .command
            .build()
            .is_some_and(|it| self.is_promoted(it));
        match &request.command {
            BuildCommand::Reserve { build } => {
                next.spare.build = None;
                next.usage = Usage::Reserved(Reservation {
                    owner: request.owner.clone(),
                    build: build.clone(),
                    until: now.after(RESERVATION),
                });
            }
            BuildCommand::Release { build, slot } => {
                self.check_deployed(build, slot.as_deref())?;
                next.ended.retain(|ended| is_for_home || ended.id != *build);
                next.spare.build = Some(build.clone());
                next.usage = Usage::Candidate { since: now };
                next.serial = self.serial.next(now);
            }
            BuildCommand::Undo if self.can_undo() => next = self.switched(now),
            BuildCommand::Undo => return Err(BuildRefusal::NoPrevious(self.spare.name.clone())),
        }
        Ok(Some(next))
    }

    /// The reservation, if it is a lease. [`JobTable::holder`](crate::jobs::JobTable::holder) has its job.
    #[must_use]
    pub const fn lease(&self) -> Option<&Reservation> {
        match (&self.usage, self.last.kind) {
            (Usage::Reserved(reservation), ChangeKind::Leased) => Some(reservation),
            _ => None,
        }
    }

    /// These slots without their reservation.
    #[must_use]
    pub fn freed(&self, now: Moment) -> Self {
        if self.is_home_early {
            return self.crossed_over(now).evacuated(now);
        }
        self.unreserved(now)
    }

    fn unreserved(&self, now: Moment) -> Self {
        let mut next = self.next(ChangeKind::Other, now);
        match next.deployment_mut() {
            Some(deployment) => deployment.reservation = None,
            None => next.usage = Usage::Free,
        }
        next
    }

    fn may_retry(&self, build: &Build) -> bool {
        build.state != BuildState::Running && self.stable.build.as_ref() != Some(&build.id)
    }

    /// A job that runs again has reserved the slot in vain, and must not keep other pipelines out.
    fn repeated(&self, request: &BuildRequest, now: Moment) -> Option<Self> {
        let (Usage::Reserved(reservation), BuildCommand::Release { .. }) =
            (&self.usage, &request.command)
        else {
            return None;
        };
        reservation.admits(request).then(|| self.unreserved(now))
    }

    fn check_available(
        &self,
        request: &BuildRequest,
        release: Option<&Release>,
        now: Moment,
    ) -> Result<(), BuildRefusal> {
        let slot = self.spare.name.clone();
        match &self.usage {
            Usage::Candidate { .. } if !self.own(release).is_some_and(Release::is_out) => {
                Err(BuildRefusal::Running {
                    build: self.spare.build.clone().unwrap_or_default(),
                    slot,
                    stable: self.stable.name.clone(),
                })
            }
            Usage::Reserved(reservation) if !request.force && !reservation.admits(request) => {
                match request.command {
                    BuildCommand::Undo => Ok(()),
                    BuildCommand::Reserve { .. } if now >= reservation.until => Ok(()),
                    // Also after it has expired: the slot has what the owner deployed.
                    _ => Err(BuildRefusal::Reserved {
                        slot,
                        owner: reservation.to_string(),
                    }),
                }
            }
            _ => Ok(()),
        }
    }

    /// A slow pipeline may have deployed to the slot that was idle before the last promotion, and an earlier build may
    /// have been overwritten.
    fn check_deployed(&self, build: &str, slot: Option<&str>) -> Result<(), BuildRefusal> {
        let is_retry =
            self.ended.iter().any(|ended| ended.id == build) && self.spare.build.is_some();
        let has_other = (self.usage == Usage::Previous || is_retry || self.has_one_build())
            && self.spare.build.as_deref() != Some(build);
        match slot {
            Some(slot) if slot != self.spare.name => {
                Err(BuildRefusal::OtherSlot(self.spare.name.clone()))
            }
            None if has_other => Err(BuildRefusal::NotDeployed(self.spare.name.clone())),
            _ => Ok(()),
        }
    }
}

impl Reservation {
    fn admits(&self, request: &BuildRequest) -> bool {
        match &self.build {
            Some(build) => request.command.build() == Some(build),
            None => self.owner == request.owner,
        }
    }
}
