//! Limits each namespace's part of the plan. Every Envoy worker holds all of it, and all services share its room for
//! regexes and lists.

use std::collections::BTreeMap;

use crate::names::Key;
use crate::spec::{Mistake, Spec};

const MOST_KIB: usize = 1024;

/// The bytes that each namespace uses.
#[derive(Default)]
pub(crate) struct Quota<'k>(BTreeMap<&'k str, usize>);

impl<'k> Quota<'k> {
    /// Counts a spec that is in force. All are counted before any is replaced, so a new spec displaces none.
    pub(crate) fn add(&mut self, key: &'k Key, spec: Option<&Spec>) {
        *self.0.entry(&key.namespace).or_default() += spec.map_or(0, |it| it.plan_bytes);
    }

    /// Counts `new` in place of `old`, if there is room.
    pub(crate) fn replace(
        &mut self,
        key: &'k Key,
        old: Option<&Spec>,
        new: &Spec,
    ) -> Result<(), Mistake> {
        let used = self.0.entry(&key.namespace).or_default();
        let after = used.saturating_sub(old.map_or(0, |it| it.plan_bytes)) + new.plan_bytes;
        if after > (*used).max(MOST_KIB << 10) {
            let message = format!(
                "would bring the compiled Releases of this namespace to {} KiB, and the limit is {MOST_KIB} KiB: use fewer or simpler regexes and lists",
                after >> 10
            );
            return Err((String::new(), message));
        }
        *used = after;
        Ok(())
    }
}
