//! What `docs/operating/failures.md` promises, as far as it needs more than a stopped process or a broken file.

mod descriptors;
pub(crate) mod filter_crash;
mod hot_restart;
mod long;
mod partition;
mod two_controllers;
mod writer;

/// A policy whose service `shop` has everything below `/shop`, and `more`.
fn shop(default: &str, more: &str) -> String {
    format!(
        r#"apiVersion: ombre/v1
services:
  - name: shop
    routes: [{{ name: pages, path: "/shop/{{*rest}}" }}]
    versions: [{{ name: v1, cluster: demo_v1 }}, {{ name: v2, cluster: demo_v2 }}]
    default: {default}
    unit: [{{ header: x-user-id }}]
{more}"#
    )
}
