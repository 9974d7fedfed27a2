//! A policy with slots, and any features beside them.

use std::net::SocketAddr;

use proptest::prelude::*;
use proptest::sample::{select, subsequence};

/// The lines of a service that combine with everything.
const LINES: [&str; 4] = [
    "colors: { preview: candidate }",
    "rules: [{ audience: { header: x-team, is: qa }, version: candidate }, { audience: { header: x-team, is: vip }, never: candidate }]",
    "verification: open",
    "local_breaker: true",
];
/// The same for the keys of its rollout.
const KEYS: [&str; 2] = [
    "home: blue",
    "windows: [{ days: [mon-sun], from: '06:00', to: '20:00' }]",
];

#[derive(Clone, Debug, Default)]
pub(super) struct Features {
    pub(super) weight: u8,
    pub(super) has_api_number: bool,
    pub(super) lines: Vec<&'static str>,
    pub(super) keys: Vec<&'static str>,
    pub(super) experiment: Option<Experiment>,
    pub(super) exclusive: Option<Exclusive>,
}

#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) enum Experiment {
    FeaturesOnly,
    /// Half of the users get the candidate, and the rollout decides for the others.
    OnCandidate,
    /// The others get the stable slot.
    OnBothSlots,
}

/// Features that exclude each other.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) enum Exclusive {
    Rescue,
    Group,
    OneWaySync,
    TwoWaySync,
}

pub(super) fn features() -> impl Strategy<Value = Features> {
    use Exclusive::{Group, OneWaySync, Rescue, TwoWaySync};
    use Experiment::{FeaturesOnly, OnBothSlots, OnCandidate};
    let parts = (
        select(vec![0, 20]),
        any::<bool>(),
        subsequence(&LINES, 0..=LINES.len()),
        subsequence(&KEYS, 0..=KEYS.len()),
        prop::option::weighted(0.7, select(vec![FeaturesOnly, OnCandidate, OnBothSlots])),
        prop::option::weighted(0.9, select(vec![Rescue, Group, OneWaySync, TwoWaySync])),
    );
    parts.prop_map(
        |(weight, has_api_number, lines, keys, experiment, exclusive)| Features {
            weight,
            has_api_number,
            lines,
            keys,
            experiment,
            exclusive,
        },
    )
}

impl Features {
    pub(super) fn has(&self, key: &str) -> bool {
        self.lines
            .iter()
            .chain(&self.keys)
            .any(|it| it.starts_with(key))
    }

    pub(super) fn has_sync_log(&self) -> bool {
        matches!(
            self.exclusive,
            Some(Exclusive::OneWaySync | Exclusive::TwoWaySync)
        )
    }

    pub(super) fn tests_a_build(&self) -> bool {
        self.experiment
            .is_some_and(|it| it != Experiment::FeaturesOnly)
    }

    pub(super) fn services(&self) -> &'static [&'static str] {
        match self.exclusive {
            Some(Exclusive::Group) => &["api", "ui"],
            _ => &["api"],
        }
    }

    /// `stores` applies the sync log.
    pub(super) fn policy(&self, stores: SocketAddr) -> String {
        let services = self
            .services()
            .iter()
            .map(|name| self.service(name, stores));
        format!(
            "apiVersion: ombre/v1\nservices:\n{}",
            String::from_iter(services)
        )
    }

    fn service(&self, name: &str, stores: SocketAddr) -> String {
        let url = format!("'http://{stores}/'");
        let mut keys = self.keys.clone();
        keys.push("steps: [20, 50, 100]");
        let mut degrade = vec!["drain: { settle: 0s }".to_owned()];
        match self.exclusive {
            Some(Exclusive::Rescue) => degrade.push("rescue: {}".to_owned()),
            Some(Exclusive::Group) => keys.push("group: shop"),
            Some(Exclusive::OneWaySync) => {
                degrade.push(format!("sync_log: {{ apply_url: {url} }}"))
            }
            Some(Exclusive::TwoWaySync) => degrade.push(format!(
                "sync_log: {{ apply_urls: {{ blue: {url}, green: {url} }} }}"
            )),
            None => {}
        }
        let experiment = self.experiment.filter(|_| name == "api").map(|experiment| {
            let [old, new] = match experiment {
                Experiment::FeaturesOnly => ["features: { dark: false }", "features: { dark: true }"],
                Experiment::OnCandidate => ["features: {}", "version: candidate"],
                Experiment::OnBothSlots => ["version: stable", "version: candidate"],
            };
            format!("experiment: {{ experiment: look, groups: [{{ name: old, weight: 50, {old} }}, {{ name: new, weight: 50, {new} }}] }}")
        });
        let lines = self.lines.iter().copied().chain(experiment.as_deref());
        format!(
            "  - name: {name}
    routes: [{{ name: {name}, path: /{name} }}, {{ name: {name}-numbered, path: '/{name}/{{version}}' }}]
    versions: [{{ name: blue, cluster: {name}_blue, api: {api} }}, {{ name: green, cluster: {name}_green, api: {api} }}]
    default: blue
    unit: [{{ header: x-user-id }}]
    rollout: {{ slots: [blue, green], weight: {weight}, {keys} }}
    degrade: {{ {degrade} }}
{lines}",
            api = if self.has_api_number { "v1" } else { "none" },
            weight = self.weight,
            keys = keys.join(", "),
            degrade = degrade.join(", "),
            lines = String::from_iter(lines.map(|line| format!("    {line}\n"))),
        )
    }
}
