//! The demo with several controllers and two Envoys: `make run HA=3`. Whichever is killed, the traffic goes on.

use std::net::SocketAddr;
use std::path::Path;

use anyhow::Result;
use tokio::time::{Duration, Instant};

use crate::controller::{Controller, Settings};
use crate::envoy::Envoy;
use crate::load::{Load, Shot};
use crate::postgres::Postgres;
use crate::several;

/// A supervisor starts a controller again after this time.
const AGAIN: Duration = Duration::from_secs(5);

/// What this demo has beside the first controller and the first Envoy.
pub(super) struct Several {
    database: Postgres,
    others: Vec<Controller>,
    envoy: Option<Envoy>,
    /// The number of the controller that leads, once it is known.
    leader: Option<usize>,
    /// Since when each controller has been away.
    away: Vec<Option<Instant>>,
}

impl Several {
    /// Starts the database.
    pub(super) fn prepare() -> Result<Self> {
        Ok(Self {
            database: several::database()?,
            others: Vec::new(),
            envoy: None,
            leader: None,
            away: Vec::new(),
        })
    }

    /// The arguments of each controller.
    pub(super) fn arguments(&self) -> Vec<String> {
        vec!["--store".to_owned(), self.database.url()]
    }

    /// The addresses of the other controllers.
    pub(super) fn addresses(&self) -> impl Iterator<Item = SocketAddr> {
        self.others.iter().map(Controller::address)
    }

    /// Starts the other controllers, each with a folder of its own.
    pub(super) fn add(&mut self, number: usize, first: &Settings) -> Result<()> {
        for number in 2..=number {
            let dir = first.dir.join(format!("controller-{number}"));
            std::fs::create_dir_all(&dir)?;
            std::fs::remove_dir_all(&dir)?;
            std::fs::create_dir_all(&dir)?;
            let settings = Settings {
                dir,
                ..first.clone()
            };
            self.others.push(Controller::start(settings)?);
        }
        self.away = vec![None; number];
        Ok(())
    }

    /// Lets Envoy know all controllers, and starts a second one like it.
    pub(super) async fn join(
        &mut self,
        envoy: &mut Envoy,
        first: &Controller,
        dir: &Path,
    ) -> Result<()> {
        for controller in &mut self.others {
            controller.healthy().await?;
        }
        several::add_to_envoy(envoy, first, self.others.iter()).await?;
        self.envoy = Some(envoy.another("envoy-2", &[], &dir.join("envoy-2")).await?);
        Ok(())
    }

    /// Sends traffic to the second Envoy.
    pub(super) fn traffic(&self, pace: Duration, shots: Vec<Shot>) -> Result<Option<Load>> {
        let load = |envoy: &Envoy| Load::start(envoy.address(), 1, pace, shots);
        self.envoy.as_ref().map(load).transpose()
    }

    /// Starts controllers again that were killed, and says which one leads.
    pub(super) async fn look(&mut self, first: &mut Controller) -> Result<()> {
        let mut leader = None;
        let all = std::iter::once(first).chain(&mut self.others);
        for (number, (controller, away)) in all.zip(&mut self.away).enumerate() {
            if controller.process().ended()?.is_some() {
                let since = *away.get_or_insert_with(Instant::now);
                if since.elapsed() >= AGAIN {
                    controller.restart()?;
                    *away = None;
                }
            } else if several::leads(controller).await {
                leader = Some((number, controller.process().id()));
            }
        }
        let Some((number, pid)) = leader.filter(|(number, _)| self.leader != Some(*number)) else {
            return Ok(());
        };
        self.leader = Some(number);
        println!(
            "controller {} is the leader. To test failover: kill -9 {pid}",
            number + 1
        );
        Ok(())
    }

    /// Ends what it started.
    pub(super) async fn stop(mut self, patience: Duration) -> Result<()> {
        if let Some(envoy) = &mut self.envoy {
            envoy.process().terminate(patience).await?;
        }
        for controller in &mut self.others {
            controller.process().terminate(patience).await?;
        }
        Ok(())
    }
}
