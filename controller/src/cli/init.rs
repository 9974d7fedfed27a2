//! `ombre init`: adds ombre to an Envoy's configuration or to a mesh's route, with a policy that moves no request.

mod mesh;
mod report;

use std::fs;
use std::path::{Path, PathBuf, absolute};

use anyhow::{Context, bail, ensure};
use clap::builder::ArgPredicate;
use ombre_envoy::adoption::{Adoption, Existing};
use ombre_envoy::installation::{Form, Installation};
use ombre_envoy::model::Model;
use ombre_language::load::load;
pub use ombre_mesh::args::{Mesh, MeshArgs};
use reqwest::Url;

use super::controller_client::{TrustArgs, runtime};
use super::output::OutputFormat;
use super::values::address;
use crate::envoy_files::copies::Copies;
use crate::envoy_files::secret;
use crate::envoy_files::source::{Source, Task};
use crate::files::Reader;

const SOCKET: &str = "ombre-run/delivery.sock";

/// `ombre init`.
#[derive(Clone, Debug, clap::Args)]
pub struct InitArgs {
    /// The Envoy configuration file to read, in YAML or JSON. It is not modified, unless it is an earlier
    /// run's `ombre-envoy.yaml`: that is brought up to date with the policy.
    #[arg(long, value_name = "FILE", conflicts_with_all = ["envoy_admin", "mesh"])]
    pub envoy_config: Option<PathBuf>,
    /// Read the configuration from the running Envoy at this admin address instead. Envoy is not modified.
    #[arg(
        long = "envoy-admin",
        value_name = "URL",
        default_value = "http://127.0.0.1:9901",
        value_parser = address,
        conflicts_with = "mesh"
    )]
    pub envoy_admin: Url,
    /// The output directory for `policy.yaml`, `ombre-envoy.yaml` and `ombre.wasm`. Only the files of an earlier
    /// run are overwritten. With `--envoy-config`, defaults to that file's directory. With `--for`, pass a manifest
    /// file or a directory of them instead, or `-` for standard input.
    #[arg(
        default_value = ".",
        default_value_if("mesh", ArgPredicate::IsPresent, None),
        default_value_if("envoy_config", ArgPredicate::IsPresent, None)
    )]
    pub directory: Option<PathBuf>,
    /// The socket through which Envoy reaches the controller. Defaults to `ombre-run/delivery.sock` in the output
    /// directory.
    #[arg(long, value_name = "PATH", conflicts_with = "mesh")]
    pub local_socket: Option<PathBuf>,
    /// Give each route a twin for every version, instead of a cluster specifier.
    #[arg(long, conflicts_with_all = ["convert", "remove", "mesh"])]
    pub twins: bool,
    /// The clusters of one service, the stable one first, such as `shop,shop_canary`. May be repeated.
    #[arg(long, value_name = "CLUSTERS", conflicts_with_all = ["convert", "remove", "policy", "mesh"])]
    pub versions: Vec<String>,
    /// Replace twin routes or `cluster_header` with cluster specifiers, and add `bind` to the policy where that moves no
    /// request. With `--for`, twins are always converted.
    #[arg(long, conflicts_with = "remove")]
    pub convert: bool,
    /// Write `plain-envoy.yaml`: the configuration without ombre, leading to the current stable versions. With `--for`, write
    /// the routes without ombre, and list the objects to delete.
    #[arg(long)]
    pub remove: bool,
    /// An existing policy file. May be repeated. Defaults to `policy.yaml` in the output directory, if Envoy has ombre
    /// already.
    #[arg(long, value_name = "FILE", conflicts_with = "mesh")]
    pub policy: Vec<PathBuf>,
    /// Trusted certificate authorities.
    #[command(flatten)]
    pub trust: TrustArgs,
    /// The options for Istio and Envoy Gateway.
    #[command(flatten)]
    pub meshes: MeshArgs,
}

/// Writes the files, and prints what differs from the original.
pub fn run(args: &InitArgs, output: OutputFormat) -> anyhow::Result<()> {
    if let Some(mesh) = args.meshes.mesh {
        return mesh::run(
            mesh,
            args.directory.as_deref(),
            &args.meshes,
            args.remove,
            output,
        );
    }
    let beside = args.envoy_config.as_deref().and_then(Path::parent);
    let directory = args
        .directory
        .as_deref()
        .or(beside)
        .unwrap_or(Path::new("."));
    let task = match args {
        InitArgs { remove: true, .. } => Task::Remove,
        InitArgs { convert: true, .. } => Task::Convert,
        _ => Task::Adopt,
    };
    let (source, previous) = match &args.envoy_config {
        Some(path) => Source::choose(path, &directory.join("ombre-envoy.yaml"), task)?,
        None => (
            runtime()?.block_on(Source::of_envoy(&args.trust.clients()?, &args.envoy_admin))?,
            None,
        ),
    };
    let configuration = &source.configuration;
    let models = Vec::from_iter(
        previous
            .iter()
            .chain([&source])
            .map(|source| Model::of(&source.configuration)),
    );
    let installation = installation(args, directory, &models)?;

    let own = Some(directory.join("policy.yaml"))
        .filter(|path| path.exists() && models.iter().any(Model::has_ombre));
    let policies = if args.policy.is_empty() {
        Vec::from_iter(own)
    } else {
        args.policy.clone()
    };
    let reader = Reader::default();
    let files = reader.policies(&policies)?;
    let loaded = (!files.is_empty())
        .then(|| load(&files, &reader))
        .transpose()?;
    let path = installation.last_known();
    let last_known = fs::read(source.locate(&path)).ok();
    let existing = loaded
        .as_ref()
        .map(|loaded| Existing::new(&loaded.policy, &files, &path, last_known.as_deref()));
    if args.remove
        && let Some(service) = existing.as_ref().and_then(Existing::unknown_slot)
    {
        bail!(
            "`{path}` does not say which slot of `{service}` is stable: start the controller, or copy that file from its machine, or make the stable slot the `default` and remove the `rollout`"
        );
    }
    let adoption = match &existing {
        _ if args.remove => Adoption::remove(configuration, existing.as_ref())?,
        _ if args.convert => {
            let existing = existing
                .as_ref()
                .context("--convert needs this Envoy's policy: pass it with --policy")?;
            Adoption::convert(configuration, &installation, existing)?
        }
        Some(existing) => {
            ensure!(
                args.versions.is_empty(),
                "--versions only applies to a new policy: add the clusters to `versions` in the existing one instead"
            );
            Adoption::update(configuration, &installation, existing)
        }
        None => {
            let clusters =
                |list: &String| list.split(',').map(|name| name.trim().to_owned()).collect();
            Adoption::first(
                configuration,
                &installation,
                &Vec::from_iter(args.versions.iter().map(clusters)),
            )?
        }
    };
    let run = report::Run {
        args,
        copies: Copies {
            directory,
            source: &source,
            previous: previous.as_ref(),
            task,
            files: Vec::new(),
            difference: String::new(),
        },
        socket: &installation.socket,
        secrets: models
            .iter()
            .flat_map(Model::secrets)
            .chain([installation.secret.as_str()])
            .collect(),
        policies,
    };
    run.finish(adoption, output)
}

/// What an earlier run chose takes precedence over the defaults.
fn installation(
    args: &InitArgs,
    directory: &Path,
    models: &[Model<'_>],
) -> anyhow::Result<Installation> {
    let socket = absolute(
        args.local_socket
            .clone()
            .unwrap_or_else(|| directory.join(SOCKET)),
    )?;
    let new = Installation {
        filter: absolute(directory.join("ombre.wasm"))?
            .display()
            .to_string(),
        socket: socket.display().to_string(),
        secret: secret()?,
        form: if args.twins {
            Form::Twins
        } else {
            Form::Specifier
        },
    };
    let kept = models.iter().fold(new, Installation::keeping);
    ensure!(
        !args.twins || kept.form == Form::Twins,
        "the configuration has cluster specifiers already: for twins, start from the result of --remove"
    );
    if absolute(&kept.socket)? != socket {
        ensure!(
            args.local_socket.is_none(),
            "the configuration has the socket `{}` already: omit --local-socket, or edit the controller's cluster",
            kept.socket
        );
    } else if !args.remove {
        ombre_listen::check_path(&socket).context("name another socket with --local-socket")?;
    }
    Ok(kept)
}
