//! The cases of a service that is bound to its cluster, and the targets for their cost.

use super::cases::{Build, Case, Frame, Kind, LUA_COUNTED, NONE, Policy};

const BOUND: &str = "ombre wasm, specifier, 3 routes";
const MODULE_BOUND: &str = "ombre module, specifier, 3 routes";
const PROTECTED: &str = "ombre wasm, rescue and breaker";
const MODULE_PROTECTED: &str = "ombre module, rescue and breaker";
pub(super) const RELEASING: &str = "ombre wasm, README, during a release";
pub(super) const MODULE_RELEASING: &str = "ombre module, README, during a release";
pub(super) const IDLE: &str = "ombre wasm, README, between releases";
pub(super) const MODULE_IDLE: &str = "ombre module, README, between releases";
const FIRST_HOP: &str = "ombre wasm, README, first hop between releases";
const MODULE_FIRST_HOP: &str = "ombre module, README, first hop between releases";
const INNER_HOP: &str = "ombre wasm, README, inner hop during a release";
const MODULE_INNER_HOP: &str = "ombre module, README, inner hop during a release";
const MEMBER_IDLE: &str = "ombre wasm, README, member between releases";
const MEMBER_RELEASING: &str = "ombre wasm, README, member during a release";
const MARKED: &str = "ombre wasm, README, marked route between releases";
const JSON: &str = "ombre wasm, gzipped JSON of 2 KiB during a release";
const UNREAD_JSON: &str = "ombre wasm, gzipped JSON of 2 KiB without degrade.json";
const MANY_BOUND: &str = "ombre wasm, specifier, 500 routes";
const NO_SERVICE: &str = "ombre wasm, request of no service";
const UNMANAGED: &str = "ombre wasm, unmanaged route";
const WEIGHTED: &str = "no filter, weighted_clusters";
const EMPTY: &str = "no-op wasm, SDK, request of no service";

pub(super) const TARGETS: [Target; 16] = [
    Target::new(Cost::Total, UNMANAGED, NONE, 1.1),
    Target::new(Cost::Added, NO_SERVICE, EMPTY, 1.5),
    Target::new(Cost::Added, RELEASING, LUA_COUNTED, 0.95),
    Target::new(Cost::Added, IDLE, LUA_COUNTED, 0.65),
    Target::new(Cost::Added, MODULE_RELEASING, LUA_COUNTED, 0.44),
    Target::new(Cost::Added, MODULE_IDLE, LUA_COUNTED, 0.25),
    Target::new(Cost::Total, PROTECTED, BOUND, 1.03),
    Target::new(Cost::Total, MODULE_PROTECTED, MODULE_BOUND, 1.03),
    Target::new(Cost::Total, MEMBER_IDLE, IDLE, 1.12),
    Target::new(Cost::Total, MEMBER_RELEASING, RELEASING, 1.12),
    Target::new(Cost::Total, MARKED, IDLE, 1.06),
    Target::new(Cost::Total, JSON, UNREAD_JSON, 1.05),
    Target::new(Cost::Total, FIRST_HOP, IDLE, 1.15),
    Target::new(Cost::Total, MODULE_FIRST_HOP, MODULE_IDLE, 1.15),
    Target::new(Cost::Total, INNER_HOP, RELEASING, 1.15),
    Target::new(Cost::Total, MODULE_INNER_HOP, MODULE_RELEASING, 1.15),
];

/// The highest acceptable ratio of the costs of two cases.
pub(super) struct Target {
    pub(super) cost: Cost,
    pub(super) of: &'static str,
    pub(super) to: &'static str,
    pub(super) most: f64,
}

/// Which CPU time is compared.
#[derive(Clone, Copy)]
pub(super) enum Cost {
    /// That of the whole request.
    Total,
    /// What a case takes more than no filter.
    Added,
}

impl Target {
    const fn new(cost: Cost, of: &'static str, to: &'static str, most: f64) -> Self {
        Self { cost, of, to, most }
    }
}

/// The cases that the targets compare, and other builds of the filter with three routes.
pub(super) fn cases(builds: &[Build]) -> Vec<Case> {
    let wasm = |policy| Kind::Ombre(policy, None);
    let module = |policy| Kind::Module { policy, file: None };
    let fixed = [
        (NONE, Kind::Nothing, Frame::None),
        (UNMANAGED, wasm(Policy::Idle), Frame::Unmanaged),
        (WEIGHTED, Kind::Nothing, Frame::Weighted),
        (EMPTY, Kind::SdkNoop, Frame::NoService),
        (NO_SERVICE, wasm(Policy::Bound), Frame::NoService),
        (
            MODULE_PROTECTED,
            module(Policy::Protected),
            Frame::Specifier(3),
        ),
        (MODULE_BOUND, module(Policy::Bound), Frame::Specifier(3)),
        (MODULE_IDLE, module(Policy::Idle), Frame::Specifier(3)),
        (
            MODULE_RELEASING,
            module(Policy::Releasing),
            Frame::Specifier(3),
        ),
        (LUA_COUNTED, Kind::CountingLua, Frame::Full),
        (RELEASING, wasm(Policy::Releasing), Frame::Specifier(3)),
        (IDLE, wasm(Policy::Idle), Frame::Specifier(3)),
        (MARKED, wasm(Policy::IdleMarked), Frame::Marked),
        (MEMBER_IDLE, wasm(Policy::IdleMember), Frame::Specifier(3)),
        (
            MEMBER_RELEASING,
            wasm(Policy::ReleasingMember),
            Frame::Specifier(3),
        ),
        (JSON, wasm(Policy::ReleasingJson), Frame::Specifier(3)),
        (
            UNREAD_JSON,
            wasm(Policy::ReleasingUnreadJson),
            Frame::Specifier(3),
        ),
        (FIRST_HOP, wasm(Policy::FirstHop), Frame::Specifier(3)),
        (
            MODULE_FIRST_HOP,
            module(Policy::FirstHop),
            Frame::Specifier(3),
        ),
        (INNER_HOP, wasm(Policy::InnerHop), Frame::Specifier(3)),
        (
            MODULE_INNER_HOP,
            module(Policy::InnerHop),
            Frame::Specifier(3),
        ),
        (PROTECTED, wasm(Policy::Protected), Frame::Specifier(3)),
        (BOUND, wasm(Policy::Bound), Frame::Specifier(3)),
        (MANY_BOUND, wasm(Policy::Bound), Frame::Specifier(500)),
    ];
    let fixed = fixed.map(|(name, kind, frame)| Case {
        name: name.to_owned(),
        kind,
        frame,
    });
    let builds = builds.iter().flat_map(|build| {
        [Policy::Releasing, Policy::Idle].map(|policy| {
            let (name, kind) = build.case(policy);
            Case {
                name,
                kind,
                frame: Frame::Specifier(3),
            }
        })
    });
    fixed.into_iter().chain(builds).collect()
}
