//! Kubernetes tokens. The API server says who holds one, and for which Releases it has the verb of a request. Nothing is
//! cached, so a revoked token or binding ends at once.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use futures_util::{StreamExt, TryStreamExt, stream};
use ombre_access::{Principal, Role, ServicePatterns};
use ombre_delivery::policies::publish::Publisher;
use ombre_kubernetes::client::{Client, Error, User};
use ombre_kubernetes::names::{GROUP, Key};
use ombre_runtime::terminal::escaped;
use tokio::sync::Semaphore;
use tokio::time::timeout;

/// The requests whose tokens are reviewed at the same time. Anybody can send a token.
const MOST_REVIEWS: usize = 4;
const LONGEST_WAIT: Duration = Duration::from_secs(2);
/// The namespaces that one request asks about at the same time.
const AT_ONCE: usize = 8;

/// Asks the API server.
pub struct Rbac {
    client: Client,
    publisher: Arc<Publisher>,
    turns: Semaphore,
}

/// What a request needs.
#[derive(Clone, Debug)]
pub struct Wanted {
    pub(crate) verb: String,
    /// The role that the verb gives for this request.
    pub role: Role,
    /// The one service that it is about.
    pub service: Option<String>,
}

/// Why the holder of a token gets no principal.
#[derive(Debug, thiserror::Error)]
pub enum RbacError {
    #[error(
        "`{user}` does not have the verb `{verb}` on `releases.{GROUP}` for {scope}: ask for a RoleBinding"
    )]
    Denied {
        user: String,
        verb: String,
        scope: String,
    },
    #[error("too many Kubernetes tokens are being checked: try again")]
    Busy,
    #[error(transparent)]
    Failed(#[from] Error),
}

impl Rbac {
    pub const fn new(client: Client, publisher: Arc<Publisher>) -> Self {
        Self {
            client,
            publisher,
            turns: Semaphore::const_new(MOST_REVIEWS),
        }
    }

    /// The principal for one request. `None` for a token that Kubernetes does not know. It never has a service of a file.
    pub async fn principal(
        &self,
        token: &str,
        wanted: &Wanted,
    ) -> Result<Option<Principal>, RbacError> {
        let _turn = timeout(LONGEST_WAIT, self.turns.acquire())
            .await
            .or(Err(RbacError::Busy))?;
        let Some(user) = self.client.authenticate(token).await? else {
            return Ok(None);
        };
        let name = format!("kubernetes:{}", escaped(user.name()));
        let Some(services) = self.services(&user, wanted).await? else {
            let service = wanted.service.as_ref();
            return Err(RbacError::Denied {
                user: name,
                verb: wanted.verb.clone(),
                scope: service.map_or("any namespace with a Release".to_owned(), |it| {
                    format!("a Release `{it}`")
                }),
            });
        };
        let (role, services) = (wanted.role, ServicePatterns::new(services));
        Ok(Some(Principal {
            name,
            role,
            services,
        }))
    }

    /// The services for which the user has the verb. `None` if it has it nowhere.
    async fn services(&self, user: &User, wanted: &Wanted) -> Result<Option<Vec<String>>, Error> {
        let Wanted { verb, service, .. } = wanted;
        let files = Arc::clone(self.publisher.status().last_good());
        let mut keys = files.iter().filter_map(|it| Key::of_document(&it.path));
        if let Some(service) = service {
            let Some(key) = keys.find(|key| key.service() == *service) else {
                return Ok(None);
            };
            let allows = self
                .client
                .allows(user, verb, Some(&key.namespace), Some(&key.name));
            return Ok(allows.await?.then(|| vec![service.clone()]));
        }
        let mut namespaces = BTreeMap::<_, Vec<_>>::new();
        for key in keys {
            namespaces
                .entry(key.namespace.clone())
                .or_default()
                .push(key.service());
        }
        if self.client.allows(user, verb, None, None).await? {
            return Ok(Some(namespaces.into_values().flatten().collect()));
        }
        let asked = stream::iter(namespaces).map(|(namespace, services)| async move {
            let allows = self
                .client
                .allows(user, verb, Some(&namespace), None)
                .await?;
            Ok::<_, Error>(if allows { services } else { Vec::new() })
        });
        let allowed: Vec<String> = asked.buffered(AT_ONCE).try_concat().await?;
        Ok(Some(allowed).filter(|it| !it.is_empty()))
    }
}
