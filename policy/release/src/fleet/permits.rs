//! How many services may move at once. When many services fail together, a shared cause is more likely
//! than many bad candidates, and moving all of them would make it worse.

use ombre_plan::share::Share;

use crate::decide::Inputs;
use crate::duration::{Millis, Moment};
use crate::judge::{Assessment, Judgement};
use crate::machine::{Cause, Permit, Phase};
use crate::observe::outage;
use crate::triggers::Trigger;

/// Moves are counted over this span. With [`BURST`] it allows one move a minute on average.
const PACE: Millis = Millis::from_secs(180);
/// How many moves may follow each other without a pause.
const BURST: usize = 3;
/// Breaches that begin within this span count as simultaneous.
const TOGETHER: Millis = Millis::from_secs(60);

/// Whether one service asks to move, and what counts for and against it.
#[derive(Debug, Clone, Copy, PartialEq)]
pub struct MoveRequest {
    /// Whether a trigger fired and its state lets it move.
    pub wants: bool,
    /// Whether its stable version is seen not to have the fault. Then it always may.
    pub is_certain: bool,
    /// How urgent the move is, see [`crate::judge::Judgement::severity`].
    pub severity: f64,
    /// Whether it is between freeze and switch.
    pub moving: bool,
    /// When it last tripped, or took a step of the way back.
    pub tripped: Option<Moment>,
    /// When it last began to breach.
    pub breached: Option<Moment>,
    /// The share of all services that may move at once, by this service's settings.
    pub max_concurrent: Share,
}

impl MoveRequest {
    pub(super) fn of(inputs: Inputs<'_>, assessment: Option<Assessment>, now: Moment) -> Self {
        let Inputs {
            view,
            observed,
            trials,
            ..
        } = inputs;
        let fired = match assessment {
            Some(Assessment::Fired(trigger)) => Some(trigger),
            _ => None,
        };
        let wants = fired.is_some_and(|trigger| view.release.may_fail_back(now, trigger));
        let judgement = view.judgement;
        let is_probed = !view.spec.rules.sync_log;
        // A fault that services share would show at this one's stable version too. At 100%, the probe asks it first.
        let is_own = || {
            observed.evidence.has_rows()
                && (outage::is_stable_healthy(observed, now)
                    || is_probed && view.has_deadline() && trials.has_all_users(view))
        };
        Self {
            wants,
            is_certain: wants && (judgement.is_some_and(|it| it.is_certain(is_probed)) || is_own()),
            severity: judgement.map_or(0.0, Judgement::severity),
            moving: view.release.is_failing_back(),
            tripped: match view.release.phase {
                Phase::Lowering { since, .. } => Some(since),
                // A withdrawal shows no fault.
                _ if view.release.record.inconclusive => None,
                // A value of another system says nothing about a cause that services share.
                Phase::FailedBack {
                    cause: Cause::Trigger(Trigger::Guardrail),
                    ..
                } => None,
                _ => {
                    let unreachable = view.release.reach.fail_backs.last();
                    view.release.trips.last().max(unreachable).copied()
                }
            },
            breached: match view.release.phase {
                _ if fired == Some(Trigger::Guardrail) => None,
                Phase::Suspect { since, .. } => Some(since),
                _ => fired.map(|_| now),
            },
            max_concurrent: view.spec.settings.guards.max_concurrent,
        }
    }
}

/// A permit for each of `services`, in their order. Those that do not ask to move are deferred.
///
/// The most urgent service moves first. At one time a share of all services (`max_concurrent`), but at
/// least one, may be on the move; over time one a minute, with bursts of three. When more than three
/// services and more than a tenth of all begin to breach within a minute, no service moves.
///
/// This is for weak evidence. A candidate that is out while its stable version serves is moved at once, however
/// many there are.
#[must_use]
pub fn admit(services: &[MoveRequest], now: Moment) -> Vec<Permit> {
    let others = Vec::from_iter(services.iter().filter(|it| !it.is_certain).copied());
    let mut permits = admit_uncertain(&others, now).into_iter();
    let permit = |service: &MoveRequest| match service.is_certain {
        true => Permit::Granted,
        false => permits.next().unwrap_or(Permit::Deferred),
    };
    services.iter().map(permit).collect()
}

fn admit_uncertain(services: &[MoveRequest], now: Moment) -> Vec<Permit> {
    let within = |span: Millis, at: Option<Moment>| at.is_some_and(|at| now.since(at) < span);
    let together = services
        .iter()
        .filter(|it| within(TOGETHER, it.breached) || within(TOGETHER, it.tripped))
        .count();
    if together > BURST && together * 10 > services.len() {
        return vec![Permit::PanicHold; services.len()];
    }
    let mut moving = services.iter().filter(|service| service.moving).count();
    let mut recent = services
        .iter()
        .filter(|service| within(PACE, service.tripped))
        .count();
    let mut permits = vec![Permit::Deferred; services.len()];
    let mut queue: Vec<_> = services.iter().zip(permits.iter_mut()).collect();
    queue.retain(|(service, _)| service.wants);
    queue.sort_by(|(a, _), (b, _)| b.severity.total_cmp(&a.severity));
    for (service, permit) in queue {
        let share = (services.len() as f64 * service.max_concurrent.fraction()) as usize;
        if moving < share.max(1) && recent < BURST {
            *permit = Permit::Granted;
            moving += 1;
            recent += 1;
        }
    }
    permits
}

#[cfg(test)]
mod tests {
    #[cfg(target_arch = "wasm32")]
    use wasm_bindgen_test::wasm_bindgen_test as test;

    use super::*;

    const NOW: Moment = Moment::from_unix_millis(10_000_000);

    fn quiet() -> MoveRequest {
        MoveRequest {
            wants: false,
            is_certain: false,
            severity: 0.0,
            moving: false,
            tripped: None,
            breached: None,
            max_concurrent: Share::whole_percent(10),
        }
    }

    fn wanting(severity: f64) -> MoveRequest {
        MoveRequest {
            wants: true,
            severity,
            breached: Some(NOW),
            ..quiet()
        }
    }

    fn ago(secs: u64) -> Option<Moment> {
        Some(NOW.before(Millis::from_secs(secs)))
    }

    fn granted(services: &[MoveRequest]) -> Vec<usize> {
        let permits = admit(services, NOW);
        (0..services.len())
            .filter(|i| permits[*i] == Permit::Granted)
            .collect()
    }

    #[test]
    fn most_urgent_service_gets_the_permit() {
        let moving = MoveRequest {
            moving: true,
            ..quiet()
        };
        let tripped = |secs| MoveRequest {
            tripped: ago(secs),
            ..quiet()
        };
        let cases = [
            ("alone", vec![wanting(1.0)], vec![0]),
            (
                "most urgent first",
                vec![wanting(1.0), wanting(3.0), quiet()],
                vec![1],
            ),
            ("one is moving", vec![wanting(1.0), moving], vec![]),
            (
                "three moved lately",
                vec![wanting(1.0), tripped(170), tripped(100), tripped(61)],
                vec![],
            ),
            (
                "they moved long ago",
                vec![wanting(1.0), tripped(180), tripped(100), tripped(61)],
                vec![0],
            ),
            ("severity_is_not_a_number", vec![wanting(f64::NAN)], vec![0]),
        ];
        for (name, services, expected) in cases {
            assert_eq!(granted(&services), expected, "{name}");
        }
    }

    #[test]
    fn permits_of_one_tick_are_capped_by_the_burst() {
        let mut services = vec![quiet(); 97];
        services.extend([wanting(1.0), wanting(2.0), wanting(3.0)]);
        assert_eq!(granted(&services).len(), 3);
    }

    #[test]
    fn outages_with_a_healthy_stable_version_never_wait() {
        let certain = MoveRequest {
            is_certain: true,
            ..wanting(1.0)
        };
        assert_eq!(granted(&[certain; 50]).len(), 50);
        // They say nothing about the others, of which one may move.
        let mixed = [certain, certain, wanting(2.0), certain, certain, quiet()];
        assert_eq!(granted(&mixed), [0, 1, 2, 3, 4]);
    }

    #[test]
    fn many_breaches_at_once_stop_all_moves() {
        let services = vec![wanting(1.0); 500];
        assert_eq!(admit(&services, NOW), vec![Permit::PanicHold; 500]);
        let mut few = vec![quiet(); 96];
        few.extend(vec![wanting(1.0); 4]);
        assert_eq!(granted(&few).len(), 3, "four of a hundred are not a panic");
    }
}
