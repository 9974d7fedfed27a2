//! How much the store keeps, as the options of `ombre serve` say.

use ombre_release::duration::Millis;

/// How much the store keeps.
#[derive(Clone, Copy, Debug)]
pub struct StoreSettings {
    /// Changes that the sync log of a service takes. Applied at 4 ms each, 16 at once, the usual 100,000 take the 25 s
    /// that a fail-back has for them: a longer log could not be applied when it is needed.
    pub sync_log_entries: u64,
    /// Bytes that the sync log of a service takes.
    pub sync_log_bytes: u64,
    /// How far the clock of a writer may be ahead.
    pub sync_log_max_ahead: Millis,
    /// How long the audit log keeps an entry.
    pub audit_retention: Millis,
}

impl Default for StoreSettings {
    fn default() -> Self {
        Self {
            sync_log_entries: 100_000,
            sync_log_bytes: 256 << 20,
            sync_log_max_ahead: Millis::new(500),
            audit_retention: Millis::from_secs(400 * 86_400),
        }
    }
}
