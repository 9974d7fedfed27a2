//! A proxy with a recorded configuration, its Services and the controller.

use std::fs;

use anyhow::{Context, Result, ensure};
use ombre_tests::binaries;
use ombre_tests::client::{Answer, Ask, ask};
use ombre_tests::controller::{Controller, Settings};
use ombre_tests::envoy::{Config, Envoy, Launcher, Listeners};
use ombre_tests::load::{Load, Shot};
use ombre_tests::poll::eventually;
use ombre_tests::ports::Port;
use ombre_tests::process::Group;
use ombre_tests::release::{LONG, PACE};
use ombre_tests::test_ca::TestCa;
use ombre_tests::upstream::Upstream;
use serde_json::{Value, json};
use tempfile::TempDir;

use super::generated::{
    BETA, CANDIDATE, DOCS, FILTER, ISTIO, SERVICE, STABLE, files, generate, policy_of,
};
use super::recording::{Recording, address};

/// What a test may change before the start.
pub(super) struct Setup {
    mesh: &'static str,
    pub(super) release: Value,
    pub(super) recording: Recording,
    /// The Services that have endpoints.
    pub(super) services: Vec<&'static str>,
    dir: TempDir,
}

pub(super) struct World {
    pub(super) controller: Controller,
    envoy: Envoy,
    upstreams: Vec<Upstream>,
    _delivery: Port,
    _dir: TempDir,
}

impl Setup {
    /// Envoy Gateway reaches the controller over TLS.
    pub(super) fn new(mesh: &'static str) -> Result<Self> {
        let (dir, ca) = (tempfile::tempdir()?, TestCa::p384()?);
        let (identity, trusted) = (ca.sign(&["ombre.ombre.svc"])?, dir.path().join("ca.pem"));
        fs::write(dir.path().join("tls.pem"), identity.cert)?;
        fs::write(dir.path().join("tls.key"), identity.key)?;
        fs::write(&trusted, ca.pem())?;
        let (out, tls) = (
            dir.path().join("out"),
            ["--delivery-ca", trusted.to_str().context("not UTF-8")?],
        );
        generate(
            mesh,
            &out,
            &[&FILTER[..], if mesh == ISTIO { &[] } else { &tls }].concat(),
        )?;
        Ok(Self {
            mesh,
            release: serde_saphyr::from_str(&files(&out)?["shop.checkout.release.yaml"])?,
            recording: Recording::of(mesh, &out)?,
            services: vec![STABLE, CANDIDATE, BETA, DOCS],
            dir,
        })
    }

    fn bootstrap(
        &self,
        listeners: &Listeners,
        delivery: u16,
        upstreams: &[Upstream],
    ) -> Result<String> {
        let port_of = |cluster: &str| {
            let service = service_of(cluster);
            let upstream = upstreams
                .iter()
                .find(|upstream| Some(upstream.version()) == service);
            upstream
                .map(|upstream| upstream.address().port())
                .or((service == Some("ombre")).then_some(delivery))
        };
        let mut resources =
            self.recording
                .resources(listeners.traffic.number(), self.dir.path(), port_of)?;
        if let Some(proxy) = files(&self.dir.path().join("out"))?.get("ombre-proxy.yaml") {
            let proxy: Value = serde_saphyr::from_str(proxy)?;
            let added: Value = serde_saphyr::from_str(
                proxy["spec"]["bootstrap"]["value"]
                    .as_str()
                    .context("no bootstrap")?,
            )?;
            let mut controller = added["static_resources"]["clusters"][1].clone();
            controller["load_assignment"]["endpoints"][0]["lb_endpoints"][0]["endpoint"]["address"] =
                address(delivery);
            resources["clusters"]
                .as_array_mut()
                .context("no clusters")?
                .push(controller);
        }
        let node = json!({ "id": "router~10.0.1.1~proxy.istio-system~istio-system.svc.cluster.local", "cluster": "proxy" });
        Ok(json!({ "node": node, "admin": { "address": address(listeners.admin.number()) }, "static_resources": resources }).to_string())
    }

    /// Returns when the proxy has the policy.
    pub(super) async fn start(self) -> Result<World> {
        let (dir, is_istio) = (self.dir.path(), self.mesh == ISTIO);
        let (listeners, delivery) = (Listeners::free()?, Port::free()?);
        let mut upstreams = Vec::new();
        for name in &self.services {
            upstreams.push(Upstream::start(name, ([127, 0, 0, 1], 0).into()).await?);
        }
        let mut arguments = vec![format!("--delivery-listen={}", delivery.address())];
        if !is_istio {
            arguments.push(format!(
                "--delivery-tls-cert={}",
                dir.join("tls.pem").display()
            ));
            arguments.push(format!(
                "--delivery-tls-key={}",
                dir.join("tls.key").display()
            ));
        }
        fs::write(
            dir.join("policy.yaml"),
            policy_of(self.mesh, &self.release)?,
        )?;
        let mut controller = Controller::start(Settings {
            program: None,
            policy: dir.join("policy.yaml"),
            dir: dir.to_owned(),
            envoy_admin: String::new(),
            arguments,
            environment: Vec::new(),
            group: Group::Shared,
        })?;
        controller.healthy().await?;

        let settings = ombre_tests::envoy::Settings {
            config: Config::Bootstrap(self.bootstrap(&listeners, delivery.number(), &upstreams)?),
            concurrency: 2,
            launcher: Launcher::Program(binaries::envoy()?),
            environment: vec![("OMBRE_ENVOY_TOKEN".to_owned(), controller.token())],
        };
        let mut envoy = Envoy::start(settings, listeners, dir)?;
        envoy.ready().await?;
        let mut world = World {
            controller,
            envoy,
            upstreams,
            _delivery: delivery,
            _dir: self.dir,
        };
        world
            .follows()
            .await
            .with_context(|| world.envoy.process().log())?;
        Ok(world)
    }
}

/// The Service of a recorded cluster. Envoy Gateway names its clusters by the position of their rule.
fn service_of(cluster: &str) -> Option<&str> {
    match cluster.strip_prefix("httproute/") {
        Some("shop/checkout/rule/0" | "shop/checkout/rule/1") => Some(STABLE),
        Some("shop/checkout/rule/2") => Some(BETA),
        Some("docs/docs/rule/0") => Some(DOCS),
        Some(_) => Some(CANDIDATE),
        None => cluster.rsplit('|').next()?.split('.').next(),
    }
}

impl World {
    /// Waits until both workers run the newest decisions.
    pub(super) async fn follows(&self) -> Result<()> {
        eventually(LONG, "the proxy follows", async || {
            let listed = self.controller.json("/v1/envoys").await?;
            let envoy = &listed["envoys"][0];
            ensure!(
                envoy["runs"] == "what was decided last" && envoy["workers"] == 2,
                "{listed:#}"
            );
            Ok(())
        })
        .await
    }

    /// Ends the controller, and starts a proxy that has never had a policy.
    pub(super) async fn lose_controller(&mut self) -> Result<()> {
        self.controller.kill()?;
        self.envoy.restart()?;
        self.envoy.ready().await
    }

    pub(super) fn upstream(&self, name: &str) -> Result<&Upstream> {
        self.upstreams
            .iter()
            .find(|it| it.version() == name)
            .context("no such Service")
    }

    pub(super) async fn ask(&self, request: &Ask) -> Result<Answer> {
        ask(self.envoy.address(), request).await
    }

    /// Each of many users sends each of these requests, again and again.
    pub(super) fn load(&self, requests: &[Ask]) -> Result<Load> {
        let shot = |user: u32, ask: &Ask| {
            Shot::new(
                "user",
                ask.clone().header("x-user-id", user.to_string()),
                None,
            )
        };
        let shots = (0..200).flat_map(|user| requests.iter().map(move |ask| shot(user, ask)));
        Load::start(self.envoy.address(), 4, PACE, shots.collect())
    }

    /// Waits until the status of the release is as wanted.
    pub(super) async fn release(
        &self,
        what: &str,
        is_wanted: impl Fn(&Value) -> bool,
    ) -> Result<Value> {
        eventually(LONG, what, async || {
            let release = self
                .controller
                .json(&format!("/v1/services/{SERVICE}"))
                .await?;
            ensure!(is_wanted(&release), "{release:#}");
            Ok(release)
        })
        .await
    }
}
