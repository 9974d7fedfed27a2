//! The end-to-end tests, in one program so that the harness is linked once.

mod compat;
mod experiments;
mod harness;
mod installing;
mod kubernetes;
mod manual;
mod meshes;
mod older_setups;
mod operating;
mod releasing;
mod slack;
mod traffic;
mod xds;
