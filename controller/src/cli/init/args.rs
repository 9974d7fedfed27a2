//! The arguments of `ombre init`.

use std::path::PathBuf;

use clap::builder::ArgPredicate;
use ombre_envoy::flags::Flags;
use ombre_mesh::args::MeshArgs;
use reqwest::Url;

use crate::cli::controller_client::TrustArgs;
use crate::cli::values::address;

/// `ombre init`.
#[derive(Clone, Debug, clap::Args)]
#[command(mut_group("Flags", |flags| flags.conflicts_with("mesh")))]
pub(crate) struct InitArgs {
    /// The Envoy configuration file to read, in YAML or JSON. It is not modified, unless it is an earlier
    /// run's `ombre-envoy.yaml`: that is brought up to date with the policy. Defaults to the file of the last run.
    #[arg(long, value_name = "FILE", conflicts_with_all = ["envoy_admin", "mesh"])]
    pub envoy_config: Option<PathBuf>,
    /// Read the configuration from the running Envoy at this admin address instead. Envoy is not modified. Defaults to
    /// `http://127.0.0.1:9901` if there is no file to read.
    #[arg(long, value_name = "URL", value_parser = address, conflicts_with = "mesh")]
    pub envoy_admin: Option<Url>,
    /// The output directory for `policy.yaml`, `ombre-envoy.yaml` and `ombre.wasm`. Only the files of an earlier
    /// run are overwritten. With `--envoy-config`, defaults to that file's directory. With `--for`, pass a manifest
    /// file or a directory of them instead, or `-` for standard input.
    #[arg(
        default_value = ".",
        default_value_ifs([
            ("mesh", ArgPredicate::IsPresent, None),
            ("envoy_config", ArgPredicate::IsPresent, None),
        ])
    )]
    pub directory: Option<PathBuf>,
    /// The socket through which Envoy reaches the controller. Defaults to `ombre-run/delivery.sock` in the output
    /// directory.
    #[arg(long, value_name = "PATH", conflicts_with = "mesh")]
    pub local_socket: Option<PathBuf>,
    /// The clusters of one service, the stable one first, such as `shop,shop_canary`. May be repeated.
    #[arg(long, value_name = "CLUSTERS", conflicts_with_all = ["remove", "policy", "mesh"])]
    pub versions: Vec<String>,
    /// Write `plain-envoy.yaml`: the configuration without ombre, leading to the current stable versions. With `--for`, write
    /// the routes without ombre, and list the objects to delete.
    #[arg(long)]
    pub remove: bool,
    /// An existing policy file. May be repeated. Defaults to `policy.yaml` in the output directory.
    #[arg(long, value_name = "FILE", conflicts_with = "mesh")]
    pub policy: Vec<PathBuf>,
    /// Print how the output differs from the original.
    #[arg(long, conflicts_with = "mesh")]
    pub diff: bool,
    /// Replace output that was edited by hand, and keep it with the extension `.bak`. Also lets an adopted route go.
    #[arg(long, conflicts_with = "mesh")]
    pub force: bool,
    /// Give a canary at most this percentage of the users, and then deploy to home while it serves. Applies to the canaries
    /// that `--canary` names, or else to all.
    #[arg(long, value_name = "PERCENT", value_parser = clap::value_parser!(u8).range(1..100), conflicts_with_all = ["mesh", "remove"])]
    pub cap: Option<u8>,
    /// Write no file, and print the manifests with their routes adopted and their Releases added. Helm runs this.
    #[arg(long, requires = "mesh", conflicts_with = "remove")]
    pub post_render: bool,
    /// Trusted certificate authorities.
    #[command(flatten)]
    pub trust: TrustArgs,
    /// The options for Istio and Envoy Gateway.
    #[command(flatten)]
    pub meshes: MeshArgs,
    /// The options that later runs remember.
    #[command(flatten)]
    pub flags: Flags,
}
