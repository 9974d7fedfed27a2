//! Gives a workload what `ombre init --canary` writes, unless its spec or its proxy excludes that.

use ombre_language::safeguards::Safeguard;
use serde_json::Value;

use super::Spec;
use crate::names::Proxy;
use crate::track::Track;

impl Spec {
    /// Takes each safeguard with which the spec stays valid, so that a default never refuses a Release.
    pub(crate) fn choose_safeguards(&mut self, proxy: Proxy, is_valid: impl Fn(&Self) -> bool) {
        if self.workload.is_none() || !self.service.contains_key("degrade") {
            return;
        }
        // A mesh has no composite clusters.
        let is_possible = |it: &Safeguard| *it != Safeguard::Rescue || proxy == Proxy::Gateway;
        self.safeguards = Safeguard::ALL.into_iter().filter(is_possible).collect();
        if is_valid(self) {
            return;
        }
        for safeguard in std::mem::take(&mut self.safeguards) {
            self.safeguards.push(safeguard);
            if !is_valid(self) {
                self.safeguards.pop();
            }
        }
    }

    /// Writes those that the spec does not set itself. They act only during a release.
    pub(super) fn add_safeguards(&self, service: &mut Value, track: Option<&Track>) {
        let is_guarded = |it: &Track| matches!(it, Track::Releasing(build) if build.has_safeguards);
        if !track.is_none_or(is_guarded) {
            return;
        }
        for (block, key, value) in self.safeguards.iter().map(|it| it.setting()) {
            if let Some(Value::Object(block)) = service.pointer_mut(block) {
                let value = serde_json::from_str(value).unwrap_or_default();
                block.entry(key).or_insert(value);
            }
        }
    }
}
