//! Remembers the origins whose preflights a service has allowed. Preflights have no unit, so they reach a candidate only
//! at 100 %, when no stable version is left to show whether an origin is the service's own or a stranger.

const SLOTS: usize = 1024;

/// A direct-mapped cache of [`preflight_key`](ombre_plan::outcomes::CountedRequest::preflight_key)s.
#[derive(Debug, Default)]
pub(super) struct AllowedOrigins(Vec<u64>);

impl AllowedOrigins {
    pub(super) fn insert(&mut self, key: u64) {
        self.0.resize(SLOTS, 0);
        if let Some(slot) = self.0.get_mut(key as usize % SLOTS) {
            *slot = key;
        }
    }

    pub(super) fn contains(&self, key: u64) -> bool {
        self.0.get(key as usize % SLOTS) == Some(&key)
    }

    pub(super) fn remove(&mut self, key: u64) {
        if let Some(slot) = self.0.get_mut(key as usize % SLOTS) {
            *slot = 0;
        }
    }
}
