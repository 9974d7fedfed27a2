//! Finds an Envoy on this machine, and runs it.

use std::env;
use std::os::unix::process::ExitStatusExt;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::thread::sleep;
use std::time::{Duration, Instant};

use anyhow::{Context, bail, ensure};
use ombre_envoy::requirements::OLDEST_MINOR;
use rustix::process::{Pid, Signal, kill_process};
use which::which;

/// The oldest Envoy that runs the filter.
const OLDEST: (u32, u32) = (1, OLDEST_MINOR);
/// The newest tested one: the last of `envoy/versions.txt`.
const NEWEST: &str = "1.40";
/// How long Envoy has to end in order.
const PATIENCE: Duration = Duration::from_secs(5);

/// An Envoy that this process has started.
pub struct EnvoyProcess(Child);

/// The Envoy of `ENVOY_PATH`. Without it that of func-e or the PATH, whichever is new enough.
pub fn find(remark: impl Fn(&str)) -> anyhow::Result<PathBuf> {
    if let Some(path) = env::var_os("ENVOY_PATH").filter(|it| !it.is_empty()) {
        return checked(path.into()).context("ENVOY_PATH cannot be used");
    }
    let of_func_e = which("func-e").ok().map(|func_e| {
        remark("locating Envoy with func-e, which downloads it if needed");
        let asked = Command::new(func_e)
            .arg("which")
            .stderr(Stdio::inherit())
            .output()?;
        ensure!(asked.status.success(), "`func-e which` has failed");
        checked(String::from_utf8(asked.stdout)?.trim().into())
    });
    let mut reasons = String::new();
    for found in of_func_e
        .into_iter()
        .chain(which("envoy").ok().map(checked))
    {
        match found {
            Ok(path) => return Ok(path),
            Err(error) => reasons += &format!("{error:#}; "),
        }
    }
    let (major, minor) = OLDEST;
    bail!(
        "{reasons}no Envoy {major}.{minor} or later was found: install func-e (https://func-e.io) and run `func-e use {NEWEST}`, or set ENVOY_PATH"
    )
}

fn checked(path: PathBuf) -> anyhow::Result<PathBuf> {
    let name = path.display();
    let asked = Command::new(&path).arg("--version").output();
    let asked = asked.with_context(|| format!("`{name}` does not start"))?;
    let found = version(&String::from_utf8_lossy(&asked.stdout));
    let (major, minor) =
        found.with_context(|| format!("`{name} --version` prints no version of Envoy"))?;
    ensure!(
        (major, minor) >= OLDEST,
        "`{name}` is Envoy {major}.{minor}, and ombre needs {}.{} or later",
        OLDEST.0,
        OLDEST.1
    );
    Ok(path)
}

/// Reads `envoy  version: COMMIT/1.40.0/Clean/RELEASE/BoringSSL`.
fn version(text: &str) -> Option<(u32, u32)> {
    let (_, build) = text.split_once("version:")?;
    let mut numbers = build.split('/').nth(1)?.split('.');
    Some((numbers.next()?.parse().ok()?, numbers.next()?.parse().ok()?))
}

impl EnvoyProcess {
    pub fn start(program: &Path, configuration: &str) -> anyhow::Result<Self> {
        let mut command = Command::new(program);
        command.args(["--disable-hot-restart", "--log-level", "warn"]);
        let child = command
            .args(["--config-yaml", configuration])
            .stdin(Stdio::null())
            .spawn();
        let child = child.with_context(|| format!("`{}` does not start", program.display()))?;
        Ok(Self(child))
    }

    pub fn is_running(&mut self) -> bool {
        matches!(self.0.try_wait(), Ok(None))
    }

    /// Ends it. That it has failed before is an error.
    pub fn stop(mut self) -> anyhow::Result<()> {
        if let Some(status) = self.0.try_wait()? {
            // Ctrl-C reaches both processes, and Envoy may not handle signals yet.
            let is_orderly = status.success() || status.signal() == Some(Signal::INT.as_raw());
            ensure!(is_orderly, "Envoy exited with {status}: see its log above");
            return Ok(());
        }
        kill_process(Pid::from_child(&self.0), Signal::TERM)?;
        let asked = Instant::now();
        while self.is_running() && asked.elapsed() < PATIENCE {
            sleep(Duration::from_millis(20));
        }
        self.0.kill()?;
        Ok(self.0.wait().map(drop)?)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn version_is_read_from_the_build() {
        for (text, expected) in [
            (
                "\nenvoy  version: 6d9bb7d/1.40.0/Clean/RELEASE/BoringSSL\n",
                Some((1, 40)),
            ),
            (
                "/opt/1.2/envoy  version: 6d9bb7d/1.9.1-dev/Modified/DEBUG/BoringSSL",
                Some((1, 9)),
            ),
            ("true (GNU coreutils) 9.1", None),
        ] {
            assert_eq!(version(text), expected, "{text}");
        }
    }
}
