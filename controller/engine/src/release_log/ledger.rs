//! Folds the facts of one service into the records of its releases.

use ombre_api::releases::ReleaseRecord;
use ombre_api::releases::ReleaseResult::{
    self, Cancelled, Failed, HomeFailed, OnCanary, Promoted, RolledBack, Running, Superseded,
    Undone, Withdrawn,
};

use super::fact::{Event, Fact};

#[derive(Debug, Default)]
pub(super) struct Ledger {
    records: Vec<ReleaseRecord>,
    /// The position of the last release that had a ramp. A job that fails before its ramp does not replace that.
    current: Option<usize>,
    /// Whether that release is in a slot, so that a watch and a return home follow its promotion.
    is_in_slot: bool,
    /// The reservation with which the next release begins.
    reservation: Option<Fact>,
}

impl Ledger {
    pub(super) fn newest_first(self) -> impl Iterator<Item = ReleaseRecord> {
        self.records.into_iter().rev()
    }

    /// Returns the record that the fact starts or gives a new result.
    pub(super) fn apply(&mut self, fact: Fact) -> Option<&ReleaseRecord> {
        match (&fact.event, self.standing(&fact.event)) {
            (Event::Reserved, _) => {
                self.reservation = Some(fact);
                None
            }
            (Event::Released(_) | Event::Begun(_), Some(Running | OnCanary)) => {
                self.reservation = None;
                None
            }
            (Event::Released(_), Some(Promoted | HomeFailed)) => self.set(OnCanary, None, &fact),
            (Event::Released(build) | Event::Begun(build), _) => self.begin(build, &fact),
            (Event::Promoted, Some(Running)) if !self.is_in_slot => self.set(Promoted, None, &fact),
            (Event::Stable(_, result), Some(before)) if before != *result => {
                self.set(*result, None, &fact)
            }
            (Event::RolledBack { cause, .. }, Some(OnCanary)) => {
                self.set(HomeFailed, cause.clone(), &fact)
            }
            (
                Event::RolledBack {
                    result,
                    cause,
                    users,
                },
                Some(Running | Promoted),
            ) => {
                self.records.get_mut(self.current?)?.users_affected = *users;
                self.set(*result, cause.clone(), &fact)
            }
            (Event::Resumed, Some(RolledBack | Withdrawn | Cancelled | Superseded)) => {
                self.set(Running, None, &fact)
            }
            (Event::Undone(build), _) => self.undo(build, &fact),
            (Event::Cancelled(_), Some(Running)) => self.set(Cancelled, requested(&fact), &fact),
            (Event::Cancelled(_), Some(OnCanary)) => {
                let cause = requested(&fact).map(|it| format!("its job was cancelled, as {it}"));
                self.set(HomeFailed, cause, &fact)
            }
            (Event::Cancelled(build), None) => {
                self.add_ended(build, Cancelled, requested(&fact), &fact)
            }
            (Event::JobFailed { cause, .. }, Some(OnCanary | HomeFailed)) => {
                self.set(HomeFailed, Some(cause.clone()), &fact)
            }
            (Event::JobFailed { build, cause }, _) => {
                self.add_ended(build, Failed, Some(cause.clone()), &fact)
            }
            _ => None,
        }
    }

    /// The result of the current release, unless the event is about another build.
    fn standing(&self, event: &Event) -> Option<ReleaseResult> {
        let current = self.records.get(self.current?)?;
        match event {
            Event::Released(build)
            | Event::Begun(build)
            | Event::Stable(build, _)
            | Event::Cancelled(build)
            | Event::JobFailed { build, .. }
                if *build != current.build =>
            {
                None
            }
            _ => Some(current.result),
        }
    }

    fn begin(&mut self, build: &str, fact: &Fact) -> Option<&ReleaseRecord> {
        let current = self.current.and_then(|it| self.records.get(it));
        if current.is_some_and(|it| it.result == Running) {
            self.set(Superseded, None, fact);
        }
        let mut record = new_record(build, fact);
        record.started = self
            .reservation
            .take()
            .map_or(fact.at, |it| it.at)
            .unix_millis();
        self.is_in_slot = matches!(fact.event, Event::Released(_));
        self.current = Some(self.records.len());
        self.records.push(record);
        self.records.last()
    }

    fn set(
        &mut self,
        result: ReleaseResult,
        cause: Option<String>,
        fact: &Fact,
    ) -> Option<&ReleaseRecord> {
        let record = self.records.get_mut(self.current?)?;
        record.result = result;
        record.cause = cause;
        record.ended = (!matches!(result, Running | OnCanary)).then_some(fact.at.unix_millis());
        Some(record)
    }

    /// Adds a job that has ended before its ramp.
    fn add_ended(
        &mut self,
        build: &str,
        result: ReleaseResult,
        cause: Option<String>,
        fact: &Fact,
    ) -> Option<&ReleaseRecord> {
        // A cancelled job may have been queued behind the one that has the reservation.
        let reservation = self.reservation.take_if(|_| result == Failed);
        let mut record = new_record(build, reservation.as_ref().unwrap_or(fact));
        record.result = result;
        record.cause = cause;
        record.ended = Some(fact.at.unix_millis());
        self.records.push(record);
        self.records.last()
    }

    fn undo(&mut self, build: &str, fact: &Fact) -> Option<&ReleaseRecord> {
        let record = self.records.iter_mut().rfind(|it| it.build == build)?;
        record.result = Undone;
        record.cause = requested(fact);
        record.ended.get_or_insert(fact.at.unix_millis());
        Some(record)
    }
}

fn new_record(build: &str, first: &Fact) -> ReleaseRecord {
    let mut record = ReleaseRecord::default();
    record.service.clone_from(&first.service);
    record.build = build.to_owned();
    record.started = first.at.unix_millis();
    record.actor.clone_from(&first.actor);
    record.reason.clone_from(&first.reason);
    record
}

fn requested(fact: &Fact) -> Option<String> {
    let actor = fact.actor.as_ref()?;
    Some(match &fact.reason {
        Some(reason) => format!("requested by {actor} ({reason})"),
        None => format!("requested by {actor}"),
    })
}

#[cfg(test)]
mod tests {
    use ombre_release::duration::Moment;

    use super::*;

    /// `release:a` is the release of the build `a`.
    fn fact(word: &str) -> Fact {
        let (name, build) = word.split_once(':').unwrap_or((word, ""));
        let build = build.to_owned();
        let event = match name {
            "release" => Event::Released(build),
            "begin" => Event::Begun(build),
            "promote" => Event::Promoted,
            "away" => Event::Stable(build, OnCanary),
            "stable" => Event::Stable(build, Promoted),
            "rollback" => Event::RolledBack {
                result: RolledBack,
                cause: None,
                users: None,
            },
            "resume" => Event::Resumed,
            "undo" => Event::Undone(build),
            "cancel" => Event::Cancelled(build),
            _ => Event::JobFailed {
                build,
                cause: String::new(),
            },
        };
        Fact {
            service: "shop".to_owned(),
            at: Moment::default(),
            actor: None,
            reason: None,
            event,
        }
    }

    #[test]
    fn each_release_has_one_record() {
        for (facts, expected) in [
            ("release:a begin:a promote", &[Running][..]),
            ("release:a begin:a promote rollback", &[RolledBack]),
            ("release:a away:a release:a begin:a stable:a", &[Promoted]),
            ("release:a stable:a release:a begin:a stable:a", &[Promoted]),
            ("release:a away:a fail:a", &[HomeFailed]),
            ("release:a away:a release:a rollback", &[HomeFailed]),
            ("release:a away:a fail:a release:a stable:a", &[Promoted]),
            ("release:a rollback release:a", &[RolledBack, Running]),
            ("release:a cancel:a rollback", &[Cancelled]),
            ("release:a cancel:b stable:a", &[Promoted, Cancelled]),
            ("release:a stable:a fail:b undo:a", &[Undone, Failed]),
            ("begin:a rollback resume promote", &[Promoted]),
            ("begin:a begin:b", &[Superseded, Running]),
            ("rollback stable:a undo:a", &[]),
        ] {
            let mut ledger = Ledger::default();
            for word in facts.split(' ') {
                ledger.apply(fact(word));
            }
            let results = Vec::from_iter(ledger.records.iter().map(|it| it.result));
            assert_eq!(results, expected, "{facts}");
        }
    }
}
