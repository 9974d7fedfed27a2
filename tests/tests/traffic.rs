//! Which version a request reaches, and what clients and upstreams see of it.

mod agreement;
mod audiences;
mod bound;
mod caches;
mod chains;
mod cohorts;
mod conformance;
mod degrading;
mod explain_in_band;
mod filter_chain;
mod hops;
mod hostile;
mod identity;
mod inputs;
mod metadata;
mod odd_requests;
mod propagation;
mod raw_client;
mod requests;
mod routing;
mod spellings;
mod switches;
mod unchanged;
mod verification;
mod versions;
