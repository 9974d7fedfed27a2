//! Recognizes the set-ups that 0.7.0 was the last release to support, and names its command that converts them.

use ombre_plan::filter_kind::FilterKind;

use crate::filters::Delivery;
use crate::model::{Manager, Model, Setup};

/// A listener that follows the filter without cluster specifiers.
#[derive(Clone, Debug, thiserror::Error)]
#[error(
    "{place} routes by {routing}, which ombre no longer supports: run `ombre init --convert` of ombre 0.7.0, and use its output as your configuration"
)]
pub struct RemovedSetup {
    place: String,
    routing: Routing,
}

#[derive(Clone, Copy, Debug, thiserror::Error)]
enum Routing {
    #[error("twin routes")]
    Twins,
    #[error("`cluster_header`")]
    ClusterHeader,
}

impl RemovedSetup {
    /// The first such listener.
    pub fn find(model: &Model<'_>) -> Option<Self> {
        model.managers.iter().find_map(|manager| {
            Some(Self {
                routing: Routing::of(model, manager)?,
                place: manager.place.clone(),
            })
        })
    }
}

impl Routing {
    fn of(model: &Model<'_>, manager: &Manager<'_>) -> Option<Self> {
        let ombre = manager.ombre()?;
        let table = model.table_of(manager);
        // `init` corrects the settings of a filter whose routes have specifiers.
        let has_specifier =
            ombre.has_specifier() || table.is_some_and(|it| !it.specifiers.is_empty());
        match (manager.setup()?, ombre.kind, ombre.delivery) {
            (Setup::Xds, ..) => None,
            (_, FilterKind::Wasm, Delivery::Poller) => Some(Self::ClusterHeader),
            _ if has_specifier => None,
            _ if ombre.secret().is_some() => Some(Self::Twins),
            _ => Some(Self::ClusterHeader),
        }
    }
}
