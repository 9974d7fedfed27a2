//! ombre with a real Kubernetes API server and Helm.

mod chart;
mod control_plane;
mod lifecycle;
mod meshes;
mod outages;
mod shop;
mod templates;
mod tenants;
