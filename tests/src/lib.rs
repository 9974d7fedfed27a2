//! The harness of the end-to-end tests, the benchmark and the demo: it starts a real Envoy,
//! the built controller and demo upstreams, and asks them what a client and an operator ask.

pub mod access;
pub mod applications;
pub mod binaries;
pub mod cache;
pub mod client;
pub mod clock;
pub mod compression;
pub mod controller;
pub mod demo;
pub mod envoy;
pub mod feed;
pub mod file_server;
pub mod fleet;
pub mod forwarder;
pub mod grpc_load;
pub mod http;
mod init;
pub mod kubernetes;
pub mod link;
pub mod load;
pub mod misbehaving;
pub mod module;
pub mod network;
pub mod orders;
pub mod poll;
pub mod ports;
pub mod postgres;
pub mod previous;
pub mod process;
pub mod prometheus;
pub mod promoter;
pub mod recipes;
pub mod reference;
pub mod release;
pub mod rescue;
pub mod settle;
pub mod several;
pub mod silent;
pub mod simulated;
pub mod stack;
pub mod standing;
pub mod statistics;
pub mod tagging;
pub mod test_ca;
pub mod tls_server;
pub mod upstream;
pub mod writes;

// Only the tests use these, so Cargo would report them as unused.
#[cfg(feature = "full")]
use {jsonschema as _, walrus as _};
