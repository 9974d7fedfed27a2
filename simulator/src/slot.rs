//! Where the builds of a service run.

/// The build that home runs at the start.
pub const FIRST_BUILD: &str = "r1";

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Slot {
    Home,
    Canary,
    V2,
}

impl Slot {
    pub const BOTH: [Self; 2] = [Self::Home, Self::Canary];

    /// The slot with this name, or with this cluster.
    pub fn named(name: &str) -> Self {
        match name.rsplit('_').next() {
            Some("canary") => Self::Canary,
            Some("v2") => Self::V2,
            _ => Self::Home,
        }
    }

    pub const fn name(self) -> &'static str {
        match self {
            Self::Home => "home",
            Self::Canary => "canary",
            Self::V2 => "v2",
        }
    }

    pub const fn other(self) -> Self {
        match self {
            Self::Home => Self::Canary,
            Self::Canary | Self::V2 => Self::Home,
        }
    }
}
