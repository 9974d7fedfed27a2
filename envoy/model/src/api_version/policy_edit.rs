//! Adds an API version to the text of a policy, with what requests need to reach it and ombre needs to count them.

use ombre_language::load::SourceFile;
use ombre_plan::version::VersionNumber;
use serde_json::{Value, json};

use super::ApiVersion;
use crate::document::{Part, parse};
use crate::edits::{Edit, applied};
use crate::flags::FlagError;
use crate::text::{block, is_json, rewritten, scalar};

/// Without the `v`, a number there may be an ID, as in `/api/2/envelope`.
const ROUTE: &str = "/api/{version:[vV][0-9.]+}/{*rest}";
/// How a first policy without a canary offers `degrade`.
const OFFERED_DEGRADE: &str = "# degrade: {}";
const CORS: &str = "a CORS preflight names no version in its headers, and ombre's own answers have no CORS headers: if pages of other origins call this API, use Envoy's `cors` filter, as in \"Browsers\" in docs/routing/versions.md";
/// Marks the version's place in the text, because edits of a value cannot write comments.
const PLACEHOLDER: &str = "ombre-api-version";

impl ApiVersion<'_> {
    pub(super) fn add_to(
        &self,
        files: &mut [SourceFile],
        notes: &mut Vec<String>,
    ) -> Result<(), FlagError> {
        let values = Vec::from_iter(
            files
                .iter()
                .map(|file| parse(&file.text).unwrap_or_default()),
        );
        let mut owners = files.iter_mut().zip(&values);
        let owner = owners.find_map(|(file, value)| Some((file, value, self.service(value)?)));
        let Some((file, value, service)) = owner else {
            return Err(self.error(
                "no service of the policy lists this cluster in a file that `init` can edit: add the version by hand",
            ));
        };
        let is_member = |it: &Part<'_>| name_of(it) == self.name && it.has("member");
        let is_listed = has_version_on(&service, &self.cluster_name())
            || service.items("versions").iter().any(is_member);
        let mut edits = match self.adopted() {
            Some(cluster) => self.marks(&service, cluster)?,
            None if is_listed => return Ok(()),
            None => [
                self.stable_numbers(&service),
                detection(&service, &["accept", "path"]),
                version_route(&service, &values, notes),
            ]
            .concat(),
        };
        if is_listed {
            let wanted = applied(value, &edits);
            if wanted != *value {
                file.text = rewritten(&file.text, &wanted).unwrap_or_else(|| block(&wanted) + "\n");
            }
            return Ok(());
        }
        self.check_unique(&service)?;
        edits.extend(counting(&service, notes));
        let (member, of_member) = self.own_service(value).unzip();
        edits.extend(of_member.unwrap_or_default());
        let source = member.map_or(("cluster", self.cluster_name()), |it| {
            ("member", it.to_owned())
        });
        let with_item = |item| {
            let append = Edit::append(&service, "versions", item);
            applied(value, edits.iter().chain([&append]))
        };
        let wanted = with_item(json!({ "name": self.name, source.0: source.1 }));
        let uncommented = self.with_offered_degrade(&file.text);
        let uncommented = uncommented.filter(|_| !service.has("degrade"));
        let text = uncommented.as_ref().unwrap_or(&file.text);
        file.text = rewritten(text, &with_item(PLACEHOLDER.into()))
            .and_then(|marked| self.with_commented_version(&marked, &source))
            .filter(|commented| parse(commented).is_ok_and(|read| read == wanted))
            .or_else(|| rewritten(text, &wanted))
            .unwrap_or_else(|| block(&wanted) + "\n");
        notes.push(format!(
            "ombre only alerts when {} of {} fails. If the stable version can answer its requests, writes included, give it `degrade_to: stable` in `{}`",
            self.name,
            name_of(&service),
            file.name
        ));
        notes.push(CORS.to_owned());
        Ok(())
    }

    /// The service of a policy file that has the user's cluster.
    fn service<'v>(&self, policy: &'v Value) -> Option<Part<'v>> {
        let mut services = Part::root(policy).items("services").into_iter();
        services.find(|it| it.texts("bind").contains(&self.home) || has_version_on(it, self.home))
    }

    fn check_unique(&self, service: &Part<'_>) -> Result<(), FlagError> {
        let versions = service.items("versions");
        let is_same = |version: &&Part<'_>| {
            name_of(version) == self.name || number_of(service, version) == Some(self.number)
        };
        versions.iter().find(is_same).map_or(Ok(()), |same| {
            Err(self.error(format!(
                "`{}` of {} has this name or API number already: choose another number",
                name_of(same),
                name_of(service)
            )))
        })
    }

    /// Makes a default version without a number the API's `v1`, together with the version that is released to replace it.
    fn stable_numbers(&self, service: &Part<'_>) -> Vec<Edit> {
        let versions = service.items("versions");
        let is_unnumbered = |it: &&Part<'_>| !it.has("api") && number_of(service, it).is_none();
        let unnumbered = Vec::from_iter(versions.iter().filter(is_unnumbered));
        let default = service.text("default").unwrap_or_default();
        let numbers = versions.iter().filter_map(|it| number_of(service, it));
        let is_v1_free = numbers.chain([self.number]).all(|it| it.major > 1);
        if !is_v1_free || unnumbered.iter().all(|it| name_of(it) != default) {
            return Vec::new();
        }
        let mut names = service.texts("rollout.slots");
        names.extend(service.text("rollout.candidate"));
        names.push(default);
        unnumbered
            .into_iter()
            .filter(|version| names.contains(&name_of(version)))
            .map(|version| Edit::set(version, &["api"], "v1"))
            .collect()
    }

    /// The text with the service's `# degrade: {}` uncommented, if it has that line.
    fn with_offered_degrade(&self, text: &str) -> Option<String> {
        text.match_indices(OFFERED_DEGRADE).find_map(|(at, _)| {
            let (before, rest) = text.split_at_checked(at)?;
            let edited = [before, rest.strip_prefix("# ")?].concat();
            let has_degrade = self.service(&parse(&edited).ok()?)?.has("degrade");
            has_degrade.then_some(edited)
        })
    }

    /// Replaces the placeholder by the version, with `degrade_to` as a comment. `key` is `cluster` or `member`.
    fn with_commented_version(
        &self,
        marked: &str,
        (key, value): &(&str, String),
    ) -> Option<String> {
        let (before, after) = marked
            .split_once(PLACEHOLDER)
            .filter(|_| !is_json(marked))?;
        let head = before.rsplit('\n').next()?;
        let line_end = if marked.contains("\r\n") {
            "\r\n"
        } else {
            "\n"
        };
        let indent = " ".repeat(head.len() - head.trim_start().len());
        let (name, value) = (self.name, scalar(value));
        let comment = [
            format!("# Lets {name} fail over to the stable version."),
            format!(
                "# Turn it on only if the stable version can answer {name}'s requests, writes included."
            ),
            "# degrade_to: stable".to_owned(),
        ];
        let next = format!("{line_end}{indent}  ");
        let comment = comment.join(&next);
        // A comment after the last field would move to the next version that `init` appends.
        let version = if head.trim_start() == "- " {
            format!("name: {name}{next}{comment}{next}{key}: {value}")
        } else {
            format!("{{ name: {name},{next}{comment},{next}{key}: {value} }}")
        };
        Some([before, &version, after].concat())
    }
}

/// Without `detect`, these sources are read already.
pub(super) fn detection(service: &Part<'_>, names: &[&str]) -> Vec<Edit> {
    let sources = service.items("detect");
    let is_listed = |name: &str| sources.iter().any(|it| it.value == name);
    names
        .iter()
        .copied()
        .filter(|name| service.get("detect").is_some() && !is_listed(name))
        .map(|name| Edit::append(service, "detect", name.into()))
        .collect()
}

/// The route that has the version in its path. Its name must be unique among all `policies`.
fn version_route(service: &Part<'_>, policies: &[Value], notes: &mut Vec<String>) -> Vec<Edit> {
    let routes = service.items("routes");
    let mut paths = routes.iter().filter_map(|route| route.text("path"));
    if paths.any(|path| path.contains("{version}") || path.contains("{version:")) {
        return Vec::new();
    }
    let own = name_of(service);
    if !service.has("bind") {
        notes.push(format!(
            "{own} has no `bind`, so a new route would give it more requests: to read the version from the path, add a route such as `{ROUTE}` yourself"
        ));
        return Vec::new();
    }
    let services = policies
        .iter()
        .flat_map(|it| Part::root(it).items("services"));
    let mut all_routes = services.flat_map(|it| it.items("routes"));
    let name = if all_routes.any(|route| name_of(&route) == "api") {
        format!("{own}-api")
    } else {
        "api".to_owned()
    };
    vec![Edit::append(
        service,
        "routes",
        json!({ "name": name, "path": ROUTE }),
    )]
}

/// Only a service with `degrade` is counted. That block would also start to raise the share of a rollout.
fn counting(service: &Part<'_>, notes: &mut Vec<String>) -> Vec<Edit> {
    if service.has("degrade") {
        return Vec::new();
    }
    let mut edits = vec![Edit::set(service, &["degrade"], json!({}))];
    if service.has("rollout") {
        edits.push(Edit::set(service, &["rollout", "ramp"], "manual"));
        notes.push(format!(
            "{} now has `degrade`, so ombre rolls back a candidate that fails. `ramp: manual` keeps its share from rising",
            name_of(service)
        ));
    }
    edits
}

pub(super) fn has_version_on(service: &Part<'_>, cluster: &str) -> bool {
    let versions = service.items("versions");
    versions
        .iter()
        .any(|it| it.text("cluster") == Some(cluster))
}

/// The API number of a version. The name of a slot does not count as one.
pub(super) fn number_of(service: &Part<'_>, version: &Part<'_>) -> Option<VersionNumber> {
    let text = match version.get("api").map(|api| api.value) {
        Some(Value::String(text)) => text.clone(),
        Some(number) => number.to_string(),
        None if service.texts("rollout.slots").contains(&name_of(version)) => return None,
        None => name_of(version).to_owned(),
    };
    VersionNumber::parse(&text).ok()
}

pub(super) fn name_of<'v>(part: &Part<'v>) -> &'v str {
    part.text("name").unwrap_or_default()
}
