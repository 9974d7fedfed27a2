//! Drives the [expiry](ombre_plan::expiry) of shares, where an Envoy's counts meet: beside its reporter.

use ombre_plan::decisions::Lapse;
use ombre_plan::expiry::{Expiry, LeasedShare};
use ombre_plan::outcomes::Batch;

use super::prober::Prober;
use super::served_hosts::ServedHosts;
use crate::host::Uploads;

/// The leases of one Envoy.
#[derive(Debug, Default)]
pub struct Leases {
    /// Calls the stable builds.
    pub prober: Prober,
    expiry: Expiry,
}

impl Leases {
    /// Takes what all workers have counted in a tick, and returns the next state of the leases. `before` is the last one,
    /// which a poller or an earlier reporter may have set.
    pub fn on_tick(
        &mut self,
        host: &impl Uploads,
        (before, is_renewed): (Option<&Lapse>, bool),
        shares: &[LeasedShare],
        (counted, hosts): (&Batch, &ServedHosts),
    ) -> Option<Lapse> {
        if is_renewed {
            self.expiry.renew();
        } else if before.is_some() {
            self.expiry.run_out();
        }
        let (probes, mut seen) = (hosts.address(self.expiry.probes(shares)), Batch::default());
        self.prober.on_tick(host, &probes, &mut seen);
        let after = self.expiry.advance(shares, [counted, &seen], host.now_ms());
        if after.as_ref() != before && !shares.is_empty() {
            log_change(after.as_ref());
        }
        after
    }
}

fn log_change(lapse: Option<&Lapse>) {
    match lapse {
        None => log::info!("the controller answers again: candidates have their shares back"),
        Some(Lapse { kept }) => log::warn!(
            "no controller answers: the users of unpromoted builds get the stable build, except in {} releases in which that fails",
            kept.len()
        ),
    }
}
