//! The command line of `ombre`, with its client of the API.

pub mod cli;
mod client;
