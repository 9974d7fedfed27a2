//! Calls the module's hooks in any order, as an Envoy that gives odd answers.

#![no_main]

// Only its exported hooks are used.
use ombre_module as _;

#[path = "../../src/tests/fake_envoy.rs"]
mod fake_envoy;
#[path = "../../src/tests/script.rs"]
mod script;

libfuzzer_sys::fuzz_target!(|input: &[u8]| script::run(input));
