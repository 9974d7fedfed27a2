//! `ombre init` and the controller under the real control planes, with the real API server.

mod both;
mod gateway;
mod istio;
mod platform;
mod tutorial;
