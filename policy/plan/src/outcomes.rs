//! How requests end. A filter counts that for each judged service, and reports it to the controller.

mod ending;

pub use ending::Ending;
