//! A node for one namespace. Each pod gets a real server that answers with its image, and each Service a proxy that
//! follows its EndpointSlices. An image with `broken` fails every request, and one with `unpullable` never starts. Nor
//! does a pod while the ConfigMap of its environment is missing.
//!
//! EndpointSlices refuse loopback addresses, so pods have addresses of the documentation range, which nothing dials.
//! Only in a mesh's own network do they listen on their addresses.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::{Duration, Instant};

use anyhow::Result;
use reqwest::Method;
use serde_json::{Value, json};
use tokio::io::copy_bidirectional;
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::{Mutex, watch};
use tokio::task::JoinSet;

use super::api::{Api, Kind, items, text};
use crate::upstream::{Faults, Forwarded, Relay, Upstream};

const SLICE: Kind<'_> = Kind::new("discovery.k8s.io/v1", "EndpointSlice");

/// How long a pod in a mesh serves after its deletion, as with a `preStop` hook.
const LINGER: Duration = Duration::from_secs(3);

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
    startup: Duration,
    has_scheduler: bool,
    is_in_mesh: bool,
    /// The millicores that all requests take together.
    demand: u64,
    /// When each pod began to start or to end.
    since: BTreeMap<String, Instant>,
    /// By the name of the pod, including those that have ended.
    servers: BTreeMap<String, Upstream>,
    /// By the address of a Service that has endpoints.
    proxies: BTreeMap<String, watch::Sender<Vec<SocketAddr>>>,
}

impl Kubelet {
    /// An image with `feedless` lacks this path, and one with `retyped` serves it with another content type.
    pub const FEED: &str = "/shop/feed";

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
            startup: Duration::ZERO,
            has_scheduler: false,
            is_in_mesh: false,
            demand: 0,
            since: BTreeMap::new(),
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

    /// Lets each further pod take this long to become ready.
    pub async fn set_startup(&self, startup: Duration) {
        self.node.lock().await.startup = startup;
    }

    /// Reports this CPU usage in all, split among the pods by their requests. It resets their counts.
    pub async fn set_demand(&self, millicores: u64) {
        self.node.lock().await.demand = millicores;
    }

    /// Lets further pods listen on addresses of their own, which needs the network of a [`super::MeshCluster`].
    pub async fn join_mesh(&self) {
        self.node.lock().await.is_in_mesh = true;
    }

    /// Lets the running pods of an image fail every request.
    pub async fn break_pods(&self, image: &str) {
        self.set_faults(
            image,
            Faults {
                fail: 1.0,
                ..Faults::default()
            },
        )
        .await;
    }

    /// Sets the faults of the running pods with this image.
    pub async fn set_faults(&self, image: &str, faults: Faults) {
        let node = self.node.lock().await;
        for server in node.servers.values().filter(|it| it.version() == image) {
            server.set_faults(faults);
        }
    }

    /// Registers nodes, and leaves it to the scheduler to place further pods on them.
    ///
    /// # Errors
    /// When the API server refuses.
    pub async fn add_nodes(&self, count: usize) -> Result<()> {
        let mut node = self.node.lock().await;
        node.has_scheduler = true;
        for name in (0..count).map(|number| format!("node-{number}")) {
            let metadata = json!({ "name": name, "labels": { "kubernetes.io/hostname": name } });
            let object = json!({ "apiVersion": "v1", "kind": "Node", "metadata": metadata, "status": { "allocatable": { "pods": "20" } } });
            node.api.create(&object).await?;
            node.api
                .patch(
                    Kind::new("v1", "Node"),
                    "",
                    &name,
                    &json!({ "spec": { "taints": null } }),
                )
                .await?;
        }
        Ok(())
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
                if self.is_in_mesh && !self.has_waited(name, LINGER) {
                    continue;
                }
                self.servers.get(name).into_iter().for_each(Upstream::close);
                self.api
                    .delete(
                        Kind::POD,
                        self.namespace,
                        &format!("{name}?gracePeriodSeconds=0"),
                    )
                    .await?;
            } else if text(pod, "/spec/nodeName").is_ok() {
                if text(pod, "/status/startTime").is_err() && self.has_waited(name, self.startup) {
                    self.run(name, pod).await?;
                }
            } else if !self.has_scheduler && running < self.room {
                running += 1;
                self.bind(name).await?;
            }
        }
        self.report_usage(&pods).await
    }

    fn has_waited(&mut self, pod: &str, span: Duration) -> bool {
        let since = self
            .since
            .entry(pod.to_owned())
            .or_insert_with(Instant::now);
        since.elapsed() >= span && self.since.remove(pod).is_some()
    }

    async fn report_usage(&self, pods: &[Value]) -> Result<()> {
        let total: u64 = self.servers.values().map(|it| it.counts().total).sum();
        if self.demand == 0 || total < 200 {
            return Ok(());
        }
        let counts = BTreeMap::from_iter(
            self.servers
                .iter()
                .map(|(name, it)| (name.as_str(), it.counts().total)),
        );
        self.servers.values().for_each(Upstream::reset_counts);
        for pod in pods {
            let name = text(pod, "/metadata/name")?;
            let usage = self.demand * counts.get(name).unwrap_or(&0) / total;
            let metrics = json!({
                "apiVersion": "metrics.k8s.io/v1beta1", "kind": "PodMetrics",
                "metadata": { "name": name, "namespace": self.namespace, "labels": pod.pointer("/metadata/labels") },
                "containers": [{ "name": "app", "usage": { "cpu": format!("{usage}m") } }],
            });
            self.api.apply(&metrics).await?;
        }
        Ok(())
    }

    async fn bind(&self, name: &str) -> Result<()> {
        let path = format!("{}/{name}/binding", Kind::POD.collection(self.namespace));
        let binding = json!({ "metadata": { "name": name }, "target": { "name": "node" } });
        self.api
            .request(Method::POST, &path)
            .json(&binding)
            .send()
            .await?
            .error_for_status()?;
        Ok(())
    }

    async fn run(&mut self, name: &str, pod: &Value) -> Result<()> {
        let created = text(pod, "/metadata/creationTimestamp")?;
        let image = text(pod, "/spec/containers/0/image")?;
        let status = if let Ok(config) = text(pod, "/spec/containers/0/envFrom/0/configMapRef/name")
            && self
                .api
                .get(Kind::new("v1", "ConfigMap"), self.namespace, config)
                .await
                .is_err()
        {
            let waiting = json!({ "reason": "CreateContainerConfigError", "message": format!("configmap {config:?} not found") });
            json!({ "containerStatuses": [{ "name": "app", "image": image, "state": { "waiting": waiting } }] })
        } else if image.contains("unpullable") {
            let waiting = json!({ "reason": "ImagePullBackOff", "message": format!("Back-off pulling image {image}") });
            json!({ "startTime": created, "containerStatuses": [{ "name": "app", "image": image, "state": { "waiting": waiting } }] })
        } else {
            let number = self.servers.len() % 254 + 1;
            let (ip, address) = match pod.pointer("/spec/containers/0/ports/0/containerPort") {
                Some(port) if self.is_in_mesh => (
                    format!("10.1.0.{number}"),
                    format!("10.1.0.{number}:{port}"),
                ),
                _ => (format!("192.0.2.{number}"), "127.0.0.1:0".to_owned()),
            };
            let server = Upstream::start(image, address.parse()?).await?;
            configure(&server, image);
            self.servers.insert(name.to_owned(), server);
            let ready = json!({ "type": "Ready", "status": "True", "lastTransitionTime": created });
            json!({ "phase": "Running", "startTime": created, "podIP": ip, "conditions": [ready], "containerStatuses": null })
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

/// Gives a server the behavior that the name of its image stands for.
fn configure(server: &Upstream, image: &str) {
    server.set_faults(Faults {
        fail: image.contains("broken").into(),
        ..Faults::default()
    });
    if image.contains("feedless") {
        server.set_missing(Kubelet::FEED);
    }
    if image.contains("retyped") {
        // A relayed body loses its content type.
        server.set_relay(Relay {
            from: Kubelet::FEED.to_owned(),
            address: server.address(),
            to: "/".to_owned(),
            forwarded: Forwarded::All,
        });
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
