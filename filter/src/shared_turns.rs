//! The fail-backs that this Envoy has seen, in shared memory: one record for all workers, which outlives their
//! VMs and configurations.

use ombre_plan::turns::Turns;

use crate::documents::TurnRecord;
use crate::host::{Clock, SharedMemory};
use crate::shared_documents::{decode_numbers, encode_numbers};

const TURNS: &str = "ombre/turns";

impl<M: SharedMemory + Clock> TurnRecord for M {
    fn update_turns(&self, mut change: impl FnMut(&mut Turns) -> bool) -> (Turns, bool) {
        let changed = self.update(TURNS, |value| {
            let mut turns = Turns::from_numbers(decode_numbers(value));
            let result = change(&mut turns);
            (encode_numbers(&turns.numbers()), (turns, result))
        });
        changed.unwrap_or_default()
    }
}
