//! A signal before the promotion ends a job together with its release. SIGINT cancels it. SIGTERM spares a build that
//! serves better than home, that an operator has a say in, or whose release group goes on.

use ombre_release::fleet::WayBack;
use ombre_release::jobs::Event;

use super::takeover::is_automatic;
use super::{AuthorizedCancel, AuthorizedRequest, BuildError, Interruption, Jobs};
use crate::Engine;
use crate::release_log::Dismissal;

const REASON: &str = "its job was interrupted";

impl Jobs<'_> {
    /// Whether the sender's build is the candidate, and not promoted.
    fn is_ramping(&self, request: &AuthorizedRequest) -> bool {
        self.slots(&request.service).is_ok_and(|(_, slots)| {
            let release = slots.own(self.release(&request.service));
            slots.spare.build.as_deref() == request.request.command.build()
                && !(slots.is_return() || slots.is_rolling())
                && release.is_some_and(|it| !it.is_out() && !it.promoted)
        })
    }

    fn is_spared(&self, service: &str) -> bool {
        let has_rerun = self.slots(service).is_ok_and(|(_, slots)| {
            let table = slots.job_table();
            table.active().any(|job| job.build == slots.spare.build)
        });
        let is_abandoned = |name: &str| {
            self.slots(name).is_ok_and(|(_, slots)| {
                let build = slots.spare.build.as_deref();
                build.is_some_and(|it| slots.job_table().is_abandoned(it))
            })
        };
        let mut peers = self.fleet.peers(service);
        has_rerun
            || self
                .fleet
                .member(service)
                .is_none_or(|it| !is_automatic(it))
            || peers.any(|(name, peer)| !peer.release.has_ended() && !is_abandoned(name))
    }
}

impl Engine {
    /// The runner asks again while it gets [`BuildError::RollingBack`], but a CI may kill it before that ends.
    pub(super) async fn interrupt(
        &mut self,
        request: &AuthorizedRequest,
        by: Interruption,
    ) -> Result<(), BuildError> {
        let service = &request.service;
        if by == Interruption::ByOperator && self.jobs().is_ramping(request) {
            let cancel = AuthorizedCancel {
                service: service.clone(),
                build: request.request.command.build().map(str::to_owned),
                actor: request.actor.clone(),
                reason: REASON.to_owned(),
            };
            self.cancel(&cancel).await?;
        }
        // A release without a deploy command has no job.
        drop(
            self.report(request, Event::Leave(&request.request.owner))
                .await,
        );
        if self.end_terminated(request).await? {
            return Ok(());
        }
        self.runners
            .terminated
            .insert(service.clone(), request.clone());
        Err(BuildError::RollingBack(
            self.jobs().slots(service)?.1.spare.to_string(),
        ))
    }

    /// Goes on with the jobs whose users had yet to try home.
    pub(crate) async fn follow_terminated(&mut self) {
        for (service, request) in std::mem::take(&mut self.runners.terminated) {
            if matches!(self.end_terminated(&request).await, Ok(false)) {
                self.runners.terminated.insert(service, request);
            }
        }
    }

    /// Returns whether its build is rolled back, or stays.
    async fn end_terminated(&mut self, request: &AuthorizedRequest) -> Result<bool, BuildError> {
        let AuthorizedRequest { service, actor, .. } = request;
        if !self.jobs().is_ramping(request) || self.jobs().is_spared(service) {
            return Ok(true);
        }
        match self.fleet.request_takeover(service, self.now()) {
            WayBack::Safe => {
                let reason = Dismissal::Cancelled(REASON).to_string();
                let rolled_back = self.roll_back(service, actor, reason).await;
                rolled_back.map_err(BuildError::NotRolledBack)?;
                Ok(true)
            }
            way_back => Ok(way_back == WayBack::Worse),
        }
    }
}
