//! Explains the decision about a request. The decision comes from the same code that runs in Envoy.

mod audiences;
mod calls;
mod routed;

use std::collections::BTreeMap;
use std::fmt;

use ombre_plan::active::{ActivePlan, PlanSnapshot, Scratch};
use ombre_plan::hash::SLOTS;
use ombre_plan::headers::HeaderMap;
use ombre_plan::life_cycle::RESPONSE_PREFIX;
use ombre_plan::routing::Routing;
use ombre_plan::targeting::{Client, KnownClient};
pub use ombre_plan::trace::TraceError;
use ombre_plan::trace::{
    RefusedTrace, RequestedTrace, RoutedTrace, Trace, TracedVerdict, UnitTrace,
};
use ombre_plan::verdict::{Reason, Verdict};
use schemars::JsonSchema;
use serde::Serialize;

pub use routed::{explain_routed, explain_visible};

/// The header by which Envoy selects the cluster. Only routes over xDS send it upstream.
const CLUSTER_HEADER: &str = "x-ombre-cluster";
/// Instructions to Envoy. JSON keeps them for the programs that read them.
const FOR_ENVOY: [&str; 4] = [
    CLUSTER_HEADER,
    "x-ombre-set-cookie",
    "x-ombre-vary",
    "x-ombre-cache-control",
];
/// Gives chances to within a percentage point.
const VISITORS: u32 = 10_000;
/// The steps that are the same for all new visitors.
const OF_ALL: [&str; 4] = ["route", "color", "version asked", "audience"];

/// A request to explain.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Question {
    /// `GET`, `POST`, ...
    pub method: String,
    /// `https` or `http`.
    pub scheme: String,
    /// The host, with the port if there is one.
    pub authority: String,
    /// The path with the query.
    pub target: String,
    /// Further headers. The case of names does not matter.
    pub headers: Vec<(String, String)>,
}

/// The decision about a request, and why.
#[derive(Clone, Debug, Default, PartialEq, Serialize, JsonSchema)]
pub struct Explanation {
    /// The decision: `pass`, `route` or `refuse`.
    pub decision: &'static str,
    /// The decision in one sentence.
    pub summary: String,
    /// The service of the matching route.
    pub service: Option<String>,
    /// The matching route.
    pub route: Option<String>,
    /// The version that serves the request.
    pub version: Option<String>,
    /// The Envoy cluster.
    pub cluster: Option<String>,
    /// Why this version: the `reason` in `x-ombre-decision`.
    pub reason: Option<String>,
    /// How many percent of new visitors each version gets. Empty when the answer is the same for all.
    pub chances: BTreeMap<String, f64>,
    /// The HTTP status of a refused request.
    pub status: Option<u32>,
    /// The steps of the decision.
    pub steps: Vec<ExplanationStep>,
    /// The headers that ombre sets, as pairs of name and value. `null` means that it removes the header.
    pub headers: Vec<(String, Option<String>)>,
}

/// One step of a decision.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, JsonSchema)]
pub struct ExplanationStep {
    /// What was examined.
    pub name: &'static str,
    /// What was found.
    pub found: String,
}

/// Explains what happens to a request. A minted unit is all zeros here.
pub fn explain(active: &mut ActivePlan, question: &Question) -> Explanation {
    let (plan, headers) = (active.snapshot(), question.encoded());
    let (client, mut scratch) = (KnownClient::ANONYMOUS, Scratch::default());
    let verdict = decide(plan, &headers, client, &mut scratch, [0; 16]);
    Explanation::of(&Trace::of(verdict))
}

fn explain_for(plan: &PlanSnapshot, question: &Question, client: &dyn Client) -> Explanation {
    let (headers, mut scratch) = (question.encoded(), Scratch::default());
    let trace = Trace::of(decide(plan, &headers, client, &mut scratch, [0; 16]));
    let mut explanation = Explanation::of(&trace);
    let TracedVerdict::Routed(routed) = &trace.verdict else {
        return explanation;
    };
    if !matches!(routed.unit, UnitTrace::Minted(_)) {
        return explanation;
    }
    let mut counts = BTreeMap::<String, u32>::new();
    for visitor in 0..VISITORS {
        let drawn = u128::from(visitor).to_be_bytes();
        if let Verdict::Route(routed) = decide(plan, &headers, client, &mut scratch, drawn) {
            let name = match routed.slot() {
                Some(slot) => format!("{} (slot {slot})", routed.version()),
                None => routed.version().to_owned(),
            };
            *counts.entry(name).or_default() += 1;
        }
    }
    // These are of one visitor.
    explanation.headers = Vec::new();
    explanation.steps.retain(|step| OF_ALL.contains(&step.name));
    let drawn = "Envoy generates one for each new visitor, who keeps it in a cookie";
    explanation.add_step("unit", drawn.to_owned());
    if counts.len() < 2 {
        return explanation;
    }
    let chances = counts.into_iter().map(|(version, count)| {
        let percent = f64::from(count) * 100.0 / f64::from(VISITORS);
        (version, percent.round().max(1.0))
    });
    explanation.chances = chances.collect();
    let parts = explanation.chances.iter();
    let parts = parts.map(|(version, percent)| format!("{percent}% go to {version}"));
    let parts: Vec<String> = parts.collect();
    explanation.summary = format!("of new visitors, about {}", parts.join(", "));
    (explanation.version, explanation.cluster) = (None, None);
    explanation.reason = None;
    explanation
}

impl Question {
    /// The request as a filter reads it.
    pub fn encoded(&self) -> Vec<u8> {
        let lower = |(name, value): &(String, String)| (name.to_ascii_lowercase(), value.clone());
        let pseudo = [
            (":method", &self.method),
            (":authority", &self.authority),
            (":path", &self.target),
            ("x-forwarded-proto", &self.scheme),
        ];
        let pseudo = pseudo.map(|(name, value)| (name.to_owned(), value.clone()));
        // Envoy removes headers with ombre's prefix from clients before the filter reads them.
        let sent = self.headers.iter().map(lower);
        let sent = sent.filter(|(name, _)| !name.starts_with("x-ombre-"));
        HeaderMap::encode(&pseudo.into_iter().chain(sent).collect::<Vec<_>>())
    }
}

fn decide<'a>(
    plan: &'a PlanSnapshot,
    headers: &'a [u8],
    client: &dyn Client,
    scratch: &'a mut Scratch,
    entropy: [u8; 16],
) -> Verdict<'a> {
    // Only Envoy's own routes lead a request to a cluster before the filter has seen it.
    let routing = if client.cluster().is_empty() {
        Routing::ClusterHeader
    } else {
        Routing::Match
    };
    plan.decide_for(routing, HeaderMap::new(headers), client, scratch, || {
        entropy
    })
}

/// Explains the decision about a request that went through Envoy. `value` is the response header
/// `x-ombre-trace`, which requests with the policy's `debug` token get.
///
/// # Errors
/// When the value is not a complete trace, or comes from a filter with another format.
pub fn read_trace(value: &str) -> Result<Explanation, TraceError> {
    Trace::from_text(value.trim()).map(|trace| Explanation::of(&trace))
}

impl Explanation {
    /// Adds what the caller knows beside.
    pub fn add_step(&mut self, name: &'static str, found: String) {
        self.steps.push(step(name, found));
    }

    /// Says in the summary why it may be wrong.
    pub fn doubt(&mut self, reasons: &[String]) {
        if !reasons.is_empty() {
            self.summary = format!(
                "not certain, because {}. Best estimate: {}",
                reasons.join("; "),
                self.summary
            );
        }
    }

    /// The explanation of a trace.
    #[must_use]
    pub fn of(trace: &Trace) -> Self {
        match &trace.verdict {
            TracedVerdict::Pass => Self {
                decision: "pass",
                summary: "no route matches: the request goes unchanged to Envoy's default cluster"
                    .to_owned(),
                ..Self::default()
            },
            TracedVerdict::Refused(refused) => refused_because(refused),
            TracedVerdict::Routed(routed) => routed_to(routed, trace),
        }
    }
}

fn refused_because(refused: &RefusedTrace) -> Explanation {
    let json = (
        "content-type".to_owned(),
        Some("application/json".to_owned()),
    );
    let retry = refused.retry_after;
    let retry = retry.map(|seconds| ("retry-after".to_owned(), Some(seconds.to_string())));
    Explanation {
        decision: "refuse",
        summary: format!(
            "answered with {} by the filter: {}",
            refused.status, refused.body
        ),
        service: refused.service.clone(),
        reason: Some(refused.reason.clone()),
        status: Some(refused.status),
        headers: [json].into_iter().chain(retry).collect(),
        ..Explanation::default()
    }
}

fn routed_to(routed: &RoutedTrace, trace: &Trace) -> Explanation {
    let mut steps = steps(routed, trace);
    if let Some((slot, reason)) =
        decision_field(trace, "slot").zip(decision_field(trace, "slot_reason"))
    {
        // The trace has only the front's unit.
        steps.retain(|it| it.name != "unit" || routed.unit != UnitTrace::Unneeded);
        steps.push(step("member", format!("picks its slot {slot} ({reason})")));
    }
    if trace.omitted_headers > 0 {
        let found = format!(
            "{} of the headers to the upstream did not fit",
            trace.omitted_headers
        );
        steps.push(step("trace", found));
    }
    // In Envoy the listener may have set this one already. The list has it in any case, so that a request has
    // the same explanation in Envoy and outside.
    let is_cluster = |(name, _): &&(String, Option<String>)| name == CLUSTER_HEADER;
    let others = trace.headers.iter().filter(|header| !is_cluster(header));
    let first = (CLUSTER_HEADER.to_owned(), Some(routed.cluster.clone()));
    let (version, cluster) = (&routed.version, &routed.cluster);
    let of_route = decision_field(trace, "reason").filter(|it| *it == "route");
    Explanation {
        decision: "route",
        summary: format!(
            "goes to {version} (cluster {cluster}): {}",
            why(routed, trace)
        ),
        service: Some(routed.service.clone()),
        route: Some(routed.route.clone()),
        version: Some(version.clone()),
        cluster: Some(cluster.clone()),
        reason: Some(of_route.unwrap_or(routed.reason.name()).to_owned()),
        steps,
        headers: [first].into_iter().chain(others.cloned()).collect(),
        ..Explanation::default()
    }
}

/// A field of `x-ombre-decision`, which says more than the format of a trace has room for.
fn decision_field<'t>(trace: &'t Trace, key: &str) -> Option<&'t str> {
    let mut headers = trace.headers.iter();
    let (_, decision) = headers.find(|(name, _)| name == "x-ombre-decision")?;
    let mut fields = decision.as_ref()?.split(';');
    fields.find_map(|field| field.strip_prefix(key)?.strip_prefix('='))
}

fn why(routed: &RoutedTrace, trace: &Trace) -> String {
    let reason = match routed.reason {
        Reason::Verification => "x-stage asks for it through the verification channel".to_owned(),
        Reason::Requested(_) if decision_field(trace, "reason") == Some("route") => "its route asks for it".to_owned(),
        Reason::Requested(detector) => format!("the request asks for it ({})", detector.name()),
        // The rollout is consulted only when the candidate would fit.
        Reason::UnknownVersion if routed.rollout.is_some() => "only the candidate could serve the requested version, and this unit is not in its share: ask for its full number, like `v2.0`".to_owned(),
        Reason::UnknownVersion => "no version serves the requested one for this request".to_owned(),
        Reason::Color => format!("the color {} maps to it", routed.color),
        Reason::Experiment => "the experiment group selects it".to_owned(),
        Reason::Rollout => "the unit is in the candidate's share".to_owned(),
        Reason::Diverted => "the unit is in the candidate's share, but a trial serves this unit or route from the stable version".to_owned(),
        Reason::Breaker => "the request would get the candidate, but the local breaker of this Envoy is open".to_owned(),
        Reason::RouteVersion => "ROUTE_VERSION makes it the default".to_owned(),
        Reason::Default if decision_field(trace, "reason") == Some("migration") => "`migrate` makes it this user's default".to_owned(),
        Reason::Default => "it is the default version".to_owned(),
        Reason::Rule => audiences::deciding_rule(trace),
    };
    match &routed.degraded {
        None => reason,
        Some(degraded) => format!("{reason}, but {degraded} is degraded"),
    }
}

fn steps(routed: &RoutedTrace, trace: &Trace) -> Vec<ExplanationStep> {
    let RoutedTrace { route, service, .. } = routed;
    let mut steps = vec![
        step("route", format!("{route} of service {service}")),
        step("color", color(routed)),
        step("version asked", requested(routed.requested.as_ref(), trace)),
    ];
    steps.extend(audiences::findings(trace).map(|found| step("audience", found)));
    steps.push(step("unit", unit(&routed.unit)));
    for (label, slot) in &routed.groups {
        let found = match slot {
            Some(slot) => format!("{label} (slot {slot} of {SLOTS})"),
            None if audiences::is_outside(trace, label) => {
                format!("{label} (outside its audience: the default group, not counted)")
            }
            None => format!("{label} (no_unit: the default group, not counted)"),
        };
        steps.push(step("cohort", found));
    }
    if let Some((slot, below)) = routed.rollout {
        let found = match (slot, below) {
            (Some(slot), _) => {
                let side = if slot < below {
                    "candidate"
                } else {
                    "not the candidate"
                };
                format!("slot {slot} of {SLOTS}, share is below {below}: {side}")
            }
            (None, 0) => "the candidate is at 0%".to_owned(),
            (None, SLOTS) => "the candidate is at 100%".to_owned(),
            (None, below) => {
                let percent = f64::from(below) * 100.0 / f64::from(SLOTS);
                format!("no unit: not the candidate, which {percent}% of the users with one get")
            }
        };
        steps.push(step("rollout", found));
    }
    if let Some(degraded) = &routed.degraded {
        let found = format!(
            "{degraded} is degraded, {} serves its requests",
            routed.version
        );
        steps.push(step("health", found));
    }
    steps
}

fn step(name: &'static str, found: String) -> ExplanationStep {
    ExplanationStep { name, found }
}

fn color(routed: &RoutedTrace) -> String {
    let source = routed.color_source.as_deref().unwrap_or("default");
    let dropped = match routed.invalid_colors {
        0 => String::new(),
        count => format!(", {count} invalid dropped"),
    };
    format!("{} ({source}{dropped})", routed.color)
}

fn requested(requested: Option<&RequestedTrace>, trace: &Trace) -> String {
    let Some(requested) = requested else {
        return "none".to_owned();
    };
    let of_route = decision_field(trace, "reason").filter(|it| *it == "route");
    let (version, place) = (
        requested.version,
        of_route.unwrap_or(requested.detector.name()),
    );
    match requested.is_served {
        true => format!("{version} ({place})"),
        false => format!("{version} ({place}), which no version serves for this request"),
    }
}

fn unit(unit: &UnitTrace) -> String {
    match unit {
        UnitTrace::Unneeded => "not needed".to_owned(),
        UnitTrace::Missing => "none (no_unit)".to_owned(),
        UnitTrace::Header(name, value) => format!("{value} (header {name})"),
        UnitTrace::Cookie(name, value) => format!("{value} (cookie {name})"),
        UnitTrace::Minted(value) => format!("{value} (minted)"),
        UnitTrace::Query(name, value) => {
            format!("{} (query parameter {name})", value.escape_debug())
        }
        UnitTrace::Host(value) => format!("{value} (host)"),
    }
}

impl fmt::Display for Explanation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(f, "{}", self.summary)?;
        for ExplanationStep { name, found } in &self.steps {
            // JSON keeps the older term.
            let name = if *name == "cohort" { "group" } else { name };
            writeln!(f, "  {name:<15} {found}")?;
        }
        let (mut to_upstream, mut to_client) = (Vec::new(), Vec::new());
        for (name, value) in &self.headers {
            match name.strip_prefix(RESPONSE_PREFIX) {
                Some(name) => to_client.push((name, value)),
                None if FOR_ENVOY.contains(&name.as_str()) => {}
                None if self.status.is_some() => to_client.push((name.as_str(), value)),
                None => to_upstream.push((name.as_str(), value)),
            }
        }
        for (recipient, headers) in [("upstream", to_upstream), ("client", to_client)] {
            if !headers.is_empty() {
                writeln!(f, "headers to the {recipient}:")?;
            }
            for (name, value) in headers {
                match value {
                    Some(value) => writeln!(f, "  {name}: {value}")?,
                    None => writeln!(f, "  {name} is removed")?,
                }
            }
        }
        Ok(())
    }
}
