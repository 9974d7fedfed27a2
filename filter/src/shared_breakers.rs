//! The local breakers of an Envoy, in shared memory.

use ombre_plan::protection::{SharedState, StateStore};

use crate::host::SharedMemory;
use crate::host::wasm::WasmHost;

/// A request waits meanwhile, and the next one brings the same news.
const ATTEMPTS: usize = 4;

#[derive(Debug)]
pub(crate) struct SharedBreakers;

impl StateStore for SharedBreakers {
    fn update(&self, service: u64, change: &mut dyn FnMut(&mut SharedState)) {
        let key = format!("ombre/breaker/{service}");
        for _ in 0..ATTEMPTS {
            let (bytes, seen) = WasmHost.read(&key);
            let before = SharedState::decode(&bytes.unwrap_or_default());
            let mut state = before;
            change(&mut state);
            if state == before || WasmHost.write(&key, &state.encode(), seen) {
                return;
            }
        }
    }
}
