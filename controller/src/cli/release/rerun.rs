//! The command line that repeats a job. It is printed to a CI log, so it leaves out what may be a secret.

use std::env;
use std::ffi::OsString;
use std::path::Path;

use ombre_engine::release_log::USUAL_REASON;
use reqwest::Url;

use super::args::ReleaseArgs;

/// Stands for what is left out.
const OMITTED: &str = "...";
const SECRET_WORDS: [&str; 5] = ["TOKEN", "SECRET", "KEY", "PASS", "AUTH"];
const SHORTEST_SECRET: usize = 6;

impl ReleaseArgs {
    /// The command that releases its build again, with these changes declared too.
    pub(super) fn retry_line(&self, changes: &[String]) -> Option<String> {
        self.line_of("--retry", changes, &Vec::from_iter(env::args_os()))
    }

    /// The job that finishes its running release as a hotfix.
    pub(super) fn urgent_line(&self) -> Option<String> {
        let line = self.line_of("--urgent", &[], &Vec::from_iter(env::args_os()));
        line.filter(|_| !self.step.deploy.is_empty() && !self.step.urgent)
    }

    /// `typed` is the command line. Its options do not show whether they came from there or from the environment.
    fn line_of(&self, switch: &str, changes: &[String], typed: &[OsString]) -> Option<String> {
        let step = &self.step;
        let build = step.build.as_ref()?;
        let mut words = Vec::from(
            ["ombre", "release", &self.service, "--build", build, switch].map(str::to_owned),
        );
        for change in step.expect.iter().chain(changes) {
            words.extend(["--expect".to_owned(), change.clone()]);
        }
        let switches = [
            ("--urgent", step.urgent),
            ("--force", step.force),
            ("--verify-build", step.verify_build),
            ("--wait", step.deploy.is_empty()),
        ];
        let set = switches.into_iter().filter(|(_, is_set)| *is_set);
        words.extend(set.map(|(flag, _)| flag.to_owned()));
        for (flag, value) in self.options(typed) {
            words.extend(value.into_iter().flat_map(|value| [flag.to_owned(), value]));
        }
        if !step.deploy.is_empty() {
            words.push("--".to_owned());
            words.extend(deploy_command(&step.deploy));
        }
        shlex::try_join(words.iter().map(String::as_str)).ok()
    }

    fn options(&self, typed: &[OsString]) -> Vec<(&'static str, Option<String>)> {
        let (step, at) = (&self.step, &self.at);
        let is_typed = |flag: &str| {
            let mut words = typed.iter().filter_map(|it| it.to_str());
            words.any(|word| word.split('=').next() == Some(flag))
        };
        let path = |path: &Option<_>| Some(Path::to_str(Option::as_deref(path)?)?.to_owned());
        let script = |text| without_secrets(text, env::vars_os());
        let controllers = [&at.controller].into_iter().chain(&at.fallbacks.0);
        let controllers = Vec::from_iter(controllers.map(without_password)).join(",");
        vec![
            ("--ready", step.ready.as_deref().map(without_query)),
            (
                "--ready-timeout",
                step.ready_timeout.map(|it| it.to_string()),
            ),
            ("--smoke", step.smoke.as_deref().map(script)),
            (
                "--smoke-timeout",
                step.smoke_timeout.map(|it| it.to_string()),
            ),
            ("--drain", step.drain.map(|it| it.to_string())),
            ("--stop", step.stop.as_deref().map(script)),
            ("--timeout", self.timeout.map(|it| it.to_string())),
            (
                "--reason",
                Some(self.reason.clone()).filter(|it| it != USUAL_REASON),
            ),
            (
                "--controller",
                is_typed("--controller").then_some(controllers),
            ),
            (
                "--ca-file",
                path(&at.trust.ca_file).filter(|_| is_typed("--ca-file")),
            ),
            ("--state-dir", path(&at.state_dir)),
            ("--token-file", path(&at.credentials.token_file)),
            ("--admin-socket", path(&at.credentials.admin_socket)),
        ]
    }
}

/// The program and the files after it, as in `sh deploy`. Other arguments may be secrets.
fn deploy_command(words: &[OsString]) -> Vec<String> {
    let files = words
        .iter()
        .skip(1)
        .take_while(|it| Path::new(it).is_file());
    let shown = words.iter().take(files.count() + 1);
    let mut shown = Vec::from_iter(shown.map(|it| it.to_string_lossy().into_owned()));
    if shown.len() < words.len() {
        shown.push(OMITTED.to_owned());
    }
    shown
}

/// A CI passes secrets in variables, which its shell may have expanded in a script.
fn without_secrets(script: &str, variables: impl Iterator<Item = (OsString, OsString)>) -> String {
    let secrets = variables.filter_map(|(name, value)| {
        let name = name.to_str()?.to_ascii_uppercase();
        let is_secret = SECRET_WORDS.iter().any(|word| name.contains(word));
        value
            .into_string()
            .ok()
            .filter(|it| is_secret && it.len() >= SHORTEST_SECRET)
    });
    secrets.fold(script.to_owned(), |script, secret| {
        script.replace(&secret, OMITTED)
    })
}

fn without_query(url: &str) -> String {
    url.split_once('?')
        .map_or_else(|| url.to_owned(), |(rest, _)| format!("{rest}?{OMITTED}"))
}

fn without_password(url: &Url) -> String {
    let mut url = url.clone();
    // It fails only for a URL that can have no password.
    let _ = url.set_password(url.password().and(Some(OMITTED)));
    url.as_str().trim_end_matches('/').to_owned()
}

#[cfg(test)]
mod tests {
    use clap::Parser;

    use super::*;

    #[derive(Parser)]
    struct Line {
        #[command(flatten)]
        args: ReleaseArgs,
    }

    fn retry_line(line: &str) -> String {
        let typed = Vec::from_iter(shlex::split(line).unwrap().into_iter().map(OsString::from));
        let Line { args } = Line::parse_from(&typed);
        let changes = ["GET /a 404".to_owned()];
        args.line_of("--retry", &changes, &typed).unwrap()
    }

    #[test]
    fn line_repeats_the_job() {
        let options = "--urgent --verify-build --ready https://shop.test/up --ready-timeout 1m --smoke './smoke now' \
            --drain 2m --stop 'stop $OMBRE_SLOT' --timeout 3h --controller https://a.test:8600 --token-file token \
            -- sh Cargo.toml";
        assert_eq!(
            retry_line(&format!("release shop --build b1 {options}")),
            format!("ombre release shop --build b1 --retry --expect 'GET /a 404' {options}")
        );
    }

    #[test]
    fn line_has_no_secret() {
        let line = retry_line(
            "release shop --build b1 --ready /up?key=s3cret --controller=https://ci:s3cret@a.test -- ./deploy s3cret",
        );
        let rest = "--ready '/up?...' --controller https://ci:...@a.test -- ./deploy ...";
        assert!(line.ends_with(rest), "{line}");

        let variables = [("api_key", "s3cret"), ("HOST", "a.test"), ("AUTH", "a")];
        let variables = variables.map(|(name, value)| (name.into(), value.into()));
        let script = without_secrets("curl -u a:s3cret a.test", variables.into_iter());
        assert_eq!(script, "curl -u a:... a.test");
    }
}
