//! The edits of a policy with which the routes to an adopted version, and to the one beside it, get marks.

use ombre_plan::version::VersionNumber;
use serde_json::{Value, json};

use super::ApiVersion;
use super::policy_edit::{detection, has_version_on, name_of, number_of};
use crate::document::Part;
use crate::edits::Edit;
use crate::flags::FlagError;
use crate::services::names::numbered;

impl ApiVersion<'_> {
    /// `service` has the flag's first cluster, and `cluster` is the adopted one.
    pub(super) fn marks(&self, service: &Part<'_>, cluster: &str) -> Result<Vec<Edit>, FlagError> {
        let marks = service.entries("marks");
        if marks.iter().any(|(marked, _)| *marked == cluster) {
            return Ok(Vec::new());
        }
        if !service.has("bind") {
            return Err(self.error(format!(
                "{} has no `bind`: list its default cluster there",
                name_of(service)
            )));
        }
        let versions = service.items("versions");
        let mut numbers = Vec::from_iter(versions.iter().filter_map(|it| number_of(service, it)));
        let mut wanted = vec![(cluster, self.number)];
        let mut edits = Vec::new();
        if let Some(number) = self.number_for_home(service)? {
            let own = versions
                .iter()
                .filter(|it| !it.has("api") && number_of(service, it).is_none());
            edits.extend(own.map(|it| Edit::set(it, &["api"], number.short())));
            // It moves no request, and lets a route that its owner makes neutral follow `Accept`.
            edits.extend(detection(service, &["accept"]));
            wanted.push((self.home, number));
        }
        numbers.extend(wanted.iter().map(|(_, number)| *number));
        let known = marks.iter().filter_map(|(marked, it)| {
            Some((*marked, VersionNumber::parse(it.value.as_str()?).ok()?))
        });
        let known = known.filter(|(_, it)| it.major == self.number.major);
        for (marked, number) in known.chain(wanted) {
            // A major alone would ask for its latest minor.
            let has_sibling = numbers
                .iter()
                .any(|it| it.major == number.major && *it != number);
            let text = if has_sibling {
                number.to_string()
            } else {
                number.short()
            };
            edits.push(Edit::set(service, &["marks", marked], text));
            if !service.texts("bind").contains(&marked) {
                edits.push(Edit::append(service, "bind", marked.into()));
            }
        }
        Ok(edits)
    }

    /// The number that the routes to the flag's first cluster ask for. `None` if they have marks already, or if they serve
    /// several API versions today, and so stay neutral.
    fn number_for_home(&self, service: &Part<'_>) -> Result<Option<VersionNumber>, FlagError> {
        let versions = service.items("versions");
        let number = |name| {
            let version = versions.iter().find(|it| Some(name_of(it)) == name)?;
            number_of(service, version)
        };
        let default = number(service.text("default"));
        if service.has("rollout.candidate") && number(service.text("rollout.candidate")) != default
        {
            return Err(self.error(format!(
                "marked routes would bypass the `rollout` of {}, whose candidate has another API number: finish that release first",
                name_of(service)
            )));
        }
        let mut numbers = versions.iter().filter_map(|it| number_of(service, it));
        let is_neutral = numbers.any(|it| Some(it) != default) || service.has("retired");
        if is_neutral || service.get("marks").is_some() || !has_version_on(service, self.home) {
            return Ok(None);
        }
        let major = numbered(self.home).map_or(1, |(_, major)| major.into());
        let number = default
            .or(self.home_number)
            .unwrap_or(VersionNumber { major, minor: 0 });
        if number == self.number {
            let (home, next) = (self.home, number.major + 1);
            return Err(self.error(format!(
                "`{home}` counts as {} too: name its own version, as in `--api-version {home}:v{next}={home}`, and correct it in the policy if that has one",
                number.short()
            )));
        }
        Ok(Some(number))
    }

    /// If an earlier run has made the adopted cluster a service of its own: its name, and the edits that make it a member.
    pub(super) fn own_service<'v>(&self, policy: &'v Value) -> Option<(&'v str, Vec<Edit>)> {
        let cluster = self.adopted()?;
        let mut services = Part::root(policy).items("services").into_iter();
        let own =
            services.find(|it| it.texts("bind") == [cluster] && !has_version_on(it, self.home))?;
        let mut edits = Vec::from_iter(own.get("bind").as_ref().map(Edit::remove));
        // Its front has no health for it otherwise.
        if !own.has("degrade") && !own.has("rollout") {
            edits.push(Edit::set(&own, &["degrade"], json!({})));
        }
        Some((name_of(&own), edits))
    }
}
