//! A node for one namespace. Each pod gets a real server that answers with its image, and each Service a proxy that
//! follows its EndpointSlices. An image with `broken` fails every request, and one with `unpullable` never starts.
//!
//! EndpointSlices refuse loopback addresses, so pods have addresses of the documentation range, which nothing dials.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use anyhow::Result;
use reqwest::Method;
use serde_json::{Value, json};
use tokio::io::copy_bidirectional;
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::{Mutex, watch};
use tokio::task::JoinSet;

use super::api::{Api, Kind, items, text};
use crate::upstream::{Faults, Upstream};

const SLICE: Kind<'_> = Kind::new("discovery.k8s.io/v1", "EndpointSlice");

/// The running node. Dropping it ends its pods.
#[derive(Debug)]
pub struct Kubelet {
    node: Arc<Mutex<Node>>,
    _task: JoinSet<()>,
}

#[derive(Debug)]
struct Node {
    api: Api,
    namespace: &'static str,
    room: usize,
    /// By the name of the pod, including those that have ended.
    servers: BTreeMap<String, Upstream>,
    /// By the address of a Service that has endpoints.
    proxies: BTreeMap<String, watch::Sender<Vec<SocketAddr>>>,
}

impl Kubelet {
    /// Registers the node and starts it.
    ///
    /// # Errors
    /// When the API server refuses.
    pub async fn start(api: &Api, namespace: &'static str) -> Result<Self> {
        api.apply(&json!({ "apiVersion": "v1", "kind": "Node", "metadata": { "name": "node" } }))
            .await?;
        let node = Arc::new(Mutex::new(Node {
            api: api.clone(),
            namespace,
            room: usize::MAX,
            servers: BTreeMap::new(),
            proxies: BTreeMap::new(),
        }));
        let (mut task, own) = (JoinSet::new(), Arc::clone(&node));
        task.spawn(async move {
            loop {
                if let Err(error) = own.lock().await.sync().await {
                    eprintln!("the kubelet tries again: {error}");
                }
                tokio::time::sleep(Duration::from_millis(150)).await;
            }
        });
        Ok(Self { node, _task: task })
    }

    /// Starts no pod while so many run.
    pub async fn set_room(&self, pods: usize) {
        self.node.lock().await.room = pods;
    }

    /// The name and the requests of each pod that has ever run an image.
    pub async fn pods_of(&self, image: &str) -> BTreeMap<String, u64> {
        let node = self.node.lock().await;
        let own = node
            .servers
            .iter()
            .filter(|(_, server)| server.version() == image);
        own.map(|(name, server)| (name.clone(), server.counts().total))
            .collect()
    }
}

impl Node {
    async fn sync(&mut self) -> Result<()> {
        let pods = self.api.list(Kind::POD, self.namespace, "").await?;
        self.sync_services().await?;
        let mut running = pods
            .iter()
            .filter(|pod| text(pod, "/spec/nodeName").is_ok())
            .count();
        for pod in &pods {
            let name = text(pod, "/metadata/name")?;
            if text(pod, "/metadata/deletionTimestamp").is_ok() {
                self.servers.get(name).into_iter().for_each(Upstream::close);
                self.api
                    .delete(
                        Kind::POD,
                        self.namespace,
                        &format!("{name}?gracePeriodSeconds=0"),
                    )
                    .await?;
            } else if text(pod, "/spec/nodeName").is_err() && running < self.room {
                running += 1;
                self.run(name, pod).await?;
            }
        }
        Ok(())
    }

    async fn run(&mut self, name: &str, pod: &Value) -> Result<()> {
        let path = format!("{}/{name}/binding", Kind::POD.collection(self.namespace));
        let binding = json!({ "metadata": { "name": name }, "target": { "name": "node" } });
        self.api
            .request(Method::POST, &path)
            .json(&binding)
            .send()
            .await?
            .error_for_status()?;
        let image = text(pod, "/spec/containers/0/image")?;
        let status = if image.contains("unpullable") {
            let waiting = json!({ "reason": "ImagePullBackOff", "message": format!("Back-off pulling image {image}") });
            json!({ "containerStatuses": [{ "name": "app", "image": image, "state": { "waiting": waiting } }] })
        } else {
            let server = Upstream::start(image, "127.0.0.1:0".parse()?).await?;
            server.set_faults(Faults {
                fail: image.contains("broken").into(),
                ..Faults::default()
            });
            self.servers.insert(name.to_owned(), server);
            let ready = json!({ "type": "Ready", "status": "True", "lastTransitionTime": text(pod, "/metadata/creationTimestamp")? });
            json!({ "phase": "Running", "podIP": format!("192.0.2.{}", self.servers.len() % 254 + 1), "conditions": [ready] })
        };
        self.api
            .patch(
                Kind::POD,
                self.namespace,
                &format!("{name}/status"),
                &json!({ "status": status }),
            )
            .await
            .map(drop)
    }

    /// A Service without endpoints refuses connections.
    async fn sync_services(&mut self) -> Result<()> {
        let (slices, mut wanted) = (
            self.api.list(SLICE, self.namespace, "").await?,
            BTreeMap::new(),
        );
        for service in self.api.list(Kind::SERVICE, self.namespace, "").await? {
            let own = slices.iter().filter(|slice| {
                slice.pointer("/metadata/ownerReferences/0/uid") == service.pointer("/metadata/uid")
            });
            let ready = own
                .flat_map(|slice| items(slice, "/endpoints"))
                .filter(|endpoint| endpoint.pointer("/conditions/ready") == Some(&json!(true)));
            let servers: Vec<_> = ready
                .filter_map(|endpoint| {
                    Some(
                        self.servers
                            .get(text(endpoint, "/targetRef/name").ok()?)?
                            .address(),
                    )
                })
                .collect();
            if let Some(port) = service
                .pointer("/spec/ports/0/port")
                .filter(|_| !servers.is_empty())
            {
                wanted.insert(
                    format!("{}:{port}", text(&service, "/spec/clusterIP")?),
                    servers,
                );
            }
        }
        self.proxies
            .retain(|address, _| wanted.contains_key(address));
        for (address, servers) in wanted {
            if let Some(known) = self.proxies.get(&address) {
                known.send_replace(servers);
            } else {
                let (sender, servers) = watch::channel(servers);
                tokio::spawn(proxy(TcpListener::bind(&address).await?, servers));
                self.proxies.insert(address, sender);
            }
        }
        Ok(())
    }
}

/// Balances connections until the sender is dropped.
async fn proxy(listener: TcpListener, mut servers: watch::Receiver<Vec<SocketAddr>>) -> Result<()> {
    for number in 0_usize.. {
        tokio::select! {
            changed = servers.changed() => changed?,
            accepted = listener.accept() => {
                let ((mut client, _), mut all) = (accepted?, servers.borrow().clone());
                let chosen = all.swap_remove(number % all.len());
                tokio::spawn(async move { copy_bidirectional(&mut client, &mut TcpStream::connect(chosen).await?).await });
            }
        }
    }
    Ok(())
}
