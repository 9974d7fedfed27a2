//! Finds the programs under test: by environment variable, else where the build puts them. If one is missing,
//! the test fails and the message tells how to build it.

use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use anyhow::{Context, Result, bail};

/// The root of the workspace this harness was built in.
pub fn workspace() -> PathBuf {
    let crate_dir = Path::new(env!("CARGO_MANIFEST_DIR"));
    crate_dir.parent().unwrap_or(crate_dir).to_path_buf()
}

/// The program `ombre`: `OMBRE_BIN`, else beside the running program, else `target/debug/ombre`.
///
/// # Errors
/// When there is none. The message names the command that builds it.
pub fn ombre() -> Result<PathBuf> {
    if let Some(path) = from_environment("OMBRE_BIN")? {
        return Ok(path);
    }
    let own = std::env::current_exe().context("the path of this program is unknown")?;
    // A test lies in `target/debug/build/NAME/HASH/out`, a program in `target/debug`.
    let beside = own.ancestors().skip(1).take(5).map(|dir| dir.join("ombre"));
    let built = workspace().join("target/debug/ombre");
    beside
        .chain([built])
        .find(|path| path.is_file())
        .context("the program `ombre` is not built: run `.ci/build-debug`, or set OMBRE_BIN")
}

/// The program of the last release: what `tests/find-previous` prints, which checks `OMBRE_RELEASE_BIN`.
///
/// # Errors
/// When the checkout has no history to build it from.
pub fn previous_release() -> Result<PathBuf> {
    found_by("tests/find-previous", "OMBRE_RELEASE_BIN")
}

/// The filter: `OMBRE_WASM`, else `target/ombre.wasm`.
///
/// # Errors
/// When there is none. The message names the command that builds it.
pub fn wasm() -> Result<PathBuf> {
    if let Some(path) = from_environment("OMBRE_WASM")? {
        return Ok(path);
    }
    let built = workspace().join("target/ombre.wasm");
    if !built.is_file() {
        bail!(
            "the filter `{}` is not built: run `make test`, or set OMBRE_WASM",
            built.display()
        );
    }
    Ok(built)
}

/// Envoy: `ENVOY_PATH`, else what `envoy/find-envoy` prints.
///
/// # Errors
/// When there is none. The message names the command that builds it.
pub fn envoy() -> Result<PathBuf> {
    if let Some(path) = from_environment("ENVOY_PATH")? {
        return Ok(path);
    }
    found_by("envoy/find-envoy", "ENVOY_PATH")
}

/// Prometheus: `PROMETHEUS_PATH`, else what `tests/find-prometheus` prints.
///
/// # Errors
/// When there is none. The message names the command that builds it.
pub fn prometheus() -> Result<PathBuf> {
    if let Some(path) = from_environment("PROMETHEUS_PATH")? {
        return Ok(path);
    }
    found_by("tests/find-prometheus", "PROMETHEUS_PATH")
}

/// libfaketime: `FAKETIME_PATH`, else what `tests/find-faketime` prints.
///
/// # Errors
/// When there is none.
pub fn faketime() -> Result<PathBuf> {
    if let Some(path) = from_environment("FAKETIME_PATH")? {
        return Ok(path);
    }
    found_by("tests/find-faketime", "FAKETIME_PATH")
}

/// nginx: `NGINX_PATH`, else what `tests/find-nginx` prints.
///
/// # Errors
/// When there is none.
pub fn nginx() -> Result<PathBuf> {
    if let Some(path) = from_environment("NGINX_PATH")? {
        return Ok(path);
    }
    found_by("tests/find-nginx", "NGINX_PATH")
}

/// varnishd: `VARNISH_PATH`, else what `tests/find-varnish` prints.
pub(crate) fn varnish() -> Result<PathBuf> {
    if let Some(path) = from_environment("VARNISH_PATH")? {
        return Ok(path);
    }
    found_by("tests/find-varnish", "VARNISH_PATH")
}

/// Apache's httpd: `APACHE_PATH`, else what `tests/find-apache` prints.
///
/// # Errors
/// When there is none.
pub fn apache() -> Result<PathBuf> {
    if let Some(path) = from_environment("APACHE_PATH")? {
        return Ok(path);
    }
    found_by("tests/find-apache", "APACHE_PATH")
}

/// The server of PostgreSQL: `POSTGRES_PATH`, else what `tests/find-postgres` prints.
///
/// # Errors
/// When there is none.
pub fn postgres() -> Result<PathBuf> {
    if let Some(path) = from_environment("POSTGRES_PATH")? {
        return Ok(path);
    }
    found_by("tests/find-postgres", "POSTGRES_PATH")
}

/// The main archive of Tomcat: `TOMCAT_PATH`, else what `tests/find-tomcat` prints.
///
/// # Errors
/// When there is none.
pub fn tomcat() -> Result<PathBuf> {
    if let Some(path) = from_environment("TOMCAT_PATH")? {
        return Ok(path);
    }
    found_by("tests/find-tomcat", "TOMCAT_PATH")
}

/// The folder with Kubernetes' programs, etcd and Helm: what `tests/find-kubernetes` prints, which checks
/// `KUBERNETES_PATH`.
///
/// # Errors
/// When there is none.
pub fn kubernetes() -> Result<PathBuf> {
    found_by("tests/find-kubernetes", "KUBERNETES_PATH")
}

/// The script that starts the applications of `tests/apps`: `APPLICATIONS_PATH`, else what `tests/find-applications` prints.
///
/// # Errors
/// When they cannot be installed.
pub fn applications() -> Result<PathBuf> {
    if let Some(path) = from_environment("APPLICATIONS_PATH")? {
        return Ok(path);
    }
    found_by("tests/find-applications", "APPLICATIONS_PATH")
}

fn found_by(script: &str, variable: &str) -> Result<PathBuf> {
    let finder = workspace().join(script);
    let output = Command::new(&finder)
        .stderr(Stdio::inherit())
        .output()
        .with_context(|| {
            format!(
                "`{}` cannot be run: run `make test`, or set {variable}",
                finder.display()
            )
        })?;
    let path = PathBuf::from(String::from_utf8_lossy(&output.stdout).trim());
    if !output.status.success() || !path.exists() {
        bail!(
            "`{}` found nothing: run `make test`, or set {variable}",
            finder.display()
        );
    }
    Ok(path)
}

fn from_environment(name: &str) -> Result<Option<PathBuf>> {
    let Some(value) = std::env::var_os(name).filter(|value| !value.is_empty()) else {
        return Ok(None);
    };
    let path = std::path::absolute(PathBuf::from(value))
        .with_context(|| format!("{name} does not name a path"))?;
    if !path.is_file() {
        bail!(
            "{name} names `{}`, which is not a file: run `make test`, or unset it",
            path.display()
        );
    }
    Ok(Some(path))
}
