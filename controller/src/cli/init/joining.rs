//! A further Envoy joins the controller of an earlier `ombre init` by naming its policy.

use ombre_envoy::flags::Flags;
use ombre_envoy::model::Model;

use ombre_delivery::envoy_files::directory::Directory;
use ombre_delivery::envoy_files::source::Source;

/// In a new directory, takes the socket from the installation beside the policy, and gives the Envoy a name of its own.
/// The directory remembers both.
pub(super) fn complete_flags(directory: &Directory, given: &Source, typed: &mut Flags) {
    let model = Model::of(&given.configuration);
    if !directory.is_new() || !typed.controller.is_empty() || model.controller().is_some() {
        return;
    }
    let socket = typed.local_socket.as_ref().and_then(|path| path.parent());
    let shared_files = typed.policy.iter().map(AsRef::as_ref).chain(socket);
    let mut neighbors =
        shared_files.filter_map(|path| Directory::open(directory.path.join(path).parent()?).ok());
    let Some(first) = neighbors.find(|it| it.output().exists() && it.flags.controller.is_empty())
    else {
        return;
    };
    // A container sees the socket under a path that only the operator knows.
    if typed.envoy_dir.is_none() {
        typed
            .local_socket
            .get_or_insert_with(|| directory.relative(&first.socket()));
    }
    if typed.node.is_none() && !model.bootstrap.has("node.id") {
        let name = typed.derived_nodes().next();
        typed.node = name;
    }
    typed.unmanaged = typed.unmanaged.or(first.flags.unmanaged);
}

/// Advice for a run that fails in the directory of another Envoy.
pub(super) fn other_envoy(directory: &Directory, given: &Source) -> Option<String> {
    let earlier = directory.path.join(directory.flags.envoy_config.as_ref()?);
    let is_other = earlier.exists()
        && !given.files.is_empty()
        && !given.has(&earlier)
        && !given.has(&directory.output());
    is_other.then(|| {
        format!(
            "This directory has the output for `{}`. For another Envoy, name a new output directory, and pass `--policy {}`",
            earlier.display(),
            directory.path.join("policy.yaml").display()
        )
    })
}
