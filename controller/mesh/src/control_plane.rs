//! What differs between the meshes. The rest of the crate asks a mesh's `Profile` and `ControlPlane`.

mod envoy_gateway;
mod interface;
mod istiod;

use crate::args::Mesh;
pub(crate) use interface::{Blueprint, Draft};
use interface::{ControlPlane, Profile};

impl Mesh {
    pub(crate) fn plane(self) -> &'static dyn ControlPlane {
        match self {
            Self::Istio => &istiod::Istiod,
            Self::EnvoyGateway => &envoy_gateway::EnvoyGateway,
        }
    }

    pub(crate) fn profile(self) -> Profile {
        self.plane().profile()
    }
}
