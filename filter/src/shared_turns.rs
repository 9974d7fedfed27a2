//! The fail-backs that this Envoy has seen and the state of its leases, in shared memory: one record for all workers, which outlives their
//! VMs and configurations.

use ombre_plan::decisions::Lapse;
use ombre_plan::turns::Turns;

use crate::documents::TurnRecord;
use crate::host::{Clock, SharedMemory};
use crate::shared_documents::{decode_numbers, encode_numbers};

const TURNS: &str = "ombre/turns";
/// Empty while the leases hold. Otherwise a one, and then the groups that keep their shares.
const LAPSE: &str = "ombre/lapse/1";

impl<M: SharedMemory + Clock> TurnRecord for M {
    fn update_turns(&self, mut change: impl FnMut(&mut Turns) -> bool) -> (Turns, bool) {
        let changed = self.update(TURNS, |value| {
            let mut turns = Turns::from_numbers(decode_numbers(value));
            let result = change(&mut turns);
            (encode_numbers(&turns.numbers()), (turns, result))
        });
        changed.unwrap_or_default()
    }

    fn lapse(&self) -> Option<Lapse> {
        let value = self.read(LAPSE).0.filter(|it| !it.is_empty())?;
        let kept = decode_numbers(&value).skip(1).map(|group| group as u32);
        Some(Lapse {
            kept: kept.collect(),
        })
    }
}

/// Tells all workers whether the leases have run out.
pub(crate) fn write_lapse(memory: &impl SharedMemory, lapse: Option<&Lapse>) {
    let groups = lapse.iter().flat_map(|it| [&1].into_iter().chain(&it.kept));
    let numbers = Vec::from_iter(groups.map(|it| u64::from(*it)));
    memory.write(LAPSE, &encode_numbers(&numbers), None);
}
