//! Finds what proves to a controller who asks.

use std::ffi::OsString;
use std::path::{Path, PathBuf};

use anyhow::Context;
use ombre_access::admin_token;
use ombre_runtime::files::read_token;
use ombre_runtime::http_clients::Clients;
use ombre_runtime::http_clients::address::is_loopback;
use reqwest::Url;
use reqwest::header::HeaderValue;

use super::github::GitHubActions;

/// The state directory of `ombre serve` without options.
const STATE_DIR: &str = "ombre-state";
/// Passes a token on to another `ombre` process with the same arguments, which could not read a pipe again.
pub(crate) const INHERITED_TOKEN: &str = "OMBRE_INHERITED_TOKEN";

/// What proves who asks.
#[derive(Clone, Debug, Default, clap::Args)]
pub(crate) struct CredentialArgs {
    /// A file containing your API token. Defaults to the token in `OMBRE_TOKEN`, then the file named by
    /// `OMBRE_TOKEN_FILE`, then the admin token in a local controller's state directory, then the OIDC token of a
    /// GitHub Actions job. The file is read again for each request.
    #[arg(long, value_name = "FILE")]
    pub token_file: Option<PathBuf>,
    /// Connect through `admin.sock` in the controller's state directory. It needs no token and works even if the access
    /// file is invalid. Only the directory's owner and root can use it.
    #[arg(long, value_name = "PATH", conflicts_with = "token_file")]
    pub admin_socket: Option<PathBuf>,
}

/// How a token is renewed. A release can take longer than a pipeline's token lasts.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Renewal {
    Never,
    /// Somebody else renews this file.
    File(PathBuf),
    GitHub(GitHubActions),
}

/// What was found.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Credential {
    /// A token.
    Token {
        /// The secret.
        secret: String,
        /// Where it was found, for people.
        source: String,
        /// Where the next one comes from.
        renewal: Renewal,
    },
    /// The admin socket at this path.
    AdminSocket(PathBuf),
    /// Nothing, and what to do about it.
    Missing(String),
    /// The admin token, which a controller that is still starting has yet to write to this file, and the same advice.
    Unwritten(PathBuf, String),
}

impl Credential {
    /// Finds it for this controller. `state_dir` is that of the command line, and `env` reads an environment variable.
    pub(crate) fn find(
        args: &CredentialArgs,
        controller: &Url,
        state_dir: Option<&Path>,
        env: impl Fn(&str) -> Option<OsString>,
    ) -> anyhow::Result<Self> {
        let env = |name| env(name).filter(|value| !value.is_empty());
        if let Some(path) = &args.admin_socket {
            return Ok(Self::AdminSocket(path.clone()));
        }
        if let Some(secret) = env(INHERITED_TOKEN).and_then(|it| it.into_string().ok()) {
            return Ok(Self::Token {
                secret,
                source: "the parent process".to_owned(),
                renewal: Renewal::Never,
            });
        }
        if let Some(path) = &args.token_file {
            return Self::of_file(path);
        }
        let github = GitHubActions::find(|name| env(name)?.into_string().ok());
        if let Some(token) = env("OMBRE_TOKEN") {
            let secret = token.into_string().ok();
            let secret = secret.context("`OMBRE_TOKEN` is not a token")?;
            let renewal = github
                .and_then(|github| github.renewing(&secret))
                .map_or(Renewal::Never, Renewal::GitHub);
            return Ok(Self::Token {
                secret,
                source: "`OMBRE_TOKEN`".to_owned(),
                renewal,
            });
        }
        if let Some(path) = env("OMBRE_TOKEN_FILE") {
            return Self::of_file(Path::new(&path));
        }
        let of_job = github.map(|github| Self::Token {
            secret: String::new(),
            source: "GitHub Actions".to_owned(),
            renewal: Renewal::GitHub(github),
        });
        // The admin token is for this machine alone: another one could be anybody's.
        if !is_loopback(controller) {
            let missing = "pass --token-file, or set `OMBRE_TOKEN_FILE` or `OMBRE_TOKEN`";
            return Ok(of_job.unwrap_or_else(|| Self::Missing(missing.to_owned())));
        }
        let dir = state_dir.map(Path::to_owned);
        let dir = dir.or_else(|| env("OMBRE_STATE_DIR").map(PathBuf::from));
        let path = dir
            .unwrap_or_else(|| STATE_DIR.into())
            .join(admin_token::FILE);
        Ok(Self::of_file(&path).or_else(|error| of_job.ok_or(error)).unwrap_or_else(|error| {
            Self::Unwritten(path, format!(
                "{error:#}; pass --state-dir with the controller's state directory, or --token-file with your token"
            ))
        }))
    }

    fn of_file(path: &Path) -> anyhow::Result<Self> {
        let secret = read_token(path)?;
        Ok(Self::Token {
            secret,
            source: format!("`{}`", path.display()),
            // A pipe can be read only once.
            renewal: if path.is_file() {
                Renewal::File(path.to_owned())
            } else {
                Renewal::Never
            },
        })
    }

    /// The `Authorization` header of the next request. If a token cannot be renewed, the last one may still be valid.
    pub(crate) async fn authorization(
        &mut self,
        clients: &Clients,
    ) -> anyhow::Result<Option<HeaderValue>> {
        let Self::Token {
            secret,
            source,
            renewal,
        } = self
        else {
            return Ok(None);
        };
        let renewed = match renewal {
            Renewal::Never => None,
            Renewal::File(path) => read_token(path).ok(),
            Renewal::GitHub(github) => github.renew(secret, clients).await?,
        };
        if let Some(renewed) = renewed {
            *secret = renewed;
        }
        let mut value = HeaderValue::from_bytes(format!("Bearer {secret}").as_bytes())
            .with_context(|| format!("{source} has no token"))?;
        value.set_sensitive(true);
        Ok(Some(value))
    }

    /// Reads an admin token that was missing, and returns whether it is there now.
    pub(crate) fn appears(&mut self) -> bool {
        let Self::Unwritten(path, _) = self else {
            return false;
        };
        Self::of_file(path).map(|token| *self = token).is_ok()
    }

    /// What to do when the controller does not accept it.
    pub(crate) fn hint(&self) -> String {
        match self {
            Self::Token { source, .. } => format!("the token was read from {source}"),
            Self::AdminSocket(path) => format!("connected through `{}`", path.display()),
            Self::Missing(hint) | Self::Unwritten(_, hint) => hint.clone(),
        }
    }
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::*;

    #[test]
    fn first_credential_that_is_given_counts() {
        let dir = tempfile::tempdir().unwrap();
        let file = |name: &str, text: &str| {
            let path = dir.path().join(name);
            fs::write(&path, text).unwrap();
            path
        };
        file(admin_token::FILE, "of-state\n");
        let (own, other) = (
            file("own", "\u{feff}# mine\r\n of-file\r\n"),
            file("other", "of-variable"),
        );
        let token_file = CredentialArgs {
            token_file: Some(own),
            ..CredentialArgs::default()
        };
        let socket = CredentialArgs {
            admin_socket: Some("admin.sock".into()),
            ..CredentialArgs::default()
        };
        let nothing = CredentialArgs::default();
        let (local, remote) = ("http://[::1]:8600", "https://ombre.example.com");
        let state = ("OMBRE_STATE_DIR", dir.path().as_os_str());
        let named = ("OMBRE_TOKEN_FILE", other.as_os_str());
        let token = ("OMBRE_TOKEN", "itself".as_ref());
        for (name, args, url, variables, expected) in [
            (
                "socket",
                &socket,
                local,
                &[token, named, state][..],
                "socket",
            ),
            (
                "option",
                &token_file,
                remote,
                &[token, named, state],
                "of-file",
            ),
            (
                "token in a variable",
                &nothing,
                remote,
                &[token, named, state],
                "itself",
            ),
            (
                "file in a variable",
                &nothing,
                remote,
                &[named, state],
                "of-variable",
            ),
            ("state directory", &nothing, local, &[state], "of-state"),
            (
                "localhost",
                &nothing,
                "http://localhost:1",
                &[state],
                "of-state",
            ),
            ("other machine", &nothing, remote, &[state], "missing"),
            (
                "name that begins like one",
                &nothing,
                "http://localhost.evil.org",
                &[state],
                "missing",
            ),
            ("no file", &nothing, local, &[], "missing"),
        ] {
            let env = |name: &str| {
                let mut variables = variables.iter();
                let found = variables.find(|(known, _)| *known == name);
                found.map(|(_, value)| OsString::from(value))
            };
            let found = Credential::find(args, &url.parse().unwrap(), None, env).unwrap();
            let found = match &found {
                Credential::Token { secret, .. } => secret,
                Credential::AdminSocket(_) => "socket",
                Credential::Missing(_) | Credential::Unwritten(..) => "missing",
            };
            assert_eq!(found, expected, "{name}");
        }
        let given = Credential::find(&nothing, &local.parse().unwrap(), Some(dir.path()), |_| {
            None
        });
        assert!(matches!(given.unwrap(), Credential::Token { .. }));
    }

    #[test]
    fn given_file_must_have_a_token() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("empty");
        fs::write(&path, "\n").unwrap();
        for path in [path, dir.path().join("none")] {
            let args = CredentialArgs {
                token_file: Some(path),
                ..CredentialArgs::default()
            };
            let url = "http://localhost".parse().unwrap();
            assert!(Credential::find(&args, &url, None, |_| None).is_err());
        }
    }
}
