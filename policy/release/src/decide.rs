//! What to do.

pub mod verdict;
