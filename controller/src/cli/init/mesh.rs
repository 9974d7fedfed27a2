//! `ombre init --for`: reads a route of Istio or Envoy Gateway, and writes the resources that add ombre to it.

use std::fmt::Write as _;
use std::path::{Path, PathBuf};

use anyhow::{Context, ensure};
use serde_json::json;

use super::files::{read_bytes, secret, write};
use super::manifest::{objects, to_yaml};
use super::mesh_adoption::MeshAdoption;
use super::mesh_args::{Mesh, MeshArgs};
use super::mesh_route::MeshRoute;
use super::plugin::{Proxies, TOKEN_SECRET, TOKEN_VARIABLE, secret_of};
use crate::cli::output::OutputFormat;

const PLUGIN: &str = "ombre-plugin.yaml";
const PROXY: &str = "ombre-proxy.yaml";
const HEAD: &str = "# Written by `ombre init`: every request goes where it went before.\n";

/// What serves all routes: written by this run, or by an earlier one.
struct Plugin {
    path: PathBuf,
    secret: String,
    files: Vec<(PathBuf, String)>,
    notes: Vec<String>,
}

pub(super) fn run(
    mesh: Mesh,
    file: Option<&Path>,
    args: &MeshArgs,
    output: OutputFormat,
) -> anyhow::Result<()> {
    let file = file.with_context(|| {
        format!(
            "name the file with the {}: `ombre init --for {} FILE`",
            mesh.route().name,
            mesh.name()
        )
    })?;
    let unusable = || format!("cannot use `{}`", file.display());
    let route = read_bytes(file).and_then(|bytes| MeshRoute::find(mesh, &objects(&bytes)?, args));
    let route = route.with_context(unusable)?;
    let proxies = Proxies::of(&route).with_context(unusable)?;
    let directory = args
        .out
        .as_deref()
        .or(file.parent())
        .unwrap_or(Path::new("."));
    let known = Some(directory.join(PLUGIN)).filter(|it| it.exists());
    let plugin = match args.plugin.clone().or(known) {
        Some(path) => Plugin::existing(mesh, path, &proxies)?,
        None => Plugin::new(mesh, directory, &proxies, args)?,
    };
    let adoption = MeshAdoption::of(&route, &plugin.secret, args).with_context(unusable)?;

    // A file name has at most 255 bytes.
    let own = |kind| {
        directory.join(format!(
            "{}.{:.170}.{kind}.yaml",
            route.namespace, route.name
        ))
    };
    let (twinned, release) = (own("route"), own("release"));
    let mut files = plugin.files;
    files.push((
        twinned.clone(),
        format!("{HEAD}{}", to_yaml(&[adoption.route])?),
    ));
    files.push((release.clone(), format!("{HEAD}{}", adoption.releases)));
    write(&Vec::from_iter(
        files.iter().map(|(path, text)| (path, text.as_bytes())),
    ))?;

    let written = Vec::from_iter(files.iter().map(|(path, _)| path.display().to_string()));
    let notes = [plugin.notes, adoption.notes].concat();
    let mut text = format!("wrote `{}`\n", written.join("`, `"));
    for note in &notes {
        let _ = writeln!(text, "note: {note}");
    }
    for rule in &adoption.left {
        let _ = writeln!(text, "left to the mesh: {rule}");
    }
    let _ = write!(
        text,
        "next: replace `{}` by `{}`\n      kubectl apply -f {}",
        file.display(),
        twinned.display(),
        written.join(" -f ")
    );
    let answer = json!({
        "written": written,
        "plugin": plugin.path.display().to_string(),
        "route": twinned.display().to_string(),
        "release": release.display().to_string(),
        "notes": notes,
        "left_to_mesh": adoption.left,
    });
    output.print(&answer, text)
}

impl Plugin {
    fn existing(mesh: Mesh, path: PathBuf, proxies: &Proxies) -> anyhow::Result<Self> {
        let read = || {
            let mut plugins = objects(&read_bytes(&path)?)?;
            plugins.retain(|it| mesh.plugin().is_of(it));
            ensure!(!plugins.is_empty(), mesh.plugin().missing());
            Ok((secret_of(&plugins)?, proxies.uncovered(&plugins)))
        };
        let (secret, mut notes) =
            read().with_context(|| format!("cannot use `{}`", path.display()))?;
        notes.insert(
            0,
            format!(
                "the twins have the secret of `{}`, which is unchanged",
                path.display()
            ),
        );
        Ok(Self {
            path,
            secret,
            files: Vec::new(),
            notes,
        })
    }

    fn new(
        mesh: Mesh,
        directory: &Path,
        proxies: &Proxies,
        args: &MeshArgs,
    ) -> anyhow::Result<Self> {
        let filter = args.filter_url.as_ref().context(
            "the mesh has to download the filter: publish the file of `ombre filter` and name it with --filter-url, or name an existing plugin with --plugin",
        )?;
        ensure!(
            mesh != Mesh::Istio || args.delivery_ca.is_none(),
            "--delivery-ca is for Envoy Gateway: in Istio, give the controller a sidecar for mutual TLS, or a DestinationRule with `tls`"
        );
        let authority = args.delivery_ca.as_deref().map(certificates).transpose()?;
        let (path, secret) = (directory.join(PLUGIN), secret()?);
        let mut files = vec![(
            path.clone(),
            to_yaml(&proxies.plugins(filter, &secret, args))?,
        )];
        let envoy_proxies = proxies.envoy_proxies(authority.as_deref(), args)?;
        if !envoy_proxies.is_empty() {
            files.insert(0, (directory.join(PROXY), to_yaml(&envoy_proxies)?));
        }
        let token = format!(
            "copy the Secret `{TOKEN_SECRET}` from `{}` to the namespace of the proxies' pods, which need its `token` in the variable {TOKEN_VARIABLE}",
            args.controller_namespace
        );
        let selection = match proxies {
            Proxies::Sidecars(namespace) => format!("the plugin selects all sidecars of `{namespace}`: copy it to the namespaces of other clients"),
            Proxies::IngressGateway => "the plugin selects the pods with `istio: ingressgateway` in `istio-system`: edit it for another gateway, and copy it for sidecars".to_owned(),
            Proxies::Gateways(_) => format!("name the EnvoyProxy `ombre` in each Gateway's `spec.infrastructure.parametersRef`, or merge `{PROXY}` into the one that it has"),
        };
        Ok(Self {
            path,
            secret,
            files,
            notes: vec![selection, token],
        })
    }
}

/// The text goes into a resource, so it must have no key.
fn certificates(path: &Path) -> anyhow::Result<String> {
    let name = path.display();
    let pem = read_bytes(path).and_then(|bytes| Ok(ombre_language::text::decode(&bytes)?));
    let pem = pem.with_context(|| format!("cannot read `{name}`"))?;
    ensure!(
        pem.contains("-----BEGIN CERTIFICATE-----") && !pem.contains("PRIVATE KEY"),
        "`{name}` must have certificates in PEM, and no private key"
    );
    Ok(pem.replace('\r', ""))
}
