//! The compatibility gate: what a release offered still works, and what it stored opens whole. It uses only the program,
//! HTTP, Envoy and PostgreSQL. `tests/compat/README.md` describes the fixtures.

mod adoption;
mod aliases;
mod chain;
mod facts;
mod failovers;
mod fixtures;
mod gate;
mod installation;
mod record;
mod step;
mod upgrade;
