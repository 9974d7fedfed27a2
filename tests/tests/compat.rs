//! The compatibility gate: what the last release offered still works, and what any release stored opens whole. It uses only the program,
//! HTTP, Envoy and PostgreSQL. `tests/compat/README.md` describes the fixtures.

mod adoption;
mod chain;
mod examples;
mod facts;
mod failovers;
mod fixtures;
mod gate;
mod imported;
mod installation;
mod record;
mod removed;
mod step;
mod upgrade;
