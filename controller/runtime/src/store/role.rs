//! What a controller is among those that share its store.

/// The role of this controller. [`StoreAccess`](super::access::StoreAccess) derives it from the store's answers.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Role {
    /// It has a SQLite file to itself.
    Standalone,
    /// It holds the lease, as far as it knows: it decides and writes.
    Leader,
    /// Another controller holds the lease. This one publishes its decisions, and relays commands to it.
    Follower,
    /// It cannot tell which controller leads, and serves what it has.
    Isolated,
}

impl Role {
    /// Whether a controller with this role decides.
    pub(crate) const fn decides(self) -> bool {
        matches!(self, Self::Standalone | Self::Leader)
    }
}
