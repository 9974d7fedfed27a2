//! `ombre init`: adds ombre to an Envoy's configuration or to a mesh's route, with a policy that moves no request.
//!
//! The output follows from the original, the policy and the remembered flags. An earlier output only supplies the secret,
//! unless it has something that would be lost.

mod args;
mod draft;
mod joining;
mod mesh;
mod previous;
mod report;

use std::path::{Path, PathBuf};

use anyhow::{anyhow, ensure};
use ombre_delivery::envoy_files::directory::Directory;
use ombre_delivery::envoy_files::source::Source;
use ombre_envoy::flags::Flags;

use super::controller_client::runtime;
use super::output::OutputFormat;
pub(crate) use args::InitArgs;
use draft::Generator;
use previous::Previous;

const ENVOY_ADMIN: &str = "http://127.0.0.1:9901";

/// Writes the files, and prints a summary.
pub(crate) fn run(args: &InitArgs, output: OutputFormat) -> anyhow::Result<()> {
    if let Some(mesh) = args.meshes.mesh {
        return mesh::run(mesh, args, output);
    }
    for option in args.meshes.ignored_without_mesh() {
        output.warn(format!("{option} has no effect without --for"));
    }
    let beside = args.envoy_config.as_deref().and_then(Path::parent);
    let mut directory = Directory::open(
        args.directory
            .as_deref()
            .or(beside)
            .unwrap_or(Path::new(".")),
    )?;
    let mut typed = typed_flags(args, &directory);
    let flags = typed.over(&directory.flags);
    let envoy_dir = flags.envoy_dir.as_deref();
    ensure!(
        envoy_dir.is_none_or(Path::is_absolute),
        "--envoy-dir: write an absolute path, such as `/etc/envoy`"
    );
    let given = match (&args.envoy_config, &flags.envoy_config) {
        (Some(path), _) => Source::read(path, envoy_dir)?,
        (None, Some(path)) if args.envoy_admin.is_none() => {
            Source::read(&directory.path.join(path), envoy_dir)?
        }
        (None, _) => {
            let admin = args
                .envoy_admin
                .clone()
                .map_or_else(|| ENVOY_ADMIN.parse(), Ok)?;
            runtime()?.block_on(Source::of_envoy(&args.trust.clients()?, &admin))?
        }
    };
    let is_elsewhere = |path: &PathBuf| directory.portable(path).components().count() > 1;
    ensure!(
        envoy_dir.is_none()
            || given.files.len() < 2
            || !given.files.first().is_some_and(is_elsewhere),
        "with --envoy-dir, the output has to be beside the files that `{}` refers to: omit the output directory",
        given.name
    );
    joining::complete_flags(&directory, &given, &mut typed);
    let other_envoy = joining::other_envoy(&directory, &given);
    let previous = Previous::find(&mut directory, &given, &typed);
    if let Some(path) = given.files.first()
        && path.is_file()
        && !given.has(&directory.output())
    {
        directory.flags.envoy_config = Some(directory.portable(path));
    }
    let generator = Generator::new(args, &directory, previous.secret()?)?;
    let mut draft = previous
        .choose(&generator, &given)
        .map_err(|error| match other_envoy {
            Some(advice) => anyhow!("{error:#}. {advice}"),
            None => error,
        })?;
    previous.protect(&generator, &mut draft)?;
    report::finish(&generator, draft, output)
}

/// The flags of this command line that later runs remember.
fn typed_flags(args: &InitArgs, directory: &Directory) -> Flags {
    let relative = |path: &PathBuf| directory.relative(path);
    let mut flags = args.flags.clone();
    flags.token_file = flags.token_file.as_ref().map(relative);
    flags.local_socket = args.local_socket.as_ref().map(relative);
    flags.policy = args.policy.iter().map(relative).collect();
    flags
}
