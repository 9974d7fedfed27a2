//! Pauses the user's Deployment while its template is held back, and notes why.

use std::time::Duration;

use ombre_release::fleet::WayBack;

use super::request::{PAUSED, STALLED, Step, Wait};
use super::resources::annotation;
use super::view::View;
use crate::settings::Hold;

/// How long a rollout is stuck before it is paused.
const STUCK: Duration = Duration::from_secs(5);
const FAILED: &str = "this template failed its canary: commit a fix or a revert";
pub(super) const RESUME: &str =
    "`kubectl rollout resume` ships the current template without a canary";

pub(super) fn pause(view: &View<'_>, stall: Option<&str>) -> Option<Step> {
    let (stable, is_standing) = (
        view.stable,
        view.settings.hold == Hold::Pause && !view.is_leaving,
    );
    let noted = annotation(stable.0, PAUSED);
    let stuck = format!(
        "the rollout of {} is stuck, and ombre waits for a fix: {RESUME}",
        view.template.revision
    );
    let is_cleared = view
        .promoting()
        .map_or_else(|| view.is_approved(), |_| !view.is_demoted());
    let is_finishing = view.promoting().is_some() || view.overtaken().is_some();
    let is_failing = view.promoting().is_some() && view.way_home() == Some(WayBack::Worse);
    let (reason, wait) = if !is_cleared && view.is_rejected() {
        (Some(FAILED.to_owned()), None)
    } else if !is_cleared {
        (
            Some(format!("ombre has not promoted this template: {RESUME}")),
            None,
        )
    } else if view.promoting().is_some() && view.traffic.is_none() && view.is_routed
        || is_standing && !stable.is_observed()
    {
        return None;
    } else if is_standing && stable.is_rolled() && !is_finishing {
        (
            Some(format!(
                "ombre keeps it paused to hold back the next template: {RESUME}"
            )),
            None,
        )
    } else if is_standing
        && if stable.is_paused() {
            noted == Some(&stuck)
        } else {
            stable.is_stuck() || is_failing
        }
    {
        // The admission policy refuses new templates until it is paused.
        (Some(stuck), Some((Wait::Stuck, STUCK)))
    } else {
        (None, None)
    };
    let stall = reason.as_ref().and(stall);
    let is_current = stable.is_paused() == reason.is_some()
        && noted == reason.as_deref()
        && annotation(stable.0, STALLED) == stall;
    (!is_current).then(|| Step {
        request: view.targets.pause(reason.as_deref(), stall),
        wait,
    })
}
