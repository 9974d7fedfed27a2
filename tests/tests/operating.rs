//! Running the controller: edits, monitoring, backups and failures.

mod alerts;
mod backup;
mod broken_policy;
mod controller_down;
pub(crate) mod entry;
mod envoys;
mod full_disk;
mod last_good;
mod leader;
pub(crate) mod promises;
mod provisional;
mod reload;
mod several;
