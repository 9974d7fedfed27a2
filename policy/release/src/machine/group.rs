//! What one release does when its group moves. The fleet decides when that is.

use ombre_plan::share::Share;

use super::Step;
use super::event::GroupMove;
use super::phase::{Phase, ResumeTo};
use super::reach::Blame;
use super::rules::Ramp;

impl Step<'_> {
    pub(super) fn follow_group(&mut self, wanted: &GroupMove) {
        match wanted {
            GroupMove::Advance if self.release.waits && self.release.is_unused() => self.begin(),
            GroupMove::Advance => self.quiet(),
            GroupMove::FailBack { service, cause } => {
                self.release.reach.blame = Blame::Version;
                let target = self.release.target;
                self.switch(*cause);
                (self.release.target, self.release.followed) = (target, Some(service.clone()));
                // Only the member that failed can tell whether the fail-back made things worse.
                if let Phase::FailedBack { origin, .. } = &mut self.release.phase {
                    *origin = None;
                }
            }
            GroupMove::Follow { share, .. } if self.lacks_pods_for(*share) => {}
            GroupMove::Follow { share, .. } => self.follow_share(*share),
        }
    }

    fn follow_share(&mut self, share: Share) {
        let now = self.context.now;
        self.release.lowered_from = None;
        let resume_to = match self.release.phase {
            _ if share == Share::ZERO => return self.release.wait(),
            Phase::FailedBack { .. } if self.context.policy.ramp == Ramp::Automatic => {
                ResumeTo::Ramping
            }
            ref phase => phase.resume_to(),
        };
        match self.release.phase {
            Phase::Suspect { .. } | Phase::Probing { .. } | Phase::Lowering { .. } => {
                self.suspect(share, resume_to)
            }
            _ => self.release.phase = Phase::on(resume_to, share, now),
        }
    }
}
