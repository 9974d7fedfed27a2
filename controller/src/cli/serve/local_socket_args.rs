//! The options of the Unix sockets for Envoys on this machine.

use std::path::{Path, PathBuf};

use anyhow::Context;
use ombre_listen::{BoundListener, ListenerKind, SocketFolder, check_path};

/// The name of the xDS socket, which lies beside the one for delivery.
const XDS_SOCKET: &str = "xds.sock";
/// Groups by name.
const GROUPS: &str = "/etc/group";
const UNSERVED: &str = "--local-socket cannot be served";

/// The Unix sockets for Envoys on this machine.
#[derive(Clone, Debug, clap::Args)]
pub(crate) struct LocalSocketArgs {
    /// The Unix socket that delivers the policy, shares and overrides to local Envoys. It needs no token and serves
    /// nothing else. xDS is served on `xds.sock` in the same directory, which is created if missing and must hold only
    /// these sockets and `last-known`, the file from which an Envoy starts while the controller is down.
    #[arg(
        long,
        value_name = "PATH",
        default_value = "ombre-run/delivery.sock",
        env = "OMBRE_LOCAL_SOCKET"
    )]
    pub local_socket: PathBuf,
    /// A group, by name or ID, that may use the local sockets in addition to the user running ombre. Envoy's user must
    /// be a member.
    #[arg(long, value_name = "GROUP", env = "OMBRE_LOCAL_SOCKET_GROUP")]
    pub local_socket_group: Option<String>,
}

impl LocalSocketArgs {
    /// Checks the path, before anything is served.
    pub(crate) fn check(&self) -> anyhow::Result<()> {
        check_path(&self.local_socket).context(UNSERVED)?;
        check_path(&self.xds_socket()).context(UNSERVED)
    }

    /// The path of the socket for xDS.
    pub(crate) fn xds_socket(&self) -> PathBuf {
        self.folder().join(XDS_SOCKET)
    }

    /// Locks the folder of the sockets.
    pub(crate) fn lock(&self) -> anyhow::Result<SocketFolder> {
        let group = self
            .local_socket_group
            .as_deref()
            .map(group_id)
            .transpose()?;
        SocketFolder::for_group(self.folder(), group).context(UNSERVED)
    }

    /// Binds the socket for delivery in the locked folder, and the one for xDS if it is wanted.
    pub(crate) fn bind(
        &self,
        folder: &SocketFolder,
        with_xds: bool,
    ) -> anyhow::Result<(BoundListener, Option<BoundListener>)> {
        let name = self
            .local_socket
            .file_name()
            .context("--local-socket has no file name")?;
        let bind = |kind, name| BoundListener::local(kind, folder, name).context(UNSERVED);
        let delivery = bind(ListenerKind::Delivery, name.as_ref())?;
        let xds = with_xds.then(|| bind(ListenerKind::Xds, XDS_SOCKET.as_ref()));
        Ok((delivery, xds.transpose()?))
    }

    fn folder(&self) -> &Path {
        let parent = self.local_socket.parent();
        let parent = parent.filter(|it| !it.as_os_str().is_empty());
        parent.unwrap_or(Path::new("."))
    }
}

/// The number of a group.
fn group_id(group: &str) -> anyhow::Result<u32> {
    if let Ok(number) = group.parse() {
        return Ok(number);
    }
    let groups = std::fs::read_to_string(GROUPS).context(GROUPS)?;
    find_group(&groups, group).with_context(|| {
        format!("--local-socket-group: `{group}` is not in {GROUPS}; pass the numeric group ID")
    })
}

/// Finds a group in lines like `envoy:x:101:`.
fn find_group(groups: &str, name: &str) -> Option<u32> {
    groups.lines().find_map(|line| {
        let mut fields = line.split(':');
        let is_named = fields.next() == Some(name);
        fields.nth(1)?.parse().ok().filter(|_| is_named)
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn group_is_found_by_its_name() {
        let groups = "root:x:0:\nenvoys:x:102:a,b\nenvoy:x:101:\nbroken\n";
        for (name, expected) in [
            ("envoy", Some(101)),
            ("envoys", Some(102)),
            ("x", None),
            ("broken", None),
            ("", None),
        ] {
            assert_eq!(find_group(groups, name), expected, "{name}");
        }
        assert_eq!(group_id("7").unwrap(), 7);
    }
}
