//! ombre with a real Kubernetes API server and Helm.

mod chart;
mod control_plane;
mod templates;
