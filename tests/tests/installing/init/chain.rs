//! A call chain of real applications, each behind its own Envoy: Flask calls Node.js, which calls Python over gRPC.
//! They have OpenTelemetry's instrumentation, and no code for ombre.

use std::collections::BTreeSet;
use std::net::SocketAddr;
use std::process::Command;

use ombre_tests::binaries;
use ombre_tests::process::{Group, Process};

use super::*;

const EDGE: &str = "
experiment:
  experiment: look
  groups: [{ name: dark, weight: 100, features: { theme: dark } }]
assign_colors: [{ color: gray, audience: { header: x-staff, is: 'yes' } }]
";

/// One service with its Envoy's directory, and its builds `old` and `new`.
struct Hop {
    name: &'static str,
    site: Site,
    builds: Vec<(Port, Process)>,
}

impl Hop {
    async fn start(name: &'static str, next: Option<SocketAddr>) -> Result<Self> {
        let site = Site::new(&[]).await?;
        let mut builds = Vec::new();
        for build in ["old", "new"] {
            let port = Port::free()?;
            let mut command = Command::new(binaries::applications()?);
            command.args(["chain", name, build, &port.address().port().to_string()]);
            command.args(next.map(|address| address.to_string()));
            let log = site.path(&format!("../{build}.log"));
            builds.push((port, Process::start(name, command, &log, Group::Shared)?));
        }

        let endpoints = json!([{ "lb_endpoints": [{ "endpoint": { "address": address(builds[0].0.address()) } }] }]);
        let mut cluster = json!({ "name": name, "load_assignment": { "cluster_name": name, "endpoints": endpoints } });
        if next.is_none() {
            cluster["http2_protocol_options"] = json!({});
        }
        let routes = json!({ "route_config": table(&json!([route("/", name)])) });
        let resources =
            json!({ "listeners": [listener(site.traffic, routes)], "clusters": [cluster] });
        site.write(
            "envoy.yaml",
            &json!({ "admin": { "address": address(site.admin) }, "static_resources": resources }),
        )?;
        Ok(Self { name, site, builds })
    }

    fn canary(&self) -> String {
        format!("--canary={}={}", self.name, self.builds[1].0.address())
    }

    /// Adds its service to the policy of an earlier `init`.
    fn join(&self, first: &Site) -> Result<()> {
        let output = Command::new(binaries::ombre()?)
            .current_dir(self.site.path(""))
            .args([
                "init",
                "--envoy-config",
                "envoy.yaml",
                &self.canary(),
                "--policy",
            ])
            .arg(first.path("policy.yaml"))
            .output()?;
        ensure!(output.status.success(), "{output:?}");
        Ok(())
    }

    async fn run_envoy(&mut self) -> Result<()> {
        self.site.run_envoy("ombre-envoy.yaml").await?;
        for (port, process) in &self.builds {
            let connect = async || Ok(std::net::TcpStream::connect(port.address())?);
            eventually(LONG, "the build listens", connect)
                .await
                .with_context(|| process.log_tail())?;
        }
        Ok(())
    }
}

/// Makes the three services a chain, and a release group that stays at half of the users.
fn declare_chain(site: &Site) -> Result<()> {
    let mut policy: Value = serde_saphyr::from_str(&site.read("policy.yaml")?)?;
    let additions = [
        EDGE,
        "behind: [frontend]",
        "{ behind: [orders], colors: { gray: candidate } }",
    ];
    for (position, fields) in additions.into_iter().enumerate() {
        let service = &mut policy["services"][position];
        for (key, value) in serde_saphyr::from_str::<serde_json::Map<_, _>>(fields)? {
            service[key] = value;
        }
        service["rollout"] = json!({ "slots": ["home", "canary"], "home": "home", "group": "shop", "weight": 50, "ramp": "manual" });
        service["degrade"] = json!({ "sustained": { "latency": "20s" } });
        service["local_breaker"] = json!(false);
    }
    site.write("policy.yaml", &policy)
}

/// The builds that serve a request, such as `old old new`.
async fn builds(site: &Site, request: Ask) -> Result<String> {
    let hops = ask(site.traffic, &request).await?.json()?;
    ensure!(
        hops[2]["x-ombre-features"] == r#"{"theme":"dark"}"#,
        "{hops}"
    );
    ensure!(!hops[2].to_string().contains("customer"), "{hops}");
    Ok([0, 1, 2]
        .map(|hop| hops[hop]["build"].as_str().unwrap_or_default())
        .join(" "))
}

async fn paths_of_users(site: &Site, request: &Ask) -> Result<Vec<String>> {
    let mut paths = BTreeSet::new();
    for user in 0..30 {
        paths.insert(
            builds(
                site,
                request
                    .clone()
                    .header("x-user-id", format!("customer-{user}")),
            )
            .await?,
        );
    }
    Ok(Vec::from_iter(paths))
}

#[tokio::test(flavor = "multi_thread")]
async fn opentelemetry_carries_the_user_across_three_envoys() -> Result<()> {
    let mut payments = Hop::start("payments", None).await?;
    let mut orders = Hop::start("orders", Some(payments.site.traffic)).await?;
    let mut frontend = Hop::start("frontend", Some(orders.site.traffic)).await?;
    frontend.site.init("envoy.yaml", &[&frontend.canary()])?;
    orders.join(&frontend.site)?;
    payments.join(&frontend.site)?;
    declare_chain(&frontend.site)?;
    frontend.site.serve().await?;
    tokio::try_join!(
        frontend.run_envoy(),
        orders.run_envoy(),
        payments.run_envoy()
    )?;

    let edge = &frontend.site;
    let doctor = async |site: &Site, code, expected| {
        let line = format!("doctor --envoy-admin {}", site.admin);
        eventually(LONG, expected, async || edge.prints(&line, code, expected)).await
    };
    for hop in [&frontend, &orders, &payments] {
        doctor(&hop.site, 0, "configured correctly").await?;
    }
    edge.prints("envoys", 0, "payments-envoy")?;

    for service in ["payments", "orders", "frontend"] {
        edge.ombre(&["release", service, "--build", "new", "--slot", "canary"])?;
    }
    let checkout = Ask::get("/checkout");
    eventually(LONG, "each user has one build", async || {
        let paths = paths_of_users(edge, &checkout).await?;
        ensure!(paths == ["new new new", "old old old"], "{paths:?}");
        Ok(())
    })
    .await?;
    let of_staff = paths_of_users(edge, &checkout.clone().header("x-staff", "yes")).await?;
    ensure!(of_staff == ["new new new", "old old new"], "{of_staff:?}");
    let full =
        Vec::from_iter((0..64).map(|member| format!("k{member:02}={}", "x".repeat(122)))).join(",");
    builds(edge, checkout.header("baggage", full)).await?;

    orders
        .site
        .edit("ombre-envoy.yaml", "delivery.sock", "dead.sock")?;
    orders.run_envoy().await?;
    doctor(&orders.site, 2, "it is not connected to this controller").await
}
