//! Envoys that get their configuration from the controller.

mod clients;
mod config;
mod faults;
mod health;
mod slow;
mod swaps;
