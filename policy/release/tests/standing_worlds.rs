//! Versions that run side by side: the real plan, census, health and guard, with modelled clients and upstreams.

mod faults;
mod healthy;
mod neighbours;
mod world;
