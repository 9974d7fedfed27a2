//! The source of an Envoy's configuration: a file and the filter's poller, or only xDS. For xDS also the
//! bootstrap and the clusters and listeners of a policy.

use std::fmt::Write as _;
use std::net::SocketAddr;
use std::path::Path;
use std::process::Command;
use std::time::Duration;

use anyhow::{Context, Result, ensure};

use crate::{binaries, module};

/// The source of an Envoy's configuration.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Feed {
    /// A configuration file. The filter's poller fetches policy and decisions.
    #[default]
    File,
    /// State of the world xDS.
    Sotw,
    /// Delta xDS.
    Delta,
}

impl Feed {
    /// The source in tests that choose none: a file, or xDS with `OMBRE_TEST_FEED=xds`.
    pub fn of_environment() -> Self {
        match std::env::var("OMBRE_TEST_FEED").as_deref() {
            Ok("xds") => Self::Sotw,
            _ => Self::File,
        }
    }
}

/// Makes three tests of each function `async fn(Feed) -> Result<()>`, one for each source.
/// All but the first are long tests.
#[macro_export]
macro_rules! with_every_feed {
    ($($name:ident),+ $(,)?) => {
        $crate::with_feed!(file, File, $($name),+);
        $crate::with_feed!(sotw::long, Sotw, $($name),+);
        $crate::with_feed!(delta::long, Delta, $($name),+);
    };
}

/// The same for the two variants of xDS.
#[macro_export]
macro_rules! with_every_xds {
    ($($name:ident),+ $(,)?) => {
        $crate::with_feed!(sotw, Sotw, $($name),+);
        $crate::with_feed!(delta::long, Delta, $($name),+);
    };
}

/// The same for one source.
#[macro_export]
macro_rules! with_feed {
    ($module:ident::long, $feed:ident, $($name:ident),+) => {
        mod $module {
            use super::{$($name),+};
            $crate::with_feed!(long, $feed, $($name),+);
        }
    };
    ($module:ident, $feed:ident, $($name:ident),+) => {
        mod $module {
            $(
                #[tokio::test]
                async fn $name() -> anyhow::Result<()> {
                    super::$name($crate::feed::Feed::$feed).await
                }
            )+
        }
    };
}

/// Arguments by which a controller serves xDS to this machine.
///
/// # Errors
/// When the filter is not built.
pub fn serving() -> Result<Vec<String>> {
    let wasm = binaries::wasm()?.display().to_string();
    Ok(vec!["--xds-wasm".to_owned(), wasm])
}

/// What `ombre bootstrap` prints for an Envoy of this name. Without a `--controller` in `more` it uses this socket.
///
/// # Errors
/// When it fails.
pub fn bootstrap(
    feed: Feed,
    node: &str,
    socket: &Path,
    admin: SocketAddr,
    more: &[impl AsRef<str>],
) -> Result<String> {
    let mut command = Command::new(binaries::ombre()?);
    command.args(["bootstrap", "--node", node]);
    let more: Vec<&str> = more.iter().map(AsRef::as_ref).collect();
    if !more.contains(&"--cluster") {
        command.args(["--cluster", "edge"]);
    }
    if !more.contains(&"--filter") {
        command.args(["--filter", module::default_filter().name()]);
    }
    if !more.contains(&"--controller") {
        command.arg("--controller").arg(socket);
    }
    command.args(["--admin", &admin.to_string()]).args(more);
    if feed == Feed::Delta {
        command.arg("--delta");
    }
    let printed = command.output()?;
    let errors = String::from_utf8_lossy(&printed.stderr);
    ensure!(printed.status.success(), "no bootstrap: {errors}");
    String::from_utf8(printed.stdout).context("the bootstrap is not UTF-8")
}

/// `clusters:` of a policy, each with one host.
pub fn clusters(clusters: &[(&str, SocketAddr)]) -> String {
    let mut text = String::from("clusters:\n");
    for (name, host) in clusters {
        let line = writeln!(text, "  - {{ name: {name}, endpoints: [\"{host}\"] }}");
        line.ok();
    }
    text
}

/// A line of `listeners:` in a policy.
pub fn listener(
    name: &str,
    address: SocketAddr,
    default_cluster: &str,
    timeout: Duration,
) -> String {
    let timeout = timeout.as_millis();
    format!(
        "  - {{ name: {name}, address: \"{address}\", default_cluster: {default_cluster}, timeout: {timeout}ms }}\n"
    )
}
