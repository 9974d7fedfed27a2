//! Whatever happens during a rollout, its automatic moves never leave clients worse off for long. They are compared with
//! the clients of a rollout that keeps the share that operators and the policy have given it.

use super::*;
use crate::application::Delivery;
use crate::random::Random;
use crate::tests::seeds_or;
use crate::world::Hosts;

/// Clients are worse off by a quarter, and by an eighth, of their requests.
const MARGINS: [f64; 2] = [0.25, 0.12];

/// How much worse off clients are. It uses the expected losses at each share, which have no noise.
pub(in crate::cases) struct Harm {
    /// In percent.
    given: f64,
    lately: [f64; 5],
    current: [u64; 2],
    /// The seconds without a break, for each of the [`MARGINS`].
    pub(in crate::cases) longest: [u64; 2],
}

impl Harm {
    pub(in crate::cases) const fn of(given: f64) -> Self {
        Self {
            given,
            lately: [0.0; 5],
            current: [0; 2],
            longest: [0; 2],
        }
    }

    pub(in crate::cases) fn pass(&mut self, run: &mut Run, seconds: u64) {
        for _ in 0..seconds {
            let share = run.pass(1).share();
            // The policy wants the ramp.
            if matches!(run.phase(), PhaseName::Ramping | PhaseName::Stable) {
                self.given = self.given.max(share);
            }
            self.lately.rotate_left(1);
            self.lately[4] = losses(run, share) - losses(run, self.given);
            let worse = self.lately.iter().sum::<f64>() / 5.0;
            for (at, margin) in MARGINS.into_iter().enumerate() {
                self.current[at] = if worse > margin {
                    self.current[at] + 1
                } else {
                    0
                };
                self.longest[at] = self.longest[at].max(self.current[at]);
            }
        }
    }
}

/// The fraction of the requests that fails while the candidate has this share.
fn losses(run: &Run, share: f64) -> f64 {
    let lost_at = |build: usize| {
        let rates = run.clients.iter().map(|it| {
            let part = it.on_candidate(share);
            let rate = it.rate * [part, 1.0 - part][build];
            (rate, rate * it.answers[build].fault.1)
        });
        let (sent, failing) = rates.fold((0.0, 0.0), |sum, it| (sum.0 + it.0, sum.1 + it.1));
        let served = (run.capacity[build] / sent).min(1.0);
        sent - served * (sent - failing)
    };
    (lost_at(CANDIDATE) + lost_at(STABLE)) / run.clients.iter().map(|it| it.rate).sum::<f64>()
}

/// Lets one drawn thing happen. Returns whether it has said which share the candidate shall have.
fn disturb(run: &mut Run, random: &mut Random) -> bool {
    let share = random.pick(&[0, 10, 50, 90, 100]);
    let answers = failing(random.pick(&[0.0, 0.02, 0.1, 0.3, 0.6, 1.0]));
    let capacity = random.pick(&[0.3, 0.7, 10.0]) * run.clients[0].rate;
    let (kind, is_on) = (random.within(0..22), random.chance(50));
    println!(
        "{} s: change {kind}, {is_on}, {share}%, {:?}, {capacity}",
        run.second(),
        answers.fault
    );
    match kind {
        0..4 => run.candidate(answers).capacity[CANDIDATE] = capacity,
        4..8 => run.stable(answers).capacity[STABLE] = capacity,
        8 => _ = run.restart(),
        9 | 10 => _ = run.hide_envoy(is_on.then_some(1)),
        11 if share == 0 => _ = run.edit("rollout: { weight: 0, steps: [50, 100] }"),
        11 => _ = run.edit(&format!("rollout: {{ weight: {share} }}")),
        12 => _ = run.edit(random.pick(&[NO_SHADOW, "rollout: { steps: [1, 10, 100] }"])),
        13 => {
            run.capacity[CANDIDATE] = f64::INFINITY;
            run.next_build(&format!("b{}", run.second()));
            return true;
        }
        14 => _ = run.blackout(is_on),
        15 => _ = run.edit("rollout: { steps: [{ weight: 50, wait: person }, 100] }"),
        16 => run.edit(GATE).gate().is_open = is_on,
        17 => _ = run.edit("rollout: { weight: 10, steps: [{ shadow: 20, for: 30s }, 50, 100] }"),
        18 => run.edit(GUARDRAIL).guardrail = Some(if is_on { 2.0 } else { 0.0 }),
        19 => {
            let (answers, known) = match is_on {
                true => (WELL, Hosts::Healthy),
                false => (
                    WELL.with(Answer::Delivered(Delivery::Refused), 1.0),
                    Hosts::Unhealthy,
                ),
            };
            run.candidate(answers)
                .hosts(random.pick(&[known, Hosts::Unknown]));
        }
        _ => {
            let moves = [
                Command::Promote,
                ROLLBACK,
                Command::FollowPolicy,
                set_weight(share),
            ];
            let others = [
                Command::Approve,
                Command::Pause,
                Command::Resume,
                Command::Unlock,
            ];
            return run
                .try_command(random.pick(&if is_on { moves } else { others }))
                .is_ok()
                && is_on;
        }
    }
    false
}

/// The longest harm in a drawn story of up to seven changes.
fn longest_harm(seed: u64, fields: &[&str]) -> ([u64; 2], Run) {
    let random = &mut Random::new(seed, "harm");
    let mut scenario = scenario(
        random.pick(&[10, 50, 90, 99, 100]),
        &[random.pick(&[MANUAL, AUTOMATIC])],
    );
    scenario.services[0]
        .fields
        .extend(fields.iter().map(|it| (*it).to_owned()));
    (
        scenario.seed,
        scenario.fleet.envoys,
        scenario.has_admin_addresses,
    ) = (seed, 2, true);
    let mut run = Run::new(scenario, &[users(10.0 * 30_f64.powf(random.fraction()))]);
    let mut harm = Harm::of(run.pass(60).share());
    for _ in 0..random.within(1..8) {
        let before = run.share();
        let is_given = disturb(&mut run, random);
        // A build that has failed for good is no longer an alternative.
        if is_given || run.share() != before || before == 0.0 && run.release().failed.is_some() {
            harm.given = run.share();
        }
        let seconds = if random.chance(50) { 1..20 } else { 20..400 };
        harm.pass(&mut run, random.within(seconds));
    }
    (harm.longest, run)
}

#[test]
fn rollback_onto_a_dead_version_counts_as_harm() {
    let mut run = start(90, &[MANUAL]);
    let mut harm = Harm::of(90.0);
    harm.pass(run.pass(60).stable(DEAD).candidate(failing(0.3)), 100);
    assert!(harm.longest[0] <= 10, "{:?}", harm.longest);
    harm.pass(run.command(ROLLBACK), 30);
    assert!(harm.longest[0] > 10, "{:?}", harm.longest);
}

mod long {
    use super::*;

    #[test]
    fn clients_are_never_worse_off_for_long() {
        for seed in seeds_or(0..24) {
            let (longest, _run) = longest_harm(seed, &[]);
            assert!(
                longest[0] <= 10 && longest[1] <= 20,
                "seed {seed}: {longest:?} s"
            );
        }
    }

    /// A step back gives users to a failing stable version for 20 s, and the mean over five seconds lags behind that.
    #[test]
    fn deadline_never_leaves_clients_worse_off_for_long() {
        for seed in seeds_or(0..24) {
            let (longest, _run) = longest_harm(
                seed,
                &["rollout: { weight: 10, ramp: automatic, within: 5m, hold: null }"],
            );
            assert!(longest[1] <= 30, "seed {seed}: {longest:?} s");
        }
    }
}
