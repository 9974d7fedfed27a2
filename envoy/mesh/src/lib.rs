//! The Istio and Envoy Gateway resources that add ombre to a route. Nothing here reads or writes a file.

pub mod adoption;
pub mod args;
mod coverage;
mod gateway;
mod http_route;
mod manifest;
mod plugin;
pub mod plugin_files;
mod releases;
pub mod route;
#[cfg(test)]
mod tests;
mod virtual_service;
