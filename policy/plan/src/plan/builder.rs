//! Builds a plan. The compiler adds each route segment by segment, as a path through a tree.

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;
use std::time::Duration;

use super::bindings::{Binding, CLUSTERS};
use super::paths::{End, FOLDED, PatternEdge, Tree};
use super::table::{LabelTable, TextSpan};
use super::{Plan, RouteOptions, RoutePlan, ServicePlan};
use crate::chain::ChainPlan;
use crate::json::JsonRules;
use crate::life_cycle::LifeCycle;
use crate::measuring::{MeasuredExperiment, Tracking};
use crate::monitoring::MonitoredService;
use crate::outcomes::{Comparison, CountedService, CountingOptions, ExpectedChange, Remarks};
use crate::path::folded;
use crate::pattern::Pattern;
use crate::pins::PinPlan;
use crate::probe::{BuildEvidence, Pace, Probe, ProbeOptions, ProbeRequest};
use crate::programs::Programs;
use crate::refusals::Refusals;
use crate::roles::RolePlan;
use crate::route_apis::RouteApis;
use crate::share::Share;
use crate::smoke::SmokeRoute;
use crate::token::TokenPlan;
use crate::vocabulary::Methods;

/// A plan under construction.
#[derive(Debug, Default)]
pub struct PlanBuilder {
    /// Everything but the tree, which `finish` adds.
    plan: Plan,
    /// Where each piece of text is. Equal pieces are stored once, so a span identifies a label.
    spans: HashMap<String, TextSpan>,
    /// The number of each regex. Equal ones are stored once.
    patterns: HashMap<String, u32>,
    /// The tree: where each edge leads. Nodes are numbered in the order of their creation, from 1.
    nodes: HashMap<Edge, NodeId>,
    /// The nodes after static segments that are not in folded form, by that form.
    folded: BTreeMap<(NodeId, TextSpan), NodeId>,
    /// Where routes end, and whether they continue there with `{*rest}`.
    ends: Vec<(NodeId, bool, End)>,
    /// The scope of the tree that routes are added to.
    scope: u32,
    /// The clusters and route names of bound services.
    bound_labels: Vec<(u32, TextSpan, u32)>,
}

/// A node of the tree: a position between two segments of a path.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct NodeId(u32);

/// What leads to a node: a host, or a segment after another node.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
enum Edge {
    ExactHost(u32, TextSpan),
    HostsBelow(u32, TextSpan),
    AnyHost(u32),
    Static(NodeId, TextSpan),
    Param(NodeId),
    Pattern(NodeId, u32),
}

impl PlanBuilder {
    /// Adds a service. Services are numbered from 0 in the order of these calls.
    pub fn service(&mut self, service: ServicePlan) {
        self.plan.services.push(service);
        self.scope = 0;
    }

    /// Takes the numbers of a service and of so many routes, and says nothing else of them. No request leads there.
    pub fn hidden_service(&mut self, routes: usize) {
        for _ in 0..routes {
            self.route("", self.plan.services.len(), RouteOptions::default());
        }
        self.service(ServicePlan::hidden());
    }

    /// Lets filters report at least once in `period`, also when they count nothing.
    pub fn report_every(&mut self, period: Duration) {
        self.plan.counting.report_every(period);
    }

    /// Binds the service that is added next to these clusters, each named once. Call it before its routes are added.
    /// Requests that match none of them get `options`, and `name` unless Envoy's route has one.
    pub fn bind<'c>(
        &mut self,
        clusters: impl IntoIterator<Item = &'c str>,
        name: &str,
        options: RouteOptions,
    ) {
        self.scope = count(self.plan.bindings.services.len()).saturating_add(1);
        for cluster in clusters {
            let cluster = self.text(cluster);
            self.bound_labels.push((CLUSTERS, cluster, self.scope));
        }
        let binding = Binding {
            tree: Tree {
                scope: self.scope,
                any_host: self.any_host().0,
            },
            rest: RoutePlan {
                name: self.text(name),
                service: count(self.plan.services.len()),
                options,
            },
        };
        self.plan.bindings.services.push(binding);
    }

    /// Lets filters count the requests of the service that is added next, and report at least once in `period`.
    pub fn count(&mut self, service: CountedService, period: Duration) {
        let number = self.plan.services.len();
        self.plan.counting.add(number, service, period);
    }

    /// Gives a health to the versions of the service that is added next.
    pub fn monitor(&mut self, service: MonitoredService) {
        let all = &mut self.plan.monitoring;
        all.resize(self.plan.services.len(), None);
        all.push(Some(Arc::new(service)));
    }

    /// Lets filters report that they can monitor, even if they do not monitor the service that is added next.
    pub fn report_monitoring(&mut self) {
        let services = self.plan.services.len();
        self.plan.monitoring.resize(services + 1, None);
    }

    /// Lets filters report the details of the counted service that is added next.
    pub fn count_details(&mut self, options: CountingOptions) {
        let all = &mut self.plan.counting.options;
        all.resize(self.plan.services.len(), CountingOptions::default());
        all.push(options);
    }

    /// Lets filters leave these responses out, for the counted service that is added next.
    pub fn expect_changes(&mut self, changes: &[ExpectedChange]) {
        if !changes.is_empty() {
            let all = &mut self.plan.counting.expected;
            all.resize(self.plan.services.len(), None);
            all.push(Some(Arc::new(changes.to_vec())));
        }
    }

    /// Lets filters make these remarks, for the counted service that is added next.
    pub fn remark(&mut self, remarks: Remarks) {
        let all = &mut self.plan.counting.remarks;
        all.resize(self.plan.services.len(), Remarks::default());
        all.push(remarks);
    }

    /// Lets filters report the structure of JSON, for the counted service that is added next.
    pub fn compare_json(&mut self, rules: JsonRules) {
        let all = &mut self.plan.counting.json;
        all.resize(self.plan.services.len(), None);
        all.push(Some(Arc::new(rules)));
    }

    /// Lets filters report encodings and streams, for the counted service that is added next.
    pub fn compare(&mut self, comparison: Comparison) {
        let all = &mut self.plan.counting.comparisons;
        all.resize(self.plan.services.len(), None);
        all.push(Some(Arc::new(comparison)));
    }

    /// Lets filters probe the cluster of a slot, beside that of the other one.
    pub fn probe(
        &mut self,
        service: &str,
        [cluster, reference]: [&str; 2],
        id: u32,
        (request, options): (ProbeRequest, ProbeOptions),
        evidence: Option<BuildEvidence>,
    ) {
        self.plan.probes.push(Probe {
            service: service.to_owned(),
            cluster: cluster.to_owned(),
            id,
            request,
            options,
            evidence,
            reference: (options.pace == Pace::UntilAnswer).then(|| reference.to_owned()),
        });
    }

    /// Routes the requests of a smoke test, for the service that is added next.
    pub fn route_smoke_test(&mut self, route: SmokeRoute) {
        let service = count(self.plan.services.len());
        self.plan.smoke_routes.push((service, Arc::new(route)));
    }

    /// Puts the service that is added next into a call chain.
    pub fn chain(&mut self, chain: ChainPlan) {
        self.plan
            .chains
            .resize_with(self.plan.services.len(), || None);
        self.plan.chains.push(Some(chain));
    }

    /// Gives the service that is added next its members, its migration and the end of its API versions.
    pub fn life_cycle(&mut self, life_cycle: LifeCycle) {
        let all = &mut self.plan.life_cycles;
        all.resize_with(self.plan.services.len(), || None);
        all.push(Some(life_cycle));
    }

    /// Makes this claim the first source of a unit, for the service that is added next. Its targeting must read claims.
    pub fn unit_claim(&mut self, path: &str) {
        let all = &mut self.plan.unit_claims;
        all.resize(self.plan.services.len(), None);
        all.push(Some(path.to_owned()));
    }

    /// Lets the routes of the service that is added next ask for API versions.
    pub fn route_apis(&mut self, apis: RouteApis) {
        let all = &mut self.plan.route_apis;
        all.resize_with(self.plan.services.len(), || None);
        all.push(Some(apis));
    }

    /// Pins the pages of the service that is added next. `builds` identify those of its versions.
    pub fn pin_pages(&mut self, service: &str, builds: &[&str]) {
        self.plan.pins.resize(self.plan.services.len(), None);
        self.plan.pins.push(Some(PinPlan::new(service, builds)));
    }

    /// Lets the next service also follow the pins of another one, without setting them.
    pub fn follow_pins(&mut self, service: &str, builds: &[&str]) {
        let all = &mut self.plan.earlier_pins;
        all.resize(self.plan.services.len() + 1, Vec::new());
        if let Some(own) = all.last_mut() {
            own.push(PinPlan::new(service, builds));
        }
    }

    /// Lets the open pages of this share of the next service's users follow the rollout in spite of their pins.
    pub fn move_pages(&mut self, users: Share) {
        self.plan.moved_pages.resize(self.plan.services.len(), 0);
        self.plan.moved_pages.push(users.slots());
    }

    /// Clears what browsers keep of the next service's refused builds.
    pub fn refusals(&mut self, refusals: Refusals) {
        self.plan.refusals.resize(self.plan.services.len(), None);
        self.plan.refusals.push(Some(refusals));
    }

    /// Lets the tokens of programs choose their build.
    pub fn programs(&mut self, programs: Programs) {
        self.plan.programs = Some(programs);
    }

    /// Gives the next service its spare slot, and more names for `X-Stage`, each with its version.
    pub fn roles(&mut self, spare: Option<u8>, aliases: &[(&str, u8)]) {
        self.plan.roles.resize(self.plan.services.len(), None);
        self.plan.roles.push(Some(RolePlan::new(spare, aliases)));
    }

    /// Lets filters measure the experiment at these positions of service, layer and experiment.
    pub fn measure(&mut self, position: [usize; 3], experiment: Arc<MeasuredExperiment>) {
        self.plan.measuring.add(position, experiment);
    }

    /// Lets filters follow the people of a measured experiment.
    pub fn track(&mut self, position: [usize; 3], tracking: Arc<Tracking>) {
        self.plan.measuring.track(position, tracking);
    }

    /// Sets the token of requests that get a trace of their decision.
    pub fn debug(&mut self, token: TokenPlan) {
        self.plan.debug = Some(token);
    }

    /// Names the methods by their numbers in [`Methods`].
    pub fn methods(&mut self, names: &[String]) {
        self.plan.paths.methods = names.to_vec();
    }

    /// Adds a route of the service with this number, and returns the number of the route.
    pub fn route(&mut self, name: &str, service: usize, options: RouteOptions) -> u32 {
        let number = count(self.plan.routes.len());
        let route = RoutePlan {
            name: self.text(name),
            service: count(service),
            options,
        };
        if self.scope != 0 {
            self.bound_labels.push((self.scope, route.name, self.scope));
        }
        self.plan.routes.push(route);
        number
    }

    /// The root for requests to this host, in lower case.
    pub fn exact_host(&mut self, name: &str) -> NodeId {
        let name = self.text(name);
        self.node(Edge::ExactHost(self.scope, name))
    }

    /// The root for requests to every host below this domain, in lower case.
    pub fn hosts_below(&mut self, domain: &str) -> NodeId {
        let domain = self.text(domain);
        self.node(Edge::HostsBelow(self.scope, domain))
    }

    /// The root for requests to any host.
    pub fn any_host(&mut self) -> NodeId {
        self.node(Edge::AnyHost(self.scope))
    }

    /// The node after a segment with exactly this text.
    pub fn static_child(&mut self, at: NodeId, label: &str) -> NodeId {
        let span = self.text(label);
        let node = self.node(Edge::Static(at, span));
        let folded = folded(label.as_bytes());
        if let Ok(folded) = str::from_utf8(&folded)
            && folded != label
        {
            let span = self.text(folded);
            self.folded.entry((at, span)).or_insert(node);
        }
        node
    }

    /// The node after any one segment.
    pub fn param_child(&mut self, at: NodeId) -> NodeId {
        self.node(Edge::Param(at))
    }

    /// The node after a segment that matches `regex`. Calls `compile` only for a new regex, and returns
    /// `None` when `compile` does.
    pub fn pattern_child(
        &mut self,
        at: NodeId,
        regex: &str,
        compile: impl FnOnce() -> Option<Pattern>,
    ) -> Option<NodeId> {
        let pattern = match self.patterns.get(regex) {
            Some(number) => *number,
            None => {
                let compiled = &mut self.plan.paths.patterns;
                let number = count(compiled.len());
                compiled.push(compile()?);
                self.patterns.insert(regex.to_owned(), number);
                number
            }
        };
        Some(self.node(Edge::Pattern(at, pattern)))
    }

    /// Ends a route at this node.
    pub fn end(&mut self, at: NodeId, methods: Methods, route: u32) {
        self.ends.push((at, false, End { methods, route }));
    }

    /// Ends a route with `{*rest}` at this node.
    pub fn rest(&mut self, at: NodeId, methods: Methods, route: u32) {
        self.ends.push((at, true, End { methods, route }));
    }

    /// The plan.
    #[must_use]
    pub fn finish(mut self) -> Plan {
        let mut edges: Vec<_> = self.nodes.iter().collect();
        // Not in the order of the map, so that equal policies compile to equal bytes.
        edges.sort_unstable_by_key(|(_, node)| **node);
        let paths = &mut self.plan.paths;
        let (mut exact_hosts, mut below_hosts, mut statics) = (vec![], vec![], vec![]);
        let mut patterns = vec![];
        for (edge, &NodeId(node)) in edges {
            match *edge {
                Edge::ExactHost(scope, name) => exact_hosts.push((scope, name, node)),
                Edge::HostsBelow(scope, domain) => below_hosts.push((scope, domain, node)),
                Edge::AnyHost(0) => paths.any_host = node,
                Edge::Static(at, label) => statics.push((at.0, label, node)),
                Edge::AnyHost(_) | Edge::Param(_) => {}
                Edge::Pattern(at, pattern) => patterns.push((at, PatternEdge { pattern, node })),
            }
        }
        for ((at, label), node) in &self.folded {
            statics.push((at.0 | FOLDED, *label, node.0));
        }
        paths.exact_hosts = LabelTable::new(&paths.text, &exact_hosts);
        paths.below_hosts = LabelTable::new(&paths.text, &below_hosts);
        paths.statics = LabelTable::new(&paths.text, &statics);
        self.plan.bindings.labels = LabelTable::new(&paths.text, &self.bound_labels);
        patterns.sort_by_key(|(at, _)| *at);
        // A route for named methods is more specific than one for all methods.
        let ends = &mut self.ends;
        ends.sort_by_key(|(at, is_rest, end)| (*at, *is_rest, end.methods == Methods::ANY));
        // Each node's lists end where those of the next one begin, so the last node needs one after it.
        for node in (0..=count(self.nodes.len()).saturating_add(1)).map(NodeId) {
            let param = self.nodes.get(&Edge::Param(node));
            paths.nodes.push([
                count(patterns.partition_point(|(at, _)| *at < node)),
                param.map_or(0, |child| child.0),
                count(ends.partition_point(|(at, ..)| *at < node)),
                count(ends.partition_point(|(at, is_rest, _)| (*at, *is_rest) < (node, true))),
            ]);
        }
        paths.pattern_edges = patterns.into_iter().map(|(_, edge)| edge).collect();
        paths.ends = self.ends.into_iter().map(|(.., end)| end).collect();
        self.plan.collect_token_headers();
        self.plan
    }

    fn node(&mut self, edge: Edge) -> NodeId {
        let next = NodeId(count(self.nodes.len()).saturating_add(1));
        *self.nodes.entry(edge).or_insert(next)
    }

    fn text(&mut self, piece: &str) -> TextSpan {
        let text = &mut self.plan.paths.text;
        *self.spans.entry(piece.to_owned()).or_insert_with(|| {
            let start = count(text.len());
            text.push_str(piece);
            let length = count(piece.len());
            TextSpan { start, length }
        })
    }
}

/// Policies are far smaller than 4 GiB, because the loader limits the size of files.
fn count(length: usize) -> u32 {
    u32::try_from(length).unwrap_or(u32::MAX)
}
