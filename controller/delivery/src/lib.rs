//! From policy files to Envoys: loads and compiles policies, stores and publishes their documents, and follows which Envoy
//! runs which.
#![expect(missing_docs, reason = "only the crates of one program use it")]

pub mod envoy_files;
pub mod envoys;
pub mod policies;
#[cfg(any(test, feature = "testing"))]
pub mod testing;
