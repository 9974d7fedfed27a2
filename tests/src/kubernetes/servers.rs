//! The command lines of etcd, the API server and the controller manager.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::Result;

use crate::ports::Port;
use crate::process::{Group, Process};
use crate::test_ca::TestCa;

/// What the servers keep over a restart.
#[derive(Debug)]
pub(super) struct Servers {
    bin: PathBuf,
    dir: PathBuf,
    etcd: Port,
    peer: Port,
    pub(super) api: Port,
    pub(super) watch_cache: bool,
    /// Further arguments of the API server.
    pub(super) features: &'static str,
}

impl Servers {
    /// Takes ports, and writes the API server's keys and the administrator's token into `dir`.
    pub(super) fn prepare(
        bin: &Path,
        dir: &Path,
        ca: &TestCa,
        token: &str,
        watch_cache: bool,
    ) -> Result<Self> {
        ca.issue(dir, "server", "kubernetes")?;
        ca.issue(dir, "accounts", "accounts")?;
        let administrator = format!("{token},admin,1,system:masters\n");
        fs::write(dir.join("tokens.csv"), administrator)?;
        Ok(Self {
            bin: bin.to_owned(),
            dir: dir.to_owned(),
            etcd: Port::free()?,
            peer: Port::free()?,
            api: Port::free()?,
            features: "",
            watch_cache,
        })
    }

    pub(super) fn etcd_url(&self) -> String {
        format!("http://{}", self.etcd.address())
    }

    pub(super) fn start_etcd(&self) -> Result<Process> {
        let (client, peer) = (self.etcd_url(), self.peer.address());
        let arguments = format!(
            "--data-dir=etcd --unsafe-no-fsync --heartbeat-interval=20 --election-timeout=100
             --listen-client-urls={client} --advertise-client-urls={client}
             --listen-peer-urls=http://{peer} --initial-advertise-peer-urls=http://{peer}
             --initial-cluster=default=http://{peer}"
        );
        self.start("etcd", &arguments)
    }

    /// Services get addresses on the loopback, where an upstream of a test can listen.
    pub(super) fn start_api_server(&self) -> Result<Process> {
        let (etcd, port, cache) = (self.etcd_url(), self.api.number(), self.watch_cache);
        let arguments = format!(
            "--etcd-servers={etcd} --watch-cache={cache} --bind-address=127.0.0.1 --secure-port={port}
             --advertise-address=127.0.0.1 --endpoint-reconciler-type=none --service-cluster-ip-range=127.1.0.0/16
             --tls-cert-file=server.pem --tls-private-key-file=server.key --token-auth-file=tokens.csv
             --authorization-mode=RBAC --service-account-issuer=https://127.0.0.1:{port}
             --service-account-key-file=accounts.pem --service-account-signing-key-file=accounts.key"
        );
        self.start("kube-apiserver", &format!("{arguments} {}", self.features))
    }

    pub(super) fn start_controller_manager(&self, more: &str) -> Result<Process> {
        let arguments = "--kubeconfig=kubeconfig --secure-port=0 --leader-elect=false --kube-api-qps=500
            --horizontal-pod-autoscaler-sync-period=1s --horizontal-pod-autoscaler-cpu-initialization-period=0s
            --horizontal-pod-autoscaler-downscale-stabilization=2s
            --kube-api-burst=1000 --controllers=deployment,replicaset,garbagecollector,namespace,serviceaccount";
        self.start("kube-controller-manager", &format!("{arguments}{more}"))
    }

    pub(super) fn start_scheduler(&self) -> Result<Process> {
        self.start(
            "kube-scheduler",
            "--kubeconfig=kubeconfig --secure-port=0 --leader-elect=false",
        )
    }

    fn start(&self, name: &'static str, arguments: &str) -> Result<Process> {
        let mut command = Command::new(self.bin.join(name));
        command.args(arguments.split_whitespace());
        command.env_clear().current_dir(&self.dir);
        let log = self.dir.join(format!("{name}.log"));
        Process::start(name, command, &log, Group::Shared)
    }
}
