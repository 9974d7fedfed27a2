//! The policy language: policy files become a validated [`policy::Policy`], which compiles to the plan
//! that Envoys run. Every mistake is found while loading.
//! Pure: no clock, socket, file or log.

pub mod assign;
pub mod changes;
pub mod compile;
pub mod decisions;
pub mod experiments;
pub mod explain;
mod id_list;
pub mod interventions;
pub mod load;
pub mod pattern;
pub mod policy;
pub mod problem;
pub mod raw;
mod report;
pub mod safeguards;
pub mod schema;
pub mod similar;
pub mod slots;
mod source;
pub mod template;
pub mod text;

pub use report::Field;
