//! Runs one job through a [`World`], and counts what clients lose.

use std::collections::BTreeSet;

use super::world::{Exposure, HORIZON, World};
use crate::outcome::{PROMOTED, REFUSED, STALLED};
use crate::request::Client;
use crate::scenario::{Job, JobKind, Scenario, Service, Slot, Traffic};
use crate::world::Run;

const BUILD: &str = "r2";
/// The job starts after this many seconds, in which ombre sees the stable build.
const LEAD: u64 = 30;
/// A rollback can be reverted for about this many seconds.
const AFTERMATH: u64 = 70;

/// How a job ends.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub enum End {
    Promoted,
    /// It was rolled back or withdrawn.
    Refused,
    /// It was rolled back, and got its users again because clients were worse off.
    Restored,
    /// It has waited for too long.
    Stalled,
    /// It has ended with another error, as when its users stay on the canary.
    Failed,
    #[default]
    Running,
}

#[derive(Clone, Debug, Default)]
pub struct Score {
    pub end: End,
    /// The duration of the job.
    pub seconds: u64,
    /// When the new build first had all users.
    pub had_all: Option<u64>,
    /// The users who saw a fault on the canary.
    pub harmed: BTreeSet<u64>,
    /// The requests that clients saw fail.
    pub lost: f64,
    /// Those that they are expected to lose after a plain deployment, and without any.
    pub lost_otherwise: [f64; 2],
}

impl World {
    /// `scenario` has the seed and the set-up. Its service and its job are replaced.
    pub fn play(&self, mut scenario: Scenario, fields: &[&str]) -> Score {
        let job = Job::new(JobKind::Normal, BUILD, LEAD);
        let mut service = Service::new("shop", Traffic::BUSY, &[job], &[]);
        service.fields = fields.iter().map(|it| (*it).to_owned()).collect();
        scenario.services = vec![service];
        let mut run = Run::new(scenario, &[]);

        // A fault that begins at second 0 is older than the deployment.
        let mut exposure = Exposure::default();
        exposure.advance(0.0);
        run.clients = Vec::from_iter(self.users(0, &exposure).into_iter().chain(self.noise(0)));
        run.until(HORIZON, |it| it.job().released.is_some());

        let mut score = Score {
            lost_otherwise: [1.0, 0.0].map(|share| self.expected_losses(share)),
            ..Score::default()
        };
        for second in 0..HORIZON {
            let share = run.share_of(BUILD);
            exposure.advance(share);
            if share == 1.0 {
                score.had_all.get_or_insert(second);
            }
            let users = self.users(second, &exposure);
            if score.is_final(second) {
                score.lost += exposure.losses(&users);
                continue;
            }
            run.clients = Vec::from_iter(users.into_iter().chain(self.noise(second)));
            score.count(run.pass(1));
            score.follow(&run, second);
        }
        score
    }

    /// What clients lose if the new build has this fraction of the users throughout.
    fn expected_losses(&self, share: f64) -> f64 {
        let mut exposure = Exposure::default();
        let seconds = (0..HORIZON).map(|second| {
            exposure.advance(share);
            exposure.losses(&self.users(second, &exposure))
        });
        seconds.sum()
    }
}

impl Score {
    /// Whether no user will move any more.
    const fn is_final(&self, second: u64) -> bool {
        match self.end {
            End::Promoted => true,
            End::Refused => second >= self.seconds + AFTERMATH,
            End::Running | End::Stalled | End::Restored | End::Failed => false,
        }
    }

    fn count(&mut self, run: &Run) {
        let exchanges = &run.seconds().last().unwrap().exchanges;
        for exchange in exchanges.iter().filter(|it| it.is_faulty) {
            if let Client::User(user) = exchange.request.client {
                self.lost += 1.0;
                self.harmed
                    .extend((exchange.slot == Slot::Canary).then_some(user));
            }
        }
    }

    fn follow(&mut self, run: &Run, second: u64) {
        if self.end == End::Refused && run.share() > 0.0 {
            self.end = End::Restored;
        }
        if self.end == End::Running {
            self.seconds = second;
            self.end = match run.job().exit {
                None => End::Running,
                Some((_, PROMOTED)) => End::Promoted,
                Some((_, REFUSED)) => End::Refused,
                Some((_, STALLED)) => End::Stalled,
                Some(_) => End::Failed,
            };
        }
    }
}
