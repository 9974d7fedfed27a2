//! ombre with a real Kubernetes API server and Helm.

mod argocd;
mod candidates;
mod chart;
mod commands;
mod control_plane;
mod declarations;
mod degrading;
mod gitops;
mod going_back;
mod lifecycle;
mod node;
mod outages;
mod shop;
mod streams;
mod team;
mod templates;
mod tenants;
mod workloads;
