//! What VirtualServices, HTTPRoutes and GRPCRoutes have in common: rules that lead to Services. What a rule matches does not
//! matter, because the mesh keeps matching. In Istio a Service without a route is one too, with a single rule.

use ombre_kubernetes::mesh::Kind;
use ombre_kubernetes::names::ServiceRef;
use ombre_plan::routing::ROUTE_HEADER;
use serde_json::{Value, json};

use crate::catalog::{GRPC_ROUTE, HTTP_ROUTE, SERVICE, VIRTUAL_SERVICE};
use crate::manifest::{described, field, identity, items, remove, text};
use crate::setup::NAME;

/// The name of a sidecar's route to a Service without rules.
pub(crate) const DEFAULT_RULE: &str = "default";

/// The host of the VirtualServices that only name clusters.
pub(crate) const PLACEHOLDER_HOST: &str = "ombre.invalid";

#[derive(Clone)]
pub(crate) struct Route {
    pub(crate) kind: RouteKind,
    pub(crate) namespace: String,
    pub(crate) name: String,
    pub(crate) object: Value,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum RouteKind {
    VirtualService,
    Http,
    Grpc,
    Service,
}

impl RouteKind {
    pub(crate) const WITH_RULES: [Self; 3] = [Self::VirtualService, Self::Http, Self::Grpc];

    pub(crate) const fn kind(self) -> Kind {
        match self {
            Self::VirtualService => VIRTUAL_SERVICE,
            Self::Http => HTTP_ROUTE,
            Self::Grpc => GRPC_ROUTE,
            Self::Service => SERVICE,
        }
    }

    /// The field of the spec with the rules.
    pub(crate) const fn rules_field(self) -> &'static str {
        match self {
            Self::VirtualService => "http",
            Self::Http | Self::Grpc | Self::Service => "rules",
        }
    }

    /// The field of a rule with its backends.
    pub(crate) const fn backends_field(self) -> &'static str {
        match self {
            Self::VirtualService => "route",
            Self::Http | Self::Grpc | Self::Service => "backendRefs",
        }
    }
}

impl Route {
    pub(crate) fn new(kind: RouteKind, object: &Value) -> Self {
        let [_, _, namespace, name] = identity(object).map(str::to_owned);
        Self {
            kind,
            namespace,
            name,
            object: object.clone(),
        }
    }

    /// The routes with rules among the `objects` of each kind.
    pub(crate) fn all<'a>(
        kinds: &[RouteKind],
        objects: impl Fn(Kind) -> Vec<&'a Value>,
    ) -> Vec<Self> {
        let of_kind = |&kind: &RouteKind| {
            let objects = objects(kind.kind()).into_iter();
            objects
                .filter(|object| text(object, "/spec/hosts/0") != Some(PLACEHOLDER_HOST))
                .map(move |object| Self::new(kind, object))
        };
        kinds.iter().flat_map(of_kind).collect()
    }

    /// What the names of its files begin with.
    pub(crate) fn stem(&self) -> String {
        format!("{}.{}", self.namespace, self.name)
    }

    pub(crate) fn rules(&self) -> &[Value] {
        items(&self.object, &format!("/spec/{}", self.kind.rules_field()))
    }

    pub(crate) fn rules_mut(&mut self) -> Option<&mut Vec<Value>> {
        self.object
            .get_mut("spec")?
            .get_mut(self.kind.rules_field())?
            .as_array_mut()
    }

    pub(crate) fn rule_mut(&mut self, index: usize) -> Option<&mut Value> {
        self.rules_mut()?.get_mut(index)
    }

    pub(crate) fn rule_name(&self, index: usize) -> Option<&str> {
        match self.kind {
            RouteKind::Service => Some(DEFAULT_RULE),
            _ => text(self.rules().get(index)?, "/name").filter(|name| !name.is_empty()),
        }
    }

    /// Such as "the HTTPRoute `shop/cart`: spec.rules[2]".
    pub(crate) fn place(&self, index: usize) -> String {
        match self.kind {
            RouteKind::Service => described(&self.object),
            kind => format!(
                "{}: spec.{}[{index}]",
                described(&self.object),
                kind.rules_field()
            ),
        }
    }

    /// Tells it from all other routes, also from those of another kind with its name.
    pub(crate) fn id(&self) -> String {
        let Self {
            namespace, name, ..
        } = self;
        match self.kind {
            RouteKind::VirtualService => format!("{namespace}.{name}"),
            kind => format!(
                "{namespace}.{name}.{}",
                kind.kind().name.to_ascii_lowercase()
            ),
        }
    }

    /// Gives a rule a name that ends with `suffix`, and that no rule before it has.
    pub(crate) fn name_rule(&mut self, index: usize, suffix: &str) -> String {
        let is_taken = |name: &str, rules: usize| {
            let others = (0..rules).filter(|other| *other != index);
            // `except_rules` names a rule with or without the suffix.
            others
                .filter_map(|other| self.rule_name(other))
                .any(|other| other == name || name.strip_suffix(suffix) == Some(other))
        };
        let own = self.rule_name(index);
        if let Some(own) = own.filter(|own| own.ends_with(suffix) && !is_taken(own, index)) {
            return own.to_owned();
        }
        // A GRPCRoute may have the name of an HTTPRoute.
        let prefix = if self.kind == RouteKind::Grpc {
            "grpc-"
        } else {
            ""
        };
        let own = own.map(|own| format!("{}{suffix}", own.trim_suffix(suffix)));
        let numbered = (index..).map(|number| format!("{NAME}-{prefix}{number}{suffix}"));
        let mut names = own.into_iter().chain(numbered);
        let name = names
            .find(|name| !is_taken(name, self.rules().len()))
            .unwrap_or_default();
        if let Some(Value::Object(rule)) = self.rule_mut(index) {
            rule.insert("name".to_owned(), json!(name));
        }
        name
    }

    /// Undoes [`Self::name_rule`].
    pub(crate) fn unname_rule(&mut self, index: usize, suffix: &str) {
        let Some(name) = self.rule_name(index) else {
            return;
        };
        let own = name.trim_suffix(suffix).to_owned();
        let number = own
            .strip_prefix("ombre-")
            .map(|rest| rest.trim_start_matches("grpc-"));
        let is_generated = number.is_some_and(|number| number.parse::<usize>().is_ok());
        if let Some(Value::Object(rule)) = self.rule_mut(index) {
            if is_generated {
                rule.remove("name");
            } else {
                rule.insert("name".to_owned(), json!(own));
            }
        }
    }

    /// Gives all weight of a rule to one backend. Requests that ombre does not decide follow the rule, and must not reach a
    /// candidate that has failed back.
    pub(crate) fn settle(&mut self, index: usize, stable: usize) {
        let field = self.kind.backends_field();
        let listed = self
            .rule_mut(index)
            .and_then(|rule| rule.get_mut(field)?.as_array_mut());
        let listed = listed
            .into_iter()
            .flatten()
            .filter_map(Value::as_object_mut);
        for (position, backend) in listed.enumerate() {
            backend.insert(
                "weight".to_owned(),
                json!(if position == stable { 100 } else { 0 }),
            );
        }
    }

    /// Keeps one backend of a rule, and lets it lead to a Service.
    pub(crate) fn redirect(
        &mut self,
        index: usize,
        kept: usize,
        service: &ServiceRef,
    ) -> Option<()> {
        let kind = self.kind;
        let backends = self.rule_mut(index)?.get_mut(kind.backends_field())?;
        let mut only = backends.get(kept)?.clone();
        point(&mut only, kind, service)?;
        *backends = json!([only]);
        Some(())
    }

    /// The Service of the route's namespace that a host of Istio names. Istio completes only hosts without a dot.
    pub(crate) fn service_of<'h>(&self, host: &'h str, domain: &str) -> Option<&'h str> {
        let suffix = format!(".{}.svc.{domain}", self.namespace);
        Some(host.trim_suffix(&suffix)).filter(|name| !name.contains(['.', '*']))
    }
}

/// The value of [`ROUTE_HEADER`] that a rule matches, if it is a twin.
pub(crate) fn twin_value(rule: &Value) -> Option<&str> {
    let mut of_istio = items(rule, "/match").iter();
    let of_istio =
        of_istio.find_map(|matched| text(matched.get("headers")?.get(ROUTE_HEADER)?, "/exact"));
    let mut headers = items(rule, "/matches")
        .iter()
        .flat_map(|matched| items(matched, "/headers"));
    of_istio.or_else(|| {
        text(
            headers.find(|header| text(header, "/name") == Some(ROUTE_HEADER))?,
            "/value",
        )
    })
}

fn point(
    backend: &mut Value,
    kind: RouteKind,
    ServiceRef { name, port, subset }: &ServiceRef,
) -> Option<()> {
    if kind != RouteKind::VirtualService {
        *field(backend, &["name"])? = json!(name);
        *field(backend, &["port"])? = json!(port);
        return Some(());
    }
    let destination = field(backend, &["destination"])?;
    *field(destination, &["host"])? = json!(name);
    if let Some(number) = destination.pointer_mut("/port/number") {
        *number = json!(port);
    }
    match subset {
        Some(subset) => *field(destination, &["subset"])? = json!(subset),
        None => remove(destination, "", "subset"),
    }
    Some(())
}
