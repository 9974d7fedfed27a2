//! Releases, a failover and a retirement of adopted versions, for each kind of route.

use futures_util::future::try_join_all;
use json_patch::merge;
use ombre_tests::grpc_load::{GrpcLoad, call_once};
use ombre_tests::load::{Load, Shot};
use ombre_tests::release::{IGNORING_LATENCY, PACE};
use ombre_tests::upstream::{Faults, GRPC_METHOD, GRPC_V2_METHOD, Upstream};

use super::super::canary::failing;
use super::*;

const V2_HOST: &str = "v2.example.com";

/// How Envoy's routes tell v2 from v1.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Kind {
    Path,
    Host,
    Header,
    Grpc,
}

const ALL: [Kind; 4] = [Kind::Path, Kind::Host, Kind::Header, Kind::Grpc];

struct Api {
    site: Site,
    kinds: Vec<Kind>,
    canary: Upstream,
}

/// The clients of v2.
struct Clients {
    http: Option<Load>,
    grpc: Option<GrpcLoad>,
}

impl Kind {
    /// A request for v2. `None` for gRPC, which has its own client.
    fn request(self, method: &str) -> Option<Ask> {
        match self {
            Self::Path => Some(Ask::new(method, "/api/v2/cart")),
            Self::Host => Some(Ask::new(method, "/cart").host(V2_HOST)),
            Self::Header => Some(Ask::new(method, "/cart").header("api-version", "2027-01")),
            Self::Grpc => None,
        }
    }

    /// The route to v2 on the common host.
    fn route(self) -> Option<Value> {
        let header = json!({ "name": "api-version", "string_match": { "exact": "2027-01" } });
        let matched = match self {
            Self::Path => json!({ "prefix": "/api/v2/" }),
            Self::Host => return None,
            Self::Header => json!({ "prefix": "/", "headers": [header] }),
            Self::Grpc => json!({ "prefix": "/demo.v2.", "grpc": {} }),
        };
        Some(json!({ "match": matched, "route": { "cluster": "shop_v2" } }))
    }
}

impl Api {
    async fn start(kinds: &[Kind], filter: &str) -> Result<Self> {
        let mut site = Site::new(&["shop", "shop_v2"]).await?;
        let canary = Upstream::start("canary", ([127, 0, 0, 1], 0).into()).await?;
        configure(&site, kinds)?;
        let own = format!("shop:v2={}", canary.address());
        let flags = [&ADOPT[..], &["--canary", &own, "--filter", filter]].concat();
        site.init("envoy.yaml", &flags)?;
        site.edit("policy.yaml", "# degrade_to", "degrade_to")?;
        edit_services(&site, |services| {
            let ignoring_latency = serde_saphyr::from_str(&format!("{{ {IGNORING_LATENCY} }}"))?;
            merge(&mut services[1]["degrade"], &ignoring_latency);
            let quick = json!({ "weight": 50, "watch": "1s" });
            merge(&mut services[1]["rollout"], &quick);
            Ok(())
        })?;
        site.serve().await?;
        site.run_envoy("ombre-envoy.yaml").await?;
        site.doctor(0, "is configured correctly").await?;
        let kinds = kinds.to_vec();
        Ok(Self {
            site,
            kinds,
            canary,
        })
    }

    /// A fifth of the HTTP requests are writes.
    async fn clients(&self) -> Result<Clients> {
        let shots = (0..400).flat_map(|user| {
            let method = if user % 5 == 0 { "POST" } else { "GET" };
            let asks = self.kinds.iter().filter_map(move |it| it.request(method));
            asks.map(move |it| Shot::new(method, it.header("x-user-id", user.to_string()), None))
        });
        let (shots, traffic) = (Vec::from_iter(shots), self.site.traffic);
        let http = (!shots.is_empty()).then(|| Load::start(traffic, 2, PACE, shots));
        let mut grpc = None;
        if self.kinds.contains(&Kind::Grpc) {
            grpc = Some(GrpcLoad::start(traffic, GRPC_V2_METHOD, PACE * 4).await?);
        }
        Ok(Clients {
            http: http.transpose()?,
            grpc,
        })
    }

    /// Waits until only these upstreams serve the requests for v2, of every kind.
    async fn v2_is_served_by(&self, upstreams: &[&str]) -> Result<()> {
        let traffic = self.site.traffic;
        eventually(LONG, "v2's clients have moved", async || {
            for kind in &self.kinds {
                let found = match kind.request("POST") {
                    Some(request) => served(traffic, &request).await?,
                    None => {
                        let calls = (0..20).map(|user| call_once(traffic, GRPC_V2_METHOD, user));
                        try_join_all(calls).await?
                    }
                };
                let is_expected = |it: &String| upstreams.contains(&it.as_str());
                ensure!(found.iter().all(is_expected), "{kind:?}: {found:?}");
            }
            Ok(())
        })
        .await
    }

    async fn broken_build_is_rolled_back(&self) -> Result<()> {
        self.canary.set_faults(failing());
        let _clients = self.clients().await?;
        self.site
            .prints("release shop-v2 --build dead --wait", 2, "rolled back")?;
        self.canary.set_faults(Faults::default());
        self.site.settle().await?;
        self.v2_is_served_by(&["shop_v2"]).await
    }

    async fn good_build_loses_no_request(&self) -> Result<()> {
        let script = self.site.path("deploy");
        let (home, canary) = (self.site.upstreams[1].address(), self.canary.address());
        let downtime = format!(
            r#"[ $OMBRE_SLOT = home ] && slot={home} || slot={canary}
curl -s $slot/control -H content-type:application/json -d '{{"fail": 1}}'
sleep 1
curl -s $slot/control -H content-type:application/json -d '{{}}'"#
        );
        fs::write(&script, downtime)?;
        let clients = self.clients().await?;
        let _operator = self.site.promoter("shop-v2")?;
        let release = format!("release shop-v2 --build good -- sh -e {}", script.display());
        self.site.prints(&release, 0, "stable on home")?;
        if let Some(load) = clients.http {
            let report = load.stop().await?;
            report.check()?;
            ensure!(
                report.versions.keys().eq(["canary", "shop_v2"]),
                "{report:?}"
            );
        }
        match clients.grpc {
            Some(load) => load.loses_nothing("canary").await,
            None => Ok(()),
        }
    }

    /// Both slots fail, because the canary would take over from home so soon after a release.
    async fn crash_fails_over(&self) -> Result<()> {
        let _clients = self.clients().await?;
        let slots = [&self.site.upstreams[1], &self.canary];
        slots.iter().for_each(|it| it.set_faults(failing()));
        self.v2_is_served_by(&["shop"]).await?;
        slots.iter().for_each(|it| it.set_faults(Faults::default()));
        Ok(())
    }

    async fn retired_v1_is_gone(&self) -> Result<()> {
        edit_services(&self.site, |services| {
            services[0]["versions"] = json!([{ "name": "v2", "member": "shop-v2" }]);
            merge(
                &mut services[0],
                &json!({ "default": "v2", "retired": ["v1"] }),
            );
            Ok(())
        })?;
        self.site.is_served_by(&Ask::get("/cart"), &["410"]).await?;
        let refusal = call_once(self.site.traffic, GRPC_METHOD, 0).await;
        let refusal = refusal.err().context("v1 has answered")?.to_string();
        ensure!(refusal.contains("retired"), refusal);
        self.v2_is_served_by(&["shop_v2", "canary"]).await
    }
}

/// Writes an `envoy.yaml` with routes of these kinds to v2, and a last one to v1. Both clusters use HTTP/2.
fn configure(site: &Site, kinds: &[Kind]) -> Result<()> {
    let routes = kinds.iter().filter_map(|it| it.route());
    let mut routes = table(&routes.chain([route("/", "shop")]).collect());
    if kinds.contains(&Kind::Host) {
        let host = json!({ "name": "v2", "domains": [V2_HOST], "routes": [route("/", "shop_v2")] });
        let hosts = routes["virtual_hosts"].as_array_mut();
        hosts.context("no hosts")?.push(host);
    }
    site.configure(&[listener(site.traffic, json!({ "route_config": routes }))])?;
    let mut config: Value = serde_saphyr::from_str(&site.read("envoy.yaml")?)?;
    let clusters = config["static_resources"]["clusters"].as_array_mut();
    for cluster in clusters.context("no clusters")? {
        let kind = "envoy.extensions.upstreams.http.v3.HttpProtocolOptions";
        cluster["typed_extension_protocol_options"][kind] = json!({
            "@type": format!("type.googleapis.com/{kind}"),
            "explicit_http_config": { "http2_protocol_options": {} },
        });
    }
    site.write("envoy.yaml", &config)
}

/// The front comes first, and then its member.
fn edit_services(site: &Site, edit: impl FnOnce(&mut Value) -> Result<()>) -> Result<()> {
    let mut policy: Value = serde_saphyr::from_str(&site.read("policy.yaml")?)?;
    edit(&mut policy["services"])?;
    site.write("next.yaml", &policy)?;
    Ok(fs::rename(
        site.path("next.yaml"),
        site.path("policy.yaml"),
    )?)
}

async fn live(kinds: &[Kind], filter: &str) -> Result<()> {
    let api = Api::start(kinds, filter).await?;
    api.v2_is_served_by(&["shop_v2"]).await?;
    api.broken_build_is_rolled_back().await.context("broken")?;
    api.good_build_loses_no_request().await.context("good")?;
    api.crash_fails_over().await.context("crash")?;
    api.retired_v1_is_gone().await.context("retired")
}

#[tokio::test(flavor = "multi_thread")]
async fn all_kinds_of_route_follow_wasm() -> Result<()> {
    live(&ALL, "wasm").await
}

#[tokio::test(flavor = "multi_thread")]
async fn all_kinds_of_route_follow_the_module() -> Result<()> {
    live(&ALL, "module").await
}

mod long {
    use super::*;

    #[tokio::test(flavor = "multi_thread")]
    async fn each_kind_of_route_gets_its_verdicts_alone() -> Result<()> {
        for kind in ALL {
            let lived = live(&[kind], "wasm").await;
            lived.with_context(|| format!("{kind:?}"))?;
        }
        Ok(())
    }
}
