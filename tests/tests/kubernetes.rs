//! ombre with a real Kubernetes API server and Helm.

mod lifecycle;
mod meshes;
mod outages;
mod shop;
mod tenants;
