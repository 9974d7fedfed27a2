//! The end-to-end tests, in one program so that the harness is linked once.
//!
//! `make test` builds it without the feature `full`, which leaves only the modules that it runs.

mod compat;
mod demo;
mod manual;

#[cfg(not(feature = "full"))]
mod traffic {
    mod conformance;
}

#[cfg(feature = "full")]
mod experiments;
#[cfg(feature = "full")]
mod harness;
#[cfg(feature = "full")]
mod installing;
#[cfg(feature = "full")]
mod kubernetes;
#[cfg(feature = "full")]
mod meshes;
#[cfg(feature = "full")]
mod operating;
#[cfg(feature = "full")]
mod releasing;
#[cfg(feature = "full")]
mod schema;
#[cfg(feature = "full")]
mod slack;
#[cfg(feature = "full")]
mod traffic;
#[cfg(feature = "full")]
mod xds;
