//! The calls between services, by their positions in the policy.

use std::collections::{HashMap, HashSet, VecDeque};

use super::MAX_LINKED;
use crate::policy::Service;

#[derive(Default)]
pub(super) struct CallGraph {
    callers: HashMap<usize, Vec<usize>>,
    callees: HashMap<usize, Vec<usize>>,
}

impl CallGraph {
    /// Unknown names are left out.
    pub(super) fn new(services: &[Service]) -> Self {
        let positions: HashMap<_, _> = services
            .iter()
            .map(|service| &service.name)
            .zip(0..)
            .collect();
        let mut graph = Self::default();
        for (callee, service) in services.iter().enumerate() {
            for caller in service
                .chain
                .behind
                .iter()
                .filter_map(|name| positions.get(name))
            {
                graph.callers.entry(callee).or_default().push(*caller);
                graph.callees.entry(*caller).or_default().push(callee);
            }
        }
        graph
    }

    pub(super) fn callers(&self, service: usize) -> Vec<usize> {
        reachable(service, &[&self.callers])
    }

    pub(super) fn callees(&self, service: usize) -> Vec<usize> {
        reachable(service, &[&self.callees])
    }

    pub(super) fn connected(&self, service: usize) -> Vec<usize> {
        reachable(service, &[&self.callees, &self.callers])
    }
}

/// A breadth-first search. It stops one past the limit, so that the caller can warn.
fn reachable(start: usize, edges: &[&HashMap<usize, Vec<usize>>]) -> Vec<usize> {
    let mut found = Vec::new();
    let mut seen = HashSet::new();
    let mut queue = VecDeque::from([start]);
    while let Some(service) = queue.pop_front() {
        for next in edges
            .iter()
            .filter_map(|edges| edges.get(&service))
            .flatten()
        {
            if found.len() > MAX_LINKED {
                return found;
            }
            if seen.insert(*next) {
                found.push(*next);
                queue.push_back(*next);
            }
        }
    }
    found
}
