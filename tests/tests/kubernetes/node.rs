//! The chart on a real node, with the images of `make release` and the tutorial's application.

mod balancing;
mod database;
mod incidents;
mod protections;
mod restarts;
mod shop;
mod site;
mod tutorial;
mod versions;
