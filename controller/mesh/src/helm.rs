//! A post-renderer for Helm, which owns a chart's routes and would undo an edit of them. It adopts them at each upgrade, and
//! adds their Releases, so that Helm waits for those.

use std::collections::BTreeSet;

use anyhow::{Context, ensure};
use serde_json::{Value, json};
use xxhash_rust::xxh64::xxh64;

use crate::adoption::{self, Adoption};
use crate::catalog::{Catalog, RELEASE};
use crate::init::Run;
use crate::input::{self, Input};
use crate::manifest::{described, field, identity, objects, text, to_yaml};
use crate::outcome::{File, Outcome};
use crate::{files, plugins};

/// On a route. The chart's admission policy warns when an upgrade drops it.
const RENDERED: &str = "ombre.dev/post-renderer";
/// On a Release. It stays through an upgrade without the post-renderer, so that it can report the drift.
const KEEP: &str = "helm.sh/resource-policy";

/// A folder for `HELM_PLUGINS`, which goes beside the other files of `init`.
pub struct Plugin {
    /// The name of the folder and of the post-renderer.
    pub name: String,
    /// The name and the text of each file.
    pub files: [(&'static str, String); 2],
}

/// The post-renderer, if the input comes from `helm template` and a route has changed.
///
/// # Errors
/// When the input is malformed.
pub fn plugin(run: &Run<'_>, outcome: &Outcome) -> anyhow::Result<Option<Plugin>> {
    let mut texts = run
        .given
        .iter()
        .map(|it| String::from_utf8_lossy(&it.bytes));
    let is_rendered = texts.any(|text| text.contains("---\n# Source: "));
    let mut changes = outcome.changes.iter();
    let (true, Some(route)) = (
        is_rendered,
        changes.find(|it| matches!(it.file, File::Route(_))),
    ) else {
        return Ok(None);
    };
    let namespace = text(&route.object, "/metadata/namespace").unwrap_or_default();
    let name = format!("ombre-{namespace}");
    let mesh = run.mesh.name();
    let domain = &run.args.cluster_domain;
    let line = format!(
        "init - --post-render --for={mesh} --namespace={namespace} --cluster-domain={domain} --out=$HELM_PLUGIN_DIR/.. --plugin=$HELM_PLUGIN_DIR/filters"
    );
    let plugin = json!({
        "apiVersion": "v1", "type": "postrenderer/v1", "name": name, "version": "1.0.0", "runtime": "subprocess",
        "runtimeConfig": { "platformCommand": [{ "command": "ombre", "args": Vec::from_iter(line.split(' ')) }] },
    });
    // Routes need the filter's secret, whose object may be only in the cluster. No tool applies a file without an extension.
    let input = Input::read(run.given, run.earlier, run.args)?;
    let known = plugins::existing(run.mesh, &input.catalog());
    let changed = outcome.changes.iter().map(|change| &change.object);
    let filters = plugins::existing(run.mesh, &changed.chain(&known).collect());
    let files = [
        ("plugin.yaml", to_yaml(&[plugin])?),
        ("filters", to_yaml(&filters)?),
    ];
    Ok(Some(Plugin { name, files }))
}

/// The given manifests with adopted routes and their Releases. All other documents keep their text.
///
/// # Errors
/// When they are malformed, or no longer fit the files of `init`.
pub fn post_render(run: &Run<'_>) -> anyhow::Result<String> {
    let mut documents = Vec::new();
    for source in run.given {
        documents.extend(files::split(&ombre_language::text::decode(&source.bytes)?));
    }
    let revision = format!("{:x}", xxh64(documents.concat().as_bytes(), 0));
    let adopted = adopted(run, &revision)?;
    let mut output = Vec::new();
    for document in documents {
        let mut kept = objects(document.as_bytes())?;
        let count = kept.len();
        kept.retain(|object| !adopted.iter().any(|new| replaces(new, object)));
        output.push(if kept.len() == count {
            document
        } else {
            to_yaml(&kept)?
        });
    }
    output.push(to_yaml(&adopted)?);
    Ok(output.join("---\n"))
}

/// A chart may leave the namespace to Helm.
fn replaces(new: &Value, object: &Value) -> bool {
    let [group, kind, _, name] = identity(new);
    [identity(new), [group, kind, "", name]].contains(&identity(object))
}

fn adopted(run: &Run<'_>, revision: &str) -> anyhow::Result<Vec<Value>> {
    let input = Input::read(run.given, run.earlier, run.args)?;
    let catalog = input.catalog();
    let setup = run.setup(&catalog)?;
    let plugins = plugins::existing(run.mesh, &catalog);
    let mut outcome = Outcome::default();
    let mut releases = BTreeSet::new();
    for route in input::routes(run.mesh, &Catalog::from_iter(&input.given), run.args)? {
        let mut adoption = Adoption::new(route.clone(), &plugins, &setup);
        for release in adoption::concerned(&route, &setup) {
            if !adoption.follow(release, &mut outcome)?.is_empty() {
                releases.insert(&release.key);
            }
        }
        adoption.finish(&mut outcome);
    }
    let mut all = Vec::new();
    for change in outcome.changes {
        ensure!(
            !matches!(change.file, File::Patch(_)),
            "{} no longer fits the chart's rules: run `ombre init` again, and apply it",
            described(&change.object)
        );
        all.push(annotated(change.object, RENDERED, "true")?);
    }
    for key in releases {
        let release = catalog.find(RELEASE, &key.namespace, &key.name);
        let mut release = release.cloned().unwrap_or_default();
        if let Some(Value::Object(workload)) = release.pointer_mut("/spec/workload") {
            workload.insert("revision".to_owned(), json!(revision));
        }
        all.push(annotated(release, KEEP, "keep")?);
    }
    Ok(all)
}

fn annotated(mut object: Value, name: &str, value: &str) -> anyhow::Result<Value> {
    let annotation = field(&mut object, &["metadata", "annotations", name]);
    *annotation.context("metadata.annotations: write a map")? = json!(value);
    Ok(object)
}
