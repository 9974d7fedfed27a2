//! Twin routes, `cluster_header`, and statistics as evidence.

mod blind_spots;
mod eight_places;
mod evidence;
mod filter_chain;
mod pushed_statistics;
mod statistics;
pub(crate) mod twins;
