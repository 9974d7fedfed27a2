//! What Envoy Gateway needs: [`twins`] in the routes, and three objects beside them. One object of each kind takes effect on
//! a Gateway, so ombre's entries go into the platform's own objects where the input has them, and into new ones otherwise.

mod bootstrap;
mod filter_order;
mod policies;
mod proxy;
#[cfg(test)]
mod tests;
pub(crate) mod twins;
mod version;

pub(crate) use bootstrap::Delivery;
pub(crate) use policies::{
    add_client_traffic, add_plugins, covering, entry_of, gateways_of, merge_route_policies,
    new_entry, remove_policies, secret_of, served, set_code,
};
pub(crate) use proxy::{add_proxies, check_proxy, remove_proxies};
pub(crate) use version::check_version;
