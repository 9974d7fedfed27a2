//! The part of a plan that follows the health of versions. It changes every few seconds during a failover, so it can be
//! replaced for one service.

use std::sync::Arc;

use super::Plan;
use crate::hash::Seed;
use crate::life_cycle::MemberFailover;
use crate::monitoring::Takeover;

/// What the health records of one service ask of filters.
#[derive(Debug, Default)]
pub struct HealthPlan {
    /// The failovers of its versions.
    pub takeovers: Vec<Takeover>,
    /// What they mean for its members, each with the number of its version.
    pub members: Vec<(u8, MemberFailover)>,
    /// The JSON keys whose names the controller asks for.
    pub asked_keys: Vec<u32>,
    /// The users whose streams are closed.
    pub reconnects: Vec<u32>,
}

impl Plan {
    /// Replaces what health decides for the service with this number.
    pub fn set_health(&mut self, service: usize, health: HealthPlan) {
        if let Some(Some(monitored)) = self.monitoring.get_mut(service) {
            Arc::make_mut(monitored).takeovers = health.takeovers;
            let number = service as u32;
            self.split_failovers.retain(|it| *it != number);
            if !monitored.takeovers.is_empty() {
                let position = self.split_failovers.partition_point(|it| *it < number);
                self.split_failovers.insert(position, number);
            }
        }
        if let Some(Some(life_cycle)) = self.life_cycles.get_mut(service) {
            for member in &mut life_cycle.members {
                let own = health.members.iter().find(|it| it.0 == member.version);
                member.failover = own.map(|it| it.1).unwrap_or_default();
            }
        }
        if let Some(Some(rules)) = self.counting.json.get_mut(service) {
            Arc::make_mut(rules).asked = health.asked_keys;
        }
        if let Some(Some(comparison)) = self.counting.comparisons.get_mut(service) {
            Arc::make_mut(comparison).reconnects = health.reconnects;
        }
    }

    /// Replaces the tokens that many clients share, each as the seed of a rollout and its fingerprint.
    pub fn set_shared_tokens(&mut self, tokens: impl Iterator<Item = (Seed, u32)>) {
        if let Some(programs) = &mut self.programs {
            programs.shared = tokens.collect();
        }
    }
}
