//! Audiences as plain data: each condition as a policy writes it, and the same in Rust.

use proptest::collection::vec;
use proptest::option::weighted;
use proptest::prelude::*;
use proptest::sample::{Index, select};

use super::model::Request;

/// A condition that compares one input, and whether it holds for a request with this unit.
type Leaf = (&'static str, fn(&Request, Option<&str>) -> bool);

#[derive(Clone, Debug)]
pub(crate) enum Audience {
    /// A position in [`LEAVES`].
    Leaf(usize),
    All(Vec<Audience>),
    Any(Vec<Audience>),
    Not(Box<Audience>),
}

/// A rule, with the positions of its versions.
#[derive(Clone, Debug)]
pub(crate) struct Rule {
    pub(crate) audience: Audience,
    pub(crate) version: Option<usize>,
    pub(crate) never: Option<usize>,
}

/// What only audiences read of a request.
#[derive(Clone, Debug, Default)]
pub(crate) struct Visitor {
    /// Values of `x-ring`.
    pub(crate) rings: Vec<&'static str>,
    /// The value of `x-app`, and its place in the order of versions if it is one.
    pub(crate) app: Option<(&'static str, Option<u8>)>,
    /// The value of `user-agent`, and whether it is a crawler's.
    pub(crate) agent: Option<(&'static str, bool)>,
    /// The address, and the place that it is in.
    pub(crate) address: (&'static str, &'static str),
    /// The claim `realm.roles`.
    pub(crate) roles: Option<Vec<&'static str>>,
}

const LEAVES: [Leaf; 20] = [
    ("{ header: X-Ring, is: beta }", |it, _| {
        ring(it, |ring| ring == "beta")
    }),
    (
        "{ header: x-ring, in: [BETA, staff], ignore_case: true }",
        |it, _| {
            ring(it, |ring| {
                ["beta", "staff"].contains(&ring.to_lowercase().as_str())
            })
        },
    ),
    ("{ header: x-ring, has: staff }", |it, _| {
        ring(it, |ring| ["staff", "beta, staff"].contains(&ring))
    }),
    ("{ header: x-ring, prefix: be }", |it, _| {
        ring(it, |ring| ring.starts_with("be"))
    }),
    ("{ header: x-ring, suffix: ta }", |it, _| {
        ring(it, |ring| ring.ends_with("ta"))
    }),
    ("{ header: x-ring, regex: '[a-z]{5}' }", |it, _| {
        ring(it, |ring| ["staff", "delta"].contains(&ring))
    }),
    ("{ header: x-ring, present: true }", |it, _| {
        !it.visitor.rings.is_empty()
    }),
    ("{ header: x-ring, present: false }", |it, _| {
        it.visitor.rings.is_empty()
    }),
    ("{ header: x-app, at_least: 5.2 }", |it, _| {
        app(it).is_some_and(|place| place >= 2)
    }),
    ("{ header: x-app, at_least: 5.2, below: 5.10 }", |it, _| {
        app(it) == Some(2)
    }),
    ("{ cookie: uid, in: [7, nine] }", |it, _| {
        it.cookies.contains(&("uid", "7")) || it.cookies.contains(&("uid", "nine"))
    }),
    ("{ query: user, is: a b }", |it, _| {
        it.query.contains(&("user", "a+b")) || it.query.contains(&("user", "%61%20b"))
    }),
    ("{ host: { suffix: .EU.example.com } }", |it, _| {
        it.host == "x.eu.example.com"
    }),
    ("{ host: shop.example.com }", |it, _| {
        it.host.to_lowercase().starts_with("shop.")
    }),
    ("{ unit: { regex: '[0-9]+' } }", |_, unit| {
        unit.is_some_and(|it| it.bytes().all(|it| it.is_ascii_digit()))
    }),
    ("{ address: [203.0.113.0/24, '2001:db8::/32'] }", |it, _| {
        ["desk", "office"].contains(&it.visitor.address.1)
    }),
    ("{ address: 203.0.113.7 }", |it, _| {
        it.visitor.address.1 == "desk"
    }),
    ("{ claim: realm.roles, has: ops }", |it, _| {
        it.visitor
            .roles
            .as_ref()
            .is_some_and(|it| it.contains(&"ops"))
    }),
    ("{ claim: realm, present: true }", |it, _| {
        it.visitor.roles.is_some()
    }),
    ("crawlers", |it, _| {
        it.visitor.agent.is_some_and(|(_, is_crawler)| is_crawler)
    }),
];

fn ring(request: &Request, test: fn(&str) -> bool) -> bool {
    request.visitor.rings.iter().any(|ring| test(ring))
}

fn app(request: &Request) -> Option<u8> {
    request.visitor.app?.1
}

impl Audience {
    pub(crate) fn holds(&self, request: &Request, unit: Option<&str>) -> bool {
        match self {
            Self::Leaf(at) => LEAVES[*at].1(request, unit),
            Self::All(all) => all.iter().all(|it| it.holds(request, unit)),
            Self::Any(any) => any.iter().any(|it| it.holds(request, unit)),
            Self::Not(inner) => !inner.holds(request, unit),
        }
    }

    /// Its text. Negations get a name, and their definitions are added to `named`.
    pub(crate) fn yaml(&self, named: &mut Vec<String>) -> String {
        let mut list =
            |parts: &[Self]| Vec::from_iter(parts.iter().map(|it| it.yaml(named))).join(", ");
        match self {
            Self::Leaf(at) => LEAVES[*at].0.to_owned(),
            Self::All(all) => format!("{{ all: [{}] }}", list(all)),
            Self::Any(any) => format!("{{ any: [{}] }}", list(any)),
            Self::Not(inner) => {
                let inner = inner.yaml(named);
                named.push(format!("a{}: {{ not: {inner} }}", named.len()));
                format!("a{}", named.len() - 1)
            }
        }
    }
}

impl Visitor {
    pub(crate) fn headers(&self) -> impl Iterator<Item = (&'static str, &'static str)> {
        let rings = self.rings.iter().map(|ring| ("x-ring", *ring));
        let app = self.app.map(|(app, _)| ("x-app", app));
        rings
            .chain(app)
            .chain(self.agent.map(|(agent, _)| ("user-agent", agent)))
    }
}

pub(crate) fn audience() -> impl Strategy<Value = Audience> {
    let leaf = (0..LEAVES.len()).prop_map(Audience::Leaf);
    leaf.prop_recursive(3, 8, 3, |inner| {
        prop_oneof![
            vec(inner.clone(), 1..3).prop_map(Audience::All),
            vec(inner.clone(), 1..4).prop_map(Audience::Any),
            inner.prop_map(|it| Audience::Not(Box::new(it))),
        ]
    })
}

/// Rules before their service is known: each with its version, and the one that it keeps from.
pub(crate) type Drafts = Vec<(Audience, Option<Index>, Option<Index>)>;

pub(crate) fn drafts() -> impl Strategy<Value = Drafts> {
    let rule = (
        audience(),
        weighted(0.6, any::<Index>()),
        weighted(0.5, any::<Index>()),
    );
    weighted(0.6, vec(rule, 1..5)).prop_map(Option::unwrap_or_default)
}

/// The drafts that are valid in a service.
pub(crate) fn rules(drafts: Drafts, versions: usize, default: usize) -> Vec<Rule> {
    let rules = drafts.into_iter().map(|(audience, version, never)| Rule {
        audience,
        version: version.map(|it| it.index(versions)),
        never: never.map(|it| it.index(versions)),
    });
    let is_valid =
        |it: &Rule| it.version != it.never && (it.version.is_some() || it.never != Some(default));
    rules.filter(is_valid).collect()
}

pub(crate) fn visitor() -> impl Strategy<Value = Visitor> {
    let rings = ["beta", "Beta", "staff", "beta, staff", "staffs", "delta"];
    let apps = [
        ("5.1.9", Some(0)),
        ("5.2.0-rc1", Some(1)),
        ("5.2", Some(2)),
        ("v5.9.30", Some(2)),
        ("5.10.1", Some(3)),
        ("nightly", None),
    ];
    let agents = [
        ("Mozilla/5.0 (compatible; Googlebot/2.1)", true),
        ("Mozilla/5.0 (Android; CUBOT X30)", false),
    ];
    let addresses = [
        ("203.0.113.7:443", "desk"),
        ("[::ffff:203.0.113.9]:1", "office"),
        ("[2001:db8::1]:0", "office"),
        ("203.0.114.7:443", "elsewhere"),
        ("", "elsewhere"),
    ];
    let parts = (
        vec(select(rings.to_vec()), 0..3),
        weighted(0.7, select(apps.to_vec())),
        weighted(0.6, select(agents.to_vec())),
        select(addresses.to_vec()),
        weighted(0.6, vec(select(vec!["ops", "ops,dev", "dev"]), 0..3)),
    );
    parts.prop_map(|(rings, app, agent, address, roles)| Visitor {
        rings,
        app,
        agent,
        address,
        roles,
    })
}
