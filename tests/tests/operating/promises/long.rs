//! Tests of minutes. `make test-all` runs them, the CI does not.

mod attackers;
mod bombardment;
mod soak;
