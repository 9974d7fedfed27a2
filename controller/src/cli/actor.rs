//! The person for whom a command is given.

use std::env;
use std::fs;

/// The options that the history needs.
#[derive(Clone, Debug, clap::Args)]
pub(crate) struct ActorArgs {
    /// The reason to record in the history.
    #[arg(long, value_name = "WHY")]
    pub reason: String,
    /// The operator on whose behalf the command runs. The history records this name next to the token's principal.
    /// Defaults to the current user.
    #[arg(long, value_name = "NAME")]
    pub actor: Option<String>,
}

impl ActorArgs {
    /// The operator. Many containers set no `USER`: there it is the account and the host.
    pub(super) fn actor(&self) -> String {
        let given = self.actor.clone();
        let variables = ["USER", "LOGNAME"].into_iter();
        let mut names = given
            .into_iter()
            .chain(variables.filter_map(|name| env::var(name).ok()));
        names
            .find(|name| !name.trim().is_empty())
            .unwrap_or_else(|| {
                let uid = rustix::process::getuid().as_raw();
                let users = fs::read_to_string("/etc/passwd").unwrap_or_default();
                let user = user_name(&users, uid);
                let host = fs::read_to_string("/proc/sys/kernel/hostname").unwrap_or_default();
                match host.trim() {
                    "" => user,
                    host => format!("{user}@{host}"),
                }
            })
    }
}

fn user_name(passwd: &str, uid: u32) -> String {
    let uid = uid.to_string();
    let line = passwd
        .lines()
        .find(|line| line.split(':').nth(2) == Some(&uid));
    let name = line.and_then(|line| line.split(':').next());
    name.map_or_else(|| format!("uid-{uid}"), str::to_owned)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn account_is_named_where_it_has_a_name() {
        let names = [0, 7].map(|uid| user_name("ci:x:5:0::/:\nroot:x:0:0::/:\n", uid));
        assert_eq!(names, ["root", "uid-7"]);
    }
}
