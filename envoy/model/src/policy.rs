//! Writes the first policy.

use std::fmt::{self, Write as _};

use ombre_language::compile::compile;
use ombre_language::load::load_text;
use ombre_language::policy::{Policy, SlotTables};
use ombre_language::problem::{Problem, Problems};
use ombre_language::raw::Hint;
use ombre_language::safeguards::Safeguard;
use ombre_plan::active::ActivePlan;
use ombre_plan::decisions::DecisionTable;
use ombre_plan::document::Revision;
use serde_json::Value;

use crate::document::{Part, parse};
use crate::edits::{Edit, applied};
use crate::model::Model;
use crate::placement::{Placement, reads_edited};
use crate::routes::ALL;
use crate::services::{Service, Version};
use crate::text::{block, rewritten};

const HEAD: &str = "# Written by `ombre init`: every request goes where Envoy sent it before. `ombre validate` checks your edits.
apiVersion: ombre/v1
services:
";
const EXAMPLE: &str = "  # This Envoy has no route that a policy can bind to: this is an example.
  - name: my-service
    bind: [my_service]
    versions: [{ name: v1, cluster: my_service }]
    default: v1
";
const OFFERED_CANARY: &str = "    # To release each build with `ombre release`, run `ombre init --canary CLUSTER=HOST:PORT`.\n";
/// The header that identifies users where the configuration names none.
pub const USER_HEADER: &str = "x-user-id";
/// The claims that identify a user, the best first.
const USER_CLAIMS: [&str; 7] = [
    "sub",
    "user_id",
    "uid",
    "oid",
    "email",
    "preferred_username",
    "username",
];
/// The last lines of a service.
pub const DEGRADE: &str = "    # With `degrade`, each Envoy skips a candidate that is down, even without the controller.
    local_breaker: true
    # With `degrade`, ombre raises the share while the candidate is healthy, and rolls back when it is not.
    # degrade: {}
";
/// The lines of a service whose requests keep their cookies, baggage and colors.
pub const KEEPS_HEADERS: &str =
    "    # Envoy reads cookies or colors itself, so requests keep theirs.
    headers: { send: routing }
";

/// What the policy is made from.
pub(crate) struct FirstPolicy<'p, 'v> {
    model: &'p Model<'v>,
    services: &'p [Service<'v>],
    /// The clusters that have a canary.
    homes: &'p [Home<'p>],
    /// The clusters that get an API version.
    versioned: &'p [&'p str],
    /// The warnings that it would have. They are about Envoy's own routes, and so they are silenced.
    warnings: &'p [Problem],
}

/// A cluster that has a canary.
pub(crate) struct Home<'h> {
    pub(crate) cluster: &'h str,
    /// Why its service gets no rescue.
    pub(crate) obstacle: Option<String>,
}

impl Home<'_> {
    /// The lines of its service. `version` is the default one.
    pub(crate) fn slots(&self, version: &str) -> String {
        let home = plain(version);
        let [pin_pages, rescue, local_breaker] = Safeguard::ALL;
        let degrade = match self.obstacle {
            None => format!(
                "# A build must keep the fields of its JSON, and the stable build answers the reads that it fails.\n    degrade: {{ json: true, {rescue} }}"
            ),
            Some(_) => "degrade: { json: true }".to_owned(),
        };
        format!(
            "    # `ombre release` gives a build 10% of the users, and normally a verdict within five minutes.
    rollout: {{ slots: [{home}, canary], home: {home}, weight: 10, within: 5m, {pin_pages}, on_no_traffic: withdraw }}
    {degrade}
    # Each Envoy skips a canary that is down, even without the controller.
    {local_breaker}
"
        )
    }
}

/// The items of `services` in the text of a first policy.
pub(crate) fn services_of(first_policy: &str) -> &str {
    first_policy.strip_prefix(HEAD).unwrap_or_default()
}

/// Rewrites a policy's `text` to `value`, and adds these items to its `services`. Appended as text where that works, they
/// keep their comments and the order of their fields.
pub(crate) fn with_services(text: &str, value: &Value, items: &str) -> String {
    let added = parse(items).unwrap_or_default();
    let added = added.as_array().into_iter().flatten();
    let root = Part::root(value);
    let edits = Vec::from_iter(added.map(|it| Edit::append(&root, "services", it.clone())));
    let wanted = applied(value, &edits);
    rewritten(text, value)
        .map(|text| text + items)
        .filter(|text| parse(text).is_ok_and(|read| read == wanted))
        .or_else(|| rewritten(text, &wanted))
        .unwrap_or_else(|| block(&wanted) + "\n")
}

/// What the listeners of a service say about its requests.
#[derive(Default)]
struct Surroundings {
    /// The headers in which filters before ombre's name the user.
    units: Vec<String>,
    /// Whether Envoy reads headers that the filter would edit.
    keeps_headers: bool,
}

impl fmt::Display for FirstPolicy<'_, '_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(HEAD)?;
        if self.services.is_empty() {
            return f.write_str(EXAMPLE);
        }
        let tables = self.surroundings();
        for (at, service) in self.services.iter().enumerate() {
            let (name, stable) = (plain(&service.name), plain(service.stable.cluster));
            writeln!(
                f,
                "  - name: {name}\n    # The service has every request whose Envoy route leads to this cluster."
            )?;
            writeln!(
                f,
                "    bind: [{stable}]\n    # After you add a version, run `ombre init` again.\n    versions:"
            )?;
            let home = self
                .homes
                .iter()
                .find(|it| it.cluster == service.stable.cluster);
            let name_of = |version: &Version<'_>| match version.cluster {
                _ if home.is_none() => format!("v{}", version.number),
                cluster if cluster == service.stable.cluster => "home".to_owned(),
                _ => "canary".to_owned(),
            };
            for version in service.versions() {
                let cluster = plain(version.cluster);
                writeln!(
                    f,
                    "      - {{ name: {}, cluster: {cluster} }}",
                    name_of(version)
                )?;
            }
            let is_routed = |at: usize| {
                let mut routes = self
                    .model
                    .tables
                    .get(at)
                    .into_iter()
                    .flat_map(|table| table.routes().map(move |(_, route)| (table, route)));
                routes.any(|(table, route)| {
                    let fallback = table
                        .specifier_of(route)
                        .and_then(|specifier| specifier.fallback);
                    let mut clusters = route
                        .action
                        .destinations()
                        .iter()
                        .map(|to| to.cluster)
                        .chain(fallback);
                    clusters.any(|cluster| cluster == service.stable.cluster)
                })
            };
            let own = Vec::from_iter(
                tables
                    .iter()
                    .enumerate()
                    .filter_map(|(at, table)| is_routed(at).then_some(table)),
            );
            let mut units = Vec::new();
            for header in own.iter().flat_map(|table| &table.units) {
                units.extend((!units.contains(&header.as_str())).then_some(header.as_str()));
            }
            units.extend(units.is_empty().then_some(USER_HEADER));
            write!(
                f,
                "    default: {}\n{}",
                name_of(&service.stable),
                users(&units)
            )?;
            if own.iter().any(|table| table.keeps_headers) {
                f.write_str(KEEPS_HEADERS)?;
            }
            let (place, hint) = (format!("services[{at}]"), Hint::UnreachableVersion.name());
            if self
                .warnings
                .iter()
                .any(|warning| warning.path.starts_with(&place) && warning.message.contains(hint))
            {
                writeln!(f, "    allow: [{hint}]")?;
            }
            if let Some(home) = home {
                f.write_str(&home.slots("home"))?;
            } else if service.others.is_empty() && self.versioned.contains(&service.stable.cluster)
            {
                // The usual advice would release the API version as a candidate.
                write!(f, "{OFFERED_CANARY}{DEGRADE}")?;
            } else {
                f.write_str(&release(service))?;
            }
        }
        Ok(())
    }
}

impl<'v> FirstPolicy<'_, 'v> {
    pub(crate) fn text(
        model: &Model<'v>,
        services: &[Service<'v>],
        homes: &[Home<'_>],
        versioned: &[&str],
    ) -> Result<String, Problems> {
        let policy = FirstPolicy {
            model,
            services,
            homes,
            versioned,
            warnings: &[],
        };
        let warnings = &load_text(&policy.to_string())?.warnings;
        Ok(FirstPolicy { warnings, ..policy }.to_string())
    }

    /// In the order of the tables.
    fn surroundings(&self) -> Vec<Surroundings> {
        let of_table = |table| {
            let mut found = Surroundings::default();
            for chain in self
                .model
                .managers_of(table)
                .flat_map(|manager| &manager.chains)
            {
                let at = chain
                    .ombre()
                    .map_or_else(|| Placement::of(chain, table, false).before, |(at, _)| at);
                let (earlier, later) = chain.filters.split_at_checked(at).unwrap_or_default();
                found.keeps_headers |= later.iter().any(|filter| reads_edited(&filter.part))
                    || reads_edited(&table.part);
                for config in earlier.iter().filter_map(|filter| filter.config.as_ref()) {
                    let user = |(_, provider)| user_header(&provider);
                    let headers = config.entries("providers").into_iter().filter_map(user);
                    found.units.extend(
                        headers
                            .chain(config.text("forward_username_header"))
                            .map(str::to_ascii_lowercase),
                    );
                }
            }
            found
        };
        self.model.tables.iter().map(of_table).collect()
    }
}

/// The header to which a JWT provider copies the user.
fn user_header<'v>(provider: &Part<'v>) -> Option<&'v str> {
    let copies = provider.items("claim_to_headers");
    let copy = |claim: &&str| {
        copies
            .iter()
            .find(|copy| copy.text("claim_name") == Some(claim))
    };
    USER_CLAIMS.iter().find_map(copy)?.text("header_name")
}

/// The lines of a service that say who its users are.
pub fn users(headers: &[&str]) -> String {
    let units = String::from_iter(
        headers
            .iter()
            .map(|header| format!("{{ header: {} }}, ", plain(header))),
    );
    format!(
        "    # Where a request can ask for a version, such as `[header]`.
    detect: []
    # What identifies a user. A client that sends neither this header nor ombre's cookie may change its version with
    # every request.
    unit: [{units}mint]
"
    )
}

/// A policy as a filter runs it before any decision.
pub fn activate(policy: &Policy) -> ActivePlan {
    let mut active = ActivePlan::default();
    let plan = compile(policy, &policy.slots(&SlotTables::default()));
    active.replace(plan, Revision::new(1), DecisionTable::default());
    active
}

/// The split of a service, or how to begin one.
fn release(service: &Service<'_>) -> String {
    let Some((candidate, others)) = service.others.split_last().filter(|_| service.is_split())
    else {
        let (next, first) = match service.others.last() {
            Some(next) => (next.number, ""),
            None => (service.stable.number + 1, "add it to `versions`, and "),
        };
        return format!(
            "    # To release v{next}, {first}uncomment this line:\n    # rollout: {{ candidate: v{next}, weight: 1 }}\n    # To release each build with `ombre release`, replace `candidate` with `slots: [v{}, v{next}]`.\n{DEGRADE}",
            service.stable.number
        );
    };
    let mut text = String::new();
    let others = Vec::from_iter(others.iter().filter(|it| it.share > 0));
    let rest = ALL
        .saturating_sub(others.iter().map(|it| it.share).sum())
        .max(1);
    if !others.is_empty() {
        text += "    # The further clusters of the weighted route. The rollout splits the group `rest`.\n";
        let _ = writeln!(
            text,
            "    experiment:\n      experiment: weights\n      groups:"
        );
        let _ = writeln!(
            text,
            "        - {{ name: rest, weight: {} }}",
            percent(rest)
        );
        for Version { number, share, .. } in others {
            let weight = percent(*share);
            let _ = writeln!(
                text,
                "        - {{ name: v{number}, weight: {weight}, version: v{number} }}"
            );
        }
    }
    let (number, weight) = (
        candidate.number,
        percent(((candidate.share * ALL + rest / 2) / rest).min(ALL)),
    );
    format!("{text}    rollout: {{ candidate: v{number}, weight: {weight} }}\n{DEGRADE}")
}

/// A share of [`ALL`] as a policy has it.
pub fn percent(share: u64) -> String {
    let text = format!("{}.{:03}", share / 1000, share % 1000);
    text.trim_end_matches('0').trim_end_matches('.').to_owned()
}

/// A name, in quotes if YAML would read it as something else.
pub fn plain(name: &str) -> String {
    let is_word = name
        .bytes()
        .all(|it| it.is_ascii_alphanumeric() || b"-_.".contains(&it));
    let read = serde_saphyr::from_str::<serde_json::Value>(name);
    match is_word && read.is_ok_and(|read| read == name) {
        true => name.to_owned(),
        false => Quoted(name).to_string(),
    }
}

/// A text in double quotes, escaped for YAML.
pub struct Quoted<'a>(pub &'a str);

impl fmt::Display for Quoted<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("\"")?;
        for character in self.0.chars() {
            match character {
                '"' | '\\' => write!(f, "\\{character}")?,
                ' '..='~' => write!(f, "{character}")?,
                _ => write!(f, "\\U{:08x}", u32::from(character))?,
            }
        }
        f.write_str("\"")
    }
}
