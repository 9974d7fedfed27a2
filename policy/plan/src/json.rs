//! Reads JSON while it passes, without keeping it. GraphQL's errors and the comparison of two builds use the same scanner.

mod envelope;
mod reader;
mod rules;
mod stream;
mod structure;

pub use reader::StructureReader;
pub use rules::{JsonRules, KeySeed, is_field_name};
pub use stream::{JsonStream, Visitor};
pub use structure::{Field, Kind, Kinds, Step, Structure};

/// Bounds the work for one response. Its start is not enough: any key may follow a long list.
pub const MOST_BYTES: usize = 4 << 20;

#[cfg(all(test, not(target_arch = "wasm32")))]
mod tests;
