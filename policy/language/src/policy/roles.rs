//! `rollout.slots`. The service is validated as an ordinary one whose two slots are the versions `stable` and
//! `candidate`. So every check applies, and colors, rules and experiments name a role, which outlasts a release.

use ombre_release::machine::Retry;

use super::cap;
use super::names::check_name;
use super::service::Service;
use super::version::find_version;
use crate::raw::{OnNoHosts, RawRollout, RawService, RawVersion};
use crate::report::Field;

const ROLES: [&str; 2] = ["stable", "candidate"];

/// Validates a service with or without slots. `ordinary` validates one without.
pub(crate) fn validate(
    at: &Field<'_>,
    raw: &RawService,
    ordinary: impl FnOnce(&RawService) -> Option<Service>,
) -> Option<Service> {
    let Some(
        rollout @ RawRollout {
            slots: Some(slots), ..
        },
    ) = &raw.rollout
    else {
        return ordinary(raw);
    };
    let numbers = numbers(at, raw, slots)?;
    check_rollout(&at.key("rollout"), rollout);
    if !check_references(at, raw, slots) {
        return None;
    }
    let mut renamed = raw.clone();
    for (number, role) in numbers.into_iter().zip(ROLES) {
        let version = renamed.versions.get_mut(number)?;
        check_slot(&at.key("versions").item(number), version);
        role.clone_into(&mut version.name);
    }
    let [stable, candidate] = ROLES.map(str::to_owned);
    renamed.default = stable;
    renamed.rollout = Some(RawRollout {
        candidate,
        retry: Some(Retry::Manual),
        ..rollout.clone()
    });
    let mut service = ordinary(&renamed)?;
    for number in numbers {
        let (version, written) = (service.versions.get_mut(number)?, raw.versions.get(number)?);
        (version.name, version.label) = (written.name.clone(), written.name.clone());
    }
    check_pair(at, &service);
    service.slot_rollout = service.rollout.take();
    Some(service)
}

/// The positions of the default slot and of the other one among the versions.
fn numbers(at: &Field<'_>, raw: &RawService, slots: &[String]) -> Option<[usize; 2]> {
    let slots_at = at.key("rollout").key("slots");
    let pair = <&[String; 2]>::try_from(slots)
        .ok()
        .filter(|[one, other]| one != other);
    let Some([one, other]) = pair else {
        slots_at.error("must name two different versions, such as `[blue, green]`");
        return None;
    };
    let [first, second] = [(0, one), (1, other)]
        .map(|(item, name)| find_version(&slots_at.item(item), &raw.versions, name));
    let numbers = [first?, second?].map(usize::from);
    for (number, RawVersion { name, .. }) in raw.versions.iter().enumerate() {
        let at = at.key("versions").item(number).key("name");
        if ROLES.contains(&name.as_str()) {
            at.error(format!(
                "`{name}` is a role, which the slots take in turn: use a name such as `blue`"
            ));
            return None;
        } else if slots.contains(name) && !numbers.contains(&number) {
            at.error(format!(
                "`{name}` is already the name of a version: rename one"
            ));
        }
    }
    if !slots.contains(&raw.default) {
        let default = &raw.default;
        let mut message = format!(
            "is not a slot: write `{one}` or `{other}`, whichever serves before the first release"
        );
        if raw.versions.iter().any(|it| it.name == *default) {
            message += &format!(
                ". To move all users to `{default}`, add `migrate: {{ to: {default}, weight: 100 }}` instead, or remove `rollout` in the same edit"
            );
        }
        at.key("default").error(message);
        return None;
    }
    if let Some(home) = &raw.rollout.as_ref()?.home
        && *home != raw.default
    {
        at.key("rollout").key("home").error(format!("`{home}` is not the `default`, to which Envoy falls back: write `{}`, or change `default` too", raw.default));
    }
    let [first, second] = numbers;
    Some(if raw.default == *one {
        [first, second]
    } else {
        [second, first]
    })
}

fn check_rollout(at: &Field<'_>, raw: &RawRollout) {
    if !raw.candidate.is_empty() {
        at.key("candidate").error("cannot be used with `slots`, where `ombre release` chooses the candidate: remove one of the two");
    }
    if raw.audience.is_some() {
        at.key("audience").error("cannot be used with `slots`, because a promoted build serves all users: use a rule with `version: candidate` or `never: candidate`");
    }
    if raw.retry == Some(Retry::Automatic) {
        at.key("retry").error("cannot be `automatic` with `slots`, because a pipeline has reported the failure: remove it");
    }
}

/// Whether nothing else names a slot.
fn check_references(at: &Field<'_>, raw: &RawService, slots: &[String]) -> bool {
    let colors = raw
        .colors
        .iter()
        .map(|(color, name)| (at.key("colors").key(color), Some(name)));
    let rules_at = at.key("rules");
    let rules = rules_at.items(&raw.rules);
    let rules = rules.flat_map(|(at, rule)| {
        [
            (at.key("version"), rule.version.as_ref()),
            (at.key("never"), rule.never.as_ref()),
        ]
    });
    let named = Vec::from_iter(
        colors
            .chain(rules)
            .filter(|(_, name)| name.is_some_and(|name| slots.contains(name))),
    );
    for (at, _) in &named {
        at.error(
            "names a slot, whose role changes with every release: write `stable` or `candidate`",
        );
    }
    let has_fallback = raw
        .degrade
        .as_ref()
        .is_some_and(|degrade| degrade.fallback.is_some());
    if has_fallback {
        at.key("degrade")
            .key("fallback")
            .error("cannot be used with `slots`, where a build is rolled back to the stable slot: remove it");
    }
    named.is_empty() && !has_fallback
}

fn check_slot(at: &Field<'_>, raw: &RawVersion) {
    check_name(&at.key("name"), &raw.name);
    if raw.build_id.is_some() {
        at.key("build_id")
            .error("cannot be used in a slot, where `ombre release --build` sets it: remove it");
    }
    if raw.on_no_hosts == OnNoHosts::Default {
        at.key("on_no_hosts")
            .error("cannot be used in a slot: remove it");
    }
}

fn check_pair(at: &Field<'_>, service: &Service) {
    let (Some(stable), Some(candidate)) = (service.stable(), service.candidate()) else {
        return;
    };
    let at = at.key("rollout");
    if stable.cluster == candidate.cluster {
        at.key("slots").error(format!(
            "have the same cluster `{}`: give each its own",
            stable.cluster
        ));
    }
    if stable.api != candidate.api {
        at.key("slots")
            .error("differ in `api`, and each serves all users in turn: give both the same");
    }
    cap::check(&at, service);
}
