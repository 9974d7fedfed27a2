//! When a concern calls a person: once it has lasted, and once for as long as it comes and goes.

use crate::duration::Moment;
use crate::evidence::Concern;
use crate::settings::Settings;

/// The concerns of one release.
#[derive(Debug, Clone, Default)]
pub(super) struct ConcernAlerts {
    known: Vec<Known>,
}

#[derive(Debug, Clone, Copy)]
struct Known {
    concern: Concern,
    since: Moment,
    seen: Moment,
    alerted: Option<Moment>,
}

impl ConcernAlerts {
    /// Takes the concerns of a tick. A route may look bad for a moment, until the user who caused that is set aside.
    pub(super) fn observe(&mut self, concerns: &[Concern], now: Moment, settings: &Settings) {
        self.known.retain(|it| {
            let is_remembered = now.since(it.seen) < settings.guards.ask_after;
            concerns.contains(&it.concern) || it.alerted.is_some() && is_remembered
        });
        for &concern in concerns {
            match self.known.iter_mut().find(|it| it.concern == concern) {
                Some(known) => {
                    known.seen = now;
                    if now.since(known.since) >= settings.evidence.short {
                        known.alerted.get_or_insert(now);
                    }
                }
                None => self.known.push(Known {
                    concern,
                    since: now,
                    seen: now,
                    alerted: None,
                }),
            }
        }
    }

    /// Those that alert in this tick.
    pub(super) fn due(&self, now: Moment) -> impl Iterator<Item = Concern> {
        let due = self.known.iter().filter(move |it| it.alerted == Some(now));
        due.map(|it| it.concern)
    }
}
