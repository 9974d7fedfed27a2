//! Released names that only forward.

use tokio::sync::watch::Sender;

use crate::client::Client;
use crate::mesh::{Kind, MeshObjects, Subscribers};
use crate::names::Proxy;
use crate::objects::Objects;
use crate::settings::Settings;

impl Client {
    /// Mirrors only for [`Subscribers::documents`].
    #[deprecated = "use `mirror`"]
    pub async fn watch(self, _: Proxy, objects: Sender<Objects>) {
        let subscribers = Subscribers {
            documents: Some(objects),
            ..Subscribers::default()
        };
        self.mirror(subscribers).await;
    }

    /// Mirrors only for [`Subscribers::routing`].
    #[deprecated = "use `mirror`"]
    pub async fn watch_mesh(self, kinds: &[Kind], objects: Sender<MeshObjects>) {
        let subscribers = Subscribers {
            routing: Some((kinds.to_vec(), objects)),
            ..Subscribers::default()
        };
        self.mirror(subscribers).await;
    }

    /// Mirrors only for [`Subscribers::workloads`].
    #[deprecated = "use `mirror`"]
    pub async fn watch_workloads(self, settings: &Settings, objects: Sender<MeshObjects>) {
        let subscribers = Subscribers {
            workloads: Some((settings.clone(), objects)),
            ..Subscribers::default()
        };
        self.mirror(subscribers).await;
    }
}
