//! Writes the first policy.

use std::fmt::{self, Write as _};

use ombre_language::problem::Problem;
use ombre_language::raw::Hint;

use super::coverage::Coverage;
use super::services::{ALL, Service, Version};
use crate::cli::bootstrap::Quoted;

const HEAD: &str = "# Written by `ombre init`: every request goes where Envoy sent it before. `ombre validate` checks your edits.
apiVersion: ombre/v1
services:
";
const EXAMPLE: &str = "  # This Envoy has no route that a policy can take over: this is an example.
  - name: my-service
    routes: [{ name: my-service-1, path: \"/{*rest}\" }]
    versions: [{ name: v1, cluster: my_service }]
    default: v1
";
pub(super) const USERS: &str = "    # Where a request can ask for a version, such as `[header]`.
    detect: []
    # What identifies a user. A client that sends neither this header nor ombre's cookie may change its version with
    # every request.
    unit: [{ header: x-user-id }, mint]
";
pub(super) const DEGRADE: &str = "    # With `degrade`, ombre raises the share while the candidate is healthy, and fails back when it is not.
    # degrade: {}
";
pub(super) const KEEPS_HEADERS: &str =
    "    # Envoy reads cookies or colors itself, so requests keep theirs.
    headers: { send: routing }
";

/// What the policy is made from.
pub(super) struct FirstPolicy<'p, 'v> {
    pub(super) coverage: &'p Coverage<'v>,
    /// Whether Envoy reads headers that the filter would edit.
    pub(super) keeps_headers: bool,
    /// The warnings that it would have. They are about Envoy's own routes, and so they are silenced.
    pub(super) warnings: &'p [Problem],
}

impl fmt::Display for FirstPolicy<'_, '_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(HEAD)?;
        let (services, claimed) = (&self.coverage.services, &self.coverage.claims.routes);
        if claimed.is_empty() {
            return f.write_str(EXAMPLE);
        }
        let claimed = claimed
            .iter()
            .filter_map(|(at, routes)| Some((services.all.get(*at)?, routes)));
        for (at, (service, routes)) in claimed.enumerate() {
            writeln!(f, "  - name: {}\n    routes:", plain(&service.name))?;
            for (number, (path, hosts)) in (1..).zip(routes) {
                let hosts = Vec::from_iter(hosts.iter().flatten().map(|it| Quoted(it).to_string()));
                let hosts = (!hosts.is_empty()).then(|| format!(", hosts: [{}]", hosts.join(", ")));
                let (name, hosts) = (
                    format!("{}.{number}", service.name),
                    hosts.unwrap_or_default(),
                );
                writeln!(
                    f,
                    "      - {{ name: {}, path: {}{hosts} }}",
                    plain(&name),
                    Quoted(path)
                )?;
            }
            writeln!(
                f,
                "    # The cluster of each version needs a twin route in Envoy.\n    versions:"
            )?;
            for Version {
                number, cluster, ..
            } in service.versions()
            {
                writeln!(
                    f,
                    "      - {{ name: v{number}, cluster: {} }}",
                    plain(cluster)
                )?;
            }
            write!(f, "    default: v{}\n{USERS}", service.stable.number)?;
            if self.keeps_headers {
                f.write_str(KEEPS_HEADERS)?;
            }
            self.write_allowed(at, f)?;
            f.write_str(&release(service))?;
        }
        Ok(())
    }
}

impl FirstPolicy<'_, '_> {
    fn write_allowed(&self, service: usize, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let place = format!("services[{service}]");
        let own = self
            .warnings
            .iter()
            .filter(|it| it.path.starts_with(&place));
        let hints = [
            Hint::TrailingSlash,
            Hint::ForeignParameter,
            Hint::UnreachableVersion,
        ]
        .map(Hint::name);
        let is_warned = |hint: &&str| own.clone().any(|it| it.message.contains(hint));
        let hints = Vec::from_iter(hints.into_iter().filter(is_warned));
        match hints.is_empty() {
            true => Ok(()),
            false => writeln!(f, "    allow: [{}]", hints.join(", ")),
        }
    }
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
            "    # To release v{next}, {first}uncomment this line:\n    # rollout: {{ candidate: v{next}, weight: 1 }}\n{DEGRADE}"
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

pub(super) fn percent(share: u64) -> String {
    let text = format!("{}.{:03}", share / 1000, share % 1000);
    text.trim_end_matches('0').trim_end_matches('.').to_owned()
}

/// A name, in quotes if YAML would read it as something else.
pub(super) fn plain(name: &str) -> String {
    let is_word = name
        .bytes()
        .all(|it| it.is_ascii_alphanumeric() || b"-_.".contains(&it));
    let read = serde_saphyr::from_str::<serde_json::Value>(name);
    match is_word && read.is_ok_and(|read| read == name) {
        true => name.to_owned(),
        false => Quoted(name).to_string(),
    }
}
