//! A proxy of a mesh, its Services and the controller.

use std::fs;
use std::future::IntoFuture;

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
use serde_json::Value;
use tempfile::TempDir;
use tokio::net::TcpListener;

use super::generated::{Generated, ISTIO, policy_of};
use super::shapes::{self, Ports};

pub(super) const SERVICE: &str = "shop.checkout";
pub(super) const STABLE: &str = "checkout";
pub(super) const CANDIDATE: &str = "checkout-candidate";
pub(super) const BETA: &str = "beta";

/// What a test may change before the start.
pub(super) struct Setup {
    pub(super) generated: Generated,
    /// The Services that have endpoints.
    pub(super) services: Vec<&'static str>,
    dir: TempDir,
}

pub(super) struct World {
    pub(super) generated: Generated,
    pub(super) controller: Controller,
    envoy: Envoy,
    upstreams: Vec<Upstream>,
    _ports: [Port; 2],
    _dir: TempDir,
}

impl Setup {
    /// Envoy Gateway reaches the controller over TLS, and Istio through a sidecar.
    pub(super) fn new(mesh: &'static str) -> Result<Self> {
        let (dir, ca) = (tempfile::tempdir()?, TestCa::new()?);
        let (identity, trusted) = (ca.sign(&["ombre.ombre.svc"])?, dir.path().join("ca.pem"));
        fs::write(dir.path().join("tls.pem"), identity.cert)?;
        fs::write(dir.path().join("tls.key"), identity.key)?;
        fs::write(&trusted, ca.pem())?;
        let tls = ["--delivery-ca", trusted.to_str().context("not UTF-8")?];
        Ok(Self {
            generated: Generated::new(mesh, dir.path(), if mesh == ISTIO { &[] } else { &tls })?,
            services: vec![STABLE, CANDIDATE, BETA],
            dir,
        })
    }

    /// Returns when the proxy has the policy.
    pub(super) async fn start(self) -> Result<World> {
        let (dir, is_istio) = (self.dir.path(), self.generated.mesh == ISTIO);
        let (listeners, delivery, helper) = (Listeners::free()?, Port::free()?, Port::free()?);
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
            let code = fs::read(binaries::wasm()?)?;
            let server = axum::Router::new().fallback(async move || code);
            tokio::spawn(
                axum::serve(TcpListener::bind(helper.address()).await?, server).into_future(),
            );
        }
        fs::write(
            dir.join("policy.yaml"),
            policy_of(self.generated.mesh, &self.generated.release)?,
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

        let ports = Ports {
            traffic: listeners.traffic.number(),
            admin: listeners.admin.number(),
            controller: delivery.number(),
            helper: helper.number(),
            services: upstreams
                .iter()
                .map(|it| (it.version().to_owned(), it.address().port()))
                .collect(),
        };
        let settings = ombre_tests::envoy::Settings {
            config: Config::Bootstrap(match is_istio {
                true => shapes::istio(&self.generated, &ports, dir)?,
                false => shapes::envoy_gateway(&self.generated, &ports)?,
            }),
            concurrency: 2,
            launcher: Launcher::Program(binaries::envoy()?),
            environment: vec![("OMBRE_ENVOY_TOKEN".to_owned(), controller.token())],
        };
        let mut envoy = Envoy::start(settings, listeners, dir)?;
        envoy.ready().await?;
        let mut world = World {
            generated: self.generated,
            controller,
            envoy,
            upstreams,
            _ports: [delivery, helper],
            _dir: self.dir,
        };
        world
            .follows()
            .await
            .with_context(|| world.envoy.process().log())?;
        Ok(world)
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
