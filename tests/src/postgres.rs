//! A real PostgreSQL in a folder of its own, reached over a socket there.

use std::fs::{self, Permissions};
use std::os::unix::fs::{MetadataExt, PermissionsExt, chown};
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::thread::sleep;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail, ensure};
use rustix::process::geteuid;
use tempfile::TempDir;

use crate::binaries;
use crate::ports::Port;
use crate::process::{Group, Process};
use crate::test_ca::{Identity, TestCa};

/// PostgreSQL refuses to run as root. This is `nobody`.
const NOBODY: u32 = 65534;
/// How long a start may take on a busy machine.
const PATIENCE: Duration = Duration::from_secs(60);

/// A running server. Dropping it ends it and deletes its data.
#[derive(Debug)]
pub struct Postgres {
    process: Process,
    settings: Vec<String>,
    /// Where it listens, if it does so beside its socket.
    port: Option<Port>,
    dir: TempDir,
}

impl Postgres {
    /// Starts a server with an empty database, which everybody on this machine can use.
    ///
    /// # Errors
    /// When it is not installed or does not start.
    pub fn start() -> Result<Self> {
        Self::listening(&[])
    }

    /// The same at these addresses too, with the usual port. Only a test with a network of its own may name some.
    ///
    /// # Errors
    /// As [`Postgres::start`].
    pub fn listening(hosts: &[&str]) -> Result<Self> {
        let dir = folder()?;
        copy(&empty_cluster()?, dir.path())?;
        Self::run(
            dir,
            vec![format!("listen_addresses={}", hosts.join(","))],
            None,
        )
    }

    /// Starts one at this address, where the role `shop` has this password. Only a test with a network of its own may call
    /// this.
    ///
    /// # Errors
    /// As [`Postgres::start`].
    pub fn for_shop(host: &str, password: &str) -> Result<Self> {
        let mut server = Self::listening(&[host])?;
        let rules = server.dir.path().join("data/pg_hba.conf");
        let known = fs::read_to_string(&rules)?;
        fs::write(rules, known + "host all shop samenet password\n")?;
        server.execute(&format!("CREATE ROLE shop LOGIN PASSWORD '{password}'"))?;
        server.restart()?;
        Ok(server)
    }

    /// Starts one that listens on the loopback, with a certificate of this authority, for clients with this password.
    ///
    /// # Errors
    /// As [`Postgres::start`].
    pub fn over_tls(ca: &TestCa, password: &str) -> Result<Self> {
        let (dir, port) = (folder()?, Port::free()?);
        ca.issue(dir.path(), "server", "database")?;
        fs::write(dir.path().join("password"), password)?;
        for file in ["server.pem", "server.key", "password"] {
            let file = dir.path().join(file);
            fs::set_permissions(&file, Permissions::from_mode(0o600))?;
            give_away(&file)?;
        }
        init(
            dir.path(),
            &["--auth", "scram-sha-256", "--pwfile", "password"],
        )?;
        let path = |name: &str| dir.path().join(name).display().to_string();
        let settings = vec![
            "listen_addresses=127.0.0.1".to_owned(),
            format!("port={}", port.address().port()),
            "ssl=on".to_owned(),
            format!("ssl_cert_file={}", path("server.pem")),
            format!("ssl_key_file={}", path("server.key")),
        ];
        Self::run(dir, settings, Some(port))
    }

    /// Starts a streaming replica of this server.
    ///
    /// # Errors
    /// As [`Postgres::start`].
    pub fn replica(&self) -> Result<Self> {
        let dir = folder()?;
        let mut copy = program("pg_basebackup", dir.path())?;
        copy.args([
            "--write-recovery-conf",
            "--checkpoint=fast",
            "--no-sync",
            "--dbname",
            &self.url(),
        ]);
        let output = copy.output()?;
        ensure!(
            output.status.success(),
            "`pg_basebackup` failed: {}",
            String::from_utf8_lossy(&output.stderr)
        );
        Self::run(dir, self.settings.clone(), None)
    }

    /// Restarts a server of [`Postgres::over_tls`] with another certificate.
    ///
    /// # Errors
    /// When it does not start.
    pub fn present(&mut self, identity: &Identity) -> Result<()> {
        identity.write(self.dir.path(), "server")?;
        self.restart()
    }

    /// Lets a server of [`Postgres::over_tls`] listen at this address instead, for its whole network, from the next start on.
    /// Only a test with a network of its own may call this.
    ///
    /// # Errors
    /// When its files cannot be written.
    pub fn allow_network(&mut self, host: &str) -> Result<()> {
        let rules = self.dir.path().join("data/pg_hba.conf");
        let known = fs::read_to_string(&rules)?;
        fs::write(rules, known + "hostssl all all samenet scram-sha-256\n")?;
        self.configure(&format!("listen_addresses={host}"));
        Ok(())
    }

    /// The port of a server of [`Postgres::over_tls`].
    pub fn port(&self) -> Option<u16> {
        self.port.as_ref().map(Port::number)
    }

    /// Adds a setting, which holds from the next start on.
    pub fn configure(&mut self, setting: &str) {
        self.settings.push(setting.to_owned());
    }

    /// Runs statements.
    ///
    /// # Errors
    /// When one fails.
    pub fn execute(&self, sql: &str) -> Result<()> {
        self.psql(sql).map(drop)
    }

    fn run(dir: TempDir, settings: Vec<String>, port: Option<Port>) -> Result<Self> {
        let process = spawn(dir.path(), &settings)?;
        Ok(Self {
            process,
            settings,
            port,
            dir,
        })
    }

    /// The address of its database.
    pub fn url(&self) -> String {
        match &self.port {
            Some(port) => format!("postgres://ombre@{}/postgres", port.address()),
            None => {
                let host = self.dir.path().display().to_string().replace('/', "%2F");
                format!("postgres://ombre@{host}/postgres")
            }
        }
    }

    /// The number of its transactions until now.
    ///
    /// # Errors
    /// When it does not answer.
    pub fn transactions(&self) -> Result<f64> {
        self.number(
            "SELECT xact_commit + xact_rollback FROM pg_stat_database WHERE datname = 'postgres'",
        )
    }

    /// What a query answers.
    ///
    /// # Errors
    /// When that is no number.
    pub fn number(&self, sql: &str) -> Result<f64> {
        let text = self.psql(sql)?;
        text.trim()
            .parse()
            .with_context(|| format!("`{text}` is not a number"))
    }

    fn psql(&self, sql: &str) -> Result<String> {
        let psql = binaries::postgres()?.with_file_name("psql");
        let output = Command::new(psql)
            .args(["-At", "-c", sql, &self.url()])
            .output()
            .context("`psql` cannot be run")?;
        let errors = String::from_utf8_lossy(&output.stderr);
        ensure!(output.status.success(), "`psql` failed: {errors}");
        Ok(String::from_utf8_lossy(&output.stdout).into_owned())
    }

    /// Keeps a copy of its data as they are now.
    ///
    /// # Errors
    /// When they cannot be copied.
    pub fn save(&mut self) -> Result<()> {
        self.process.quit()?;
        self.copy("data", "saved")?;
        self.restart()
    }

    /// Goes back in time, to the copy.
    ///
    /// # Errors
    /// When there is none.
    pub fn go_back(&mut self) -> Result<()> {
        self.process.quit()?;
        self.copy("saved", "data")?;
        self.restart()
    }

    fn copy(&self, from: &str, to: &str) -> Result<()> {
        let [from, to] = [from, to].map(|name| self.dir.path().join(name));
        // There is none the first time.
        let _ = fs::remove_dir_all(&to);
        let copied = Command::new("cp").arg("-a").args([from, to]).status()?;
        ensure!(copied.success(), "the data cannot be copied");
        Ok(())
    }

    /// Ends it as a crash does.
    ///
    /// # Errors
    /// When the system refuses.
    pub fn crash(&mut self) -> Result<()> {
        self.process.quit()
    }

    /// Starts it again with its data.
    ///
    /// # Errors
    /// When it does not start.
    pub fn restart(&mut self) -> Result<()> {
        self.process.quit()?;
        self.process = spawn(self.dir.path(), &self.settings)?;
        Ok(())
    }
}

impl Drop for Postgres {
    fn drop(&mut self) {
        // After SIGKILL its other processes would go on for a moment.
        let _ = self.process.quit();
    }
}

/// A folder that belongs to the user of the server.
fn folder() -> Result<TempDir> {
    let dir = tempfile::tempdir()?;
    give_away(dir.path())?;
    fs::set_permissions(dir.path(), Permissions::from_mode(0o700))?;
    Ok(dir)
}

fn give_away(path: &Path) -> Result<()> {
    if geteuid().is_root() {
        chown(path, Some(NOBODY), Some(NOBODY))?;
    }
    Ok(())
}

/// A folder with the data of an empty cluster, created once for each user and build of PostgreSQL. `initdb` takes longer
/// than most tests.
fn empty_cluster() -> Result<PathBuf> {
    let built = fs::metadata(binaries::postgres()?)?.mtime();
    let clusters = binaries::workspace().join("target/postgres");
    let cluster = clusters.join(format!("{}-{built}", geteuid().as_raw()));
    if !cluster.exists() {
        // `nobody` may have no access to the workspace.
        let created = folder()?;
        init(created.path(), &["--auth", "trust"])?;
        fs::create_dir_all(&clusters)?;
        let draft = tempfile::tempdir_in(&clusters)?;
        copy(created.path(), draft.path())?;
        // It fails if another test was first.
        let renamed = fs::rename(draft.path(), &cluster);
        ensure!(cluster.exists(), "{}: {renamed:?}", cluster.display());
    }
    Ok(cluster)
}

/// Copies the data from one folder to another, with its owner and modes.
fn copy(from: &Path, to: &Path) -> Result<()> {
    let mut command = Command::new("cp");
    let output = command.arg("-a").arg(from.join("data")).arg(to).output()?;
    let errors = String::from_utf8_lossy(&output.stderr);
    ensure!(output.status.success(), "`cp` failed: {errors}");
    Ok(())
}

/// Creates the data.
fn init(dir: &Path, options: &[&str]) -> Result<()> {
    let mut command = program("initdb", dir)?;
    command.args(["--username", "ombre", "--no-sync"]);
    command.args(["--encoding", "UTF8", "--locale", "C"]);
    let output = command.args(options).output();
    let output = output.context("`initdb` cannot be run")?;
    let errors = String::from_utf8_lossy(&output.stderr);
    ensure!(output.status.success(), "`initdb` failed: {errors}");
    Ok(())
}

fn spawn(dir: &Path, settings: &[String]) -> Result<Process> {
    let log = dir.join("log");
    let known = fs::read_to_string(&log).unwrap_or_default().len();
    let mut command = program("postgres", dir)?;
    command.arg("-k").arg(dir);
    let small = [
        "fsync=off",
        "jit=off",
        "shared_buffers=16MB",
        "max_connections=100",
        // A controller that gives a connection up in a partition cannot tell the server.
        "tcp_keepalives_idle=10",
    ];
    for setting in settings.iter().map(String::as_str).chain(small) {
        command.args(["-c", setting]);
    }
    let mut process = Process::start("postgres", command, &log, Group::Shared)?;
    let until = Instant::now() + PATIENCE;
    loop {
        process.check()?;
        let log = process.log();
        let new = log.get(known..).unwrap_or_default();
        // A replica accepts "read-only connections".
        if new.contains("ready to accept") {
            return Ok(process);
        }
        if Instant::now() > until {
            bail!("PostgreSQL does not start: {new}");
        }
        sleep(Duration::from_millis(10));
    }
}

/// A program of PostgreSQL for the data in this folder.
fn program(name: &str, dir: &Path) -> Result<Command> {
    let mut command = Command::new(binaries::postgres()?.with_file_name(name));
    command.arg("-D").arg(dir.join("data")).current_dir(dir);
    if geteuid().is_root() {
        command.uid(NOBODY).gid(NOBODY);
    }
    Ok(command)
}
