//! Shared caches in front of Envoy: nginx, Varnish and Apache's mod_cache, as Debian has them.

use std::fs;
use std::net::SocketAddr;
use std::path::Path;
use std::process::Command;

use anyhow::Result;

use crate::client::{Ask, ask};
use crate::poll::{SOON, eventually};
use crate::ports::Port;
use crate::process::{Group, Process};
use crate::{binaries, recipes};

const MODULES: [&str; 6] = [
    "mpm_event",
    "authz_core",
    "cache",
    "cache_disk",
    "proxy",
    "proxy_http",
];

/// A running cache. Dropping it kills it.
#[derive(Debug)]
pub struct Cache {
    process: Process,
    port: Port,
}

impl Cache {
    /// Starts nginx in front of a server, with its files in `dir`.
    ///
    /// # Errors
    /// When there is none, or it cannot be started.
    pub fn nginx(server: SocketAddr, dir: &Path) -> Result<Self> {
        Self::nginx_with(server, dir, "", "proxy_cache all;")
    }

    /// The same with these parameters of `listen`, and these directives in place of the cache.
    ///
    /// # Errors
    /// As there.
    pub fn nginx_with(
        server: SocketAddr,
        dir: &Path,
        listen: &str,
        directives: &str,
    ) -> Result<Self> {
        let port = Port::free()?;
        let dir = dir.join("nginx-cache");
        fs::create_dir_all(&dir)?;
        let folders = ["client_body", "fastcgi", "uwsgi", "scgi", "proxy"];
        let folders = folders.map(|name| format!("{name}_temp_path {name};"));
        let config = format!(
            "daemon off; master_process off; pid pid;\nevents {{}}\nhttp {{ access_log off; {}\n\
             proxy_cache_path store keys_zone=all:1m use_temp_path=off;\n\
             server {{ listen {} {listen}; {directives}\n\
             proxy_http_version 1.1; proxy_set_header connection '';\n\
             proxy_set_header host $host; location / {{ proxy_pass http://{server}; }} }} }}\n",
            folders.join(" "),
            port.address(),
        );
        fs::write(dir.join("nginx.conf"), config)?;
        let mut command = Command::new(binaries::nginx()?);
        command.arg("-p").arg(&dir);
        command.args(["-c", "nginx.conf", "-e", "stderr"]);
        Self::start("nginx", command, port, &dir)
    }

    /// The same with Apache.
    ///
    /// # Errors
    /// As there.
    pub fn apache(server: SocketAddr, dir: &Path) -> Result<Self> {
        let port = Port::free()?;
        let dir = dir.join("apache-cache");
        fs::create_dir_all(dir.join("store"))?;
        let modules = MODULES
            .map(|name| format!("LoadModule {name}_module /usr/lib/apache2/modules/mod_{name}.so"));
        let place = dir.display();
        let config = format!(
            "{}\nServerRoot {place}\nServerName localhost\nDefaultRuntimeDir {place}\nPidFile pid\n\
             ErrorLog /dev/stderr\nListen {}\nCacheRoot {place}/store\nCacheEnable disk /\n\
             CacheIgnoreNoLastMod On\nProxyPreserveHost On\nProxyPass / http://{server}/\n",
            modules.join("\n"),
            port.address(),
        );
        fs::write(dir.join("httpd.conf"), config)?;
        let mut command = Command::new(binaries::apache()?);
        command.arg("-DFOREGROUND").arg("-f");
        command.arg(dir.join("httpd.conf"));
        Self::start("apache", command, port, &dir)
    }

    /// The same with Varnish, and the manual's recipe for it.
    ///
    /// # Errors
    /// As there.
    pub fn varnish(server: SocketAddr, dir: &Path) -> Result<Self> {
        let port = Port::free()?;
        let dir = dir.join("varnish-cache");
        fs::create_dir_all(&dir)?;
        let recipe = recipes::block("Varnish", "vcl")?;
        let config = format!("vcl 4.1;\nbackend envoy {{ .host = \"{server}\"; }}\n{recipe}");
        fs::write(dir.join("default.vcl"), config)?;
        let mut command = Command::new(binaries::varnish()?);
        command.args(["-j", "none", "-F", "-T", "none", "-s", "malloc,16m"]);
        command.arg("-a").arg(port.address().to_string());
        command.arg("-n").arg(dir.join("state"));
        command.arg("-f").arg(dir.join("default.vcl"));
        Self::start("varnish", command, port, &dir)
    }

    fn start(name: &'static str, command: Command, port: Port, dir: &Path) -> Result<Self> {
        let process = Process::start(name, command, &dir.join("log"), Group::Own)?;
        Ok(Self { process, port })
    }

    /// Where it listens.
    pub fn address(&self) -> SocketAddr {
        self.port.address()
    }

    /// Waits until it answers.
    ///
    /// # Errors
    /// When it ends or is not ready in time.
    pub async fn ready(&mut self) -> Result<()> {
        let address = self.address();
        let answered = eventually(SOON, "the cache answers", async || {
            ask(address, &Ask::get("/ready")).await.map(drop)
        })
        .await;
        self.process.check()?;
        answered
    }
}
