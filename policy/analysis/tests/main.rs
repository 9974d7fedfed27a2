//! Experiments with known answers.
