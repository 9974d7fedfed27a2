//! What `ombre doctor` finds in the files of `ombre init` on this machine.

use std::collections::BTreeSet;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

use ombre_envoy::configuration::Configuration;
use ombre_envoy::installation::Installation;
use ombre_envoy::model::Model;
use serde_json::Value;

use super::checksums::Checksums;
use super::directory::Directory;
use super::read_bytes;

/// The files that running Envoys name. The working directory counts too, because a container has other paths.
#[derive(Default)]
pub struct Inspection {
    files: Vec<PathBuf>,
    socket: Option<PathBuf>,
    /// The filters that have to read statuses from the responses of a gRPC bridge.
    bridged: Vec<PathBuf>,
}

impl Inspection {
    /// Takes the answer of an Envoy's `/config_dump`.
    pub fn add(&mut self, dump: &Value) {
        let configuration = Configuration::of_dump(dump);
        let model = Model::of(&configuration);
        if model.has_filter() {
            let code = model.filter_path();
            self.bridged
                .extend(model.later_bridge().and(code).map(PathBuf::from));
            let socket = PathBuf::from(Installation::default().keeping(&model).socket);
            self.files
                .extend(code.map(Path::new).or(socket.parent()).map(Path::to_owned));
            self.socket = Some(socket);
        }
    }

    /// A sentence for each original whose copy is outdated.
    pub fn outdated(&self) -> impl Iterator<Item = String> {
        self.directories()
            .flat_map(|it| Checksums::read(&it).outdated(&it))
    }

    /// A sentence for each filter before a gRPC bridge whose code is not `current`.
    pub fn old_filters(&self, current: &[u8]) -> impl Iterator<Item = String> {
        let is_other = move |path: &&PathBuf| {
            read_bytes(path)
                .or_else(|_| read_bytes("ombre.wasm".as_ref()))
                .is_ok_and(|it| it != current)
        };
        self.bridged.iter().filter(is_other).map(|path| format!(
  "`{}` is from another release, and before a gRPC bridge it may count failed calls as successes: run `ombre init` again, and restart Envoy", path.display()))
    }

    /// A sentence for each directory with a hand edit.
    pub fn edited(&self) -> impl Iterator<Item = String> {
        let paths = self
            .directories()
            .filter_map(|it| Checksums::read(&it).edited(&it));
        paths.map(|path| {
            format!(
                "`{}` was edited by hand, so `ombre init` cannot regenerate it",
                path.display()
            )
        })
    }

    /// What to check when no Envoy is connected.
    pub fn connection_advice(&self) -> String {
        let mut sockets = self
            .socket
            .iter()
            .cloned()
            .chain(self.directories().map(|it| it.socket()));
        let group = sockets.find_map(|path| {
            Some(format!(
                "group {} of `{}`",
                path.metadata().ok()?.gid(),
                path.display()
            ))
        });
        let access = format!(
            "Envoy's user must be in the {}: name Envoy's primary group in `ombre serve --local-socket-group` (101 in Envoy's image, which drops `group_add`)",
            group
                .as_deref()
                .unwrap_or("group of the controller's socket")
        );
        match &self.socket {
            Some(socket) if socket.as_os_str().is_empty() => {
                "check the address and credentials of the controller's cluster, and Envoy's log"
                    .to_owned()
            }
            Some(socket) => format!(
                "check that Envoy finds its socket at `{}`. {access}",
                socket.display()
            ),
            None => format!("start one with the configuration from `ombre init`. {access}"),
        }
    }

    fn directories(&self) -> impl Iterator<Item = Directory> {
        let paths = self
            .files
            .iter()
            .filter_map(|file| file.parent())
            .chain([Path::new(".")]);
        let paths = BTreeSet::from_iter(paths.filter_map(|path| path.canonicalize().ok()));
        paths
            .into_iter()
            .filter_map(|path| Directory::open(&path).ok())
    }
}
