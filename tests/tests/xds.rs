//! Envoys that get their configuration from the controller.

mod clients;
mod config;
mod faults;
mod gateway;
mod health;
mod slow;
mod swaps;
