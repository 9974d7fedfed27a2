//! Experiments and traffic with known answers. `--nocapture` prints the measured rates.
#![cfg(test)]

mod any_input;
mod estimates;
mod false_winners;
mod gbstats;
mod harm;
mod judgements;
mod logins;
mod power;
mod random;
mod traffic;
mod verdicts;
mod world;
