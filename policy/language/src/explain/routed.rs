//! Explains requests of bound services, which only the cluster of Envoy's route assigns to them.

use ombre_plan::active::PlanSnapshot;
use ombre_plan::targeting::{Client, KnownClient};

use super::{Explanation, Question, calls, explain_for, step};

/// A client whose request Envoy has routed.
struct RoutedClient<'a> {
    client: &'a KnownClient,
    cluster: &'a str,
}

/// Explains a request whose route in Envoy leads to `cluster`. Without a cluster, a request that matches no route is
/// taken for one of the bound service, if the policy has only one that is behind no other.
pub fn explain_routed(
    plan: &PlanSnapshot,
    question: &Question,
    client: &KnownClient,
    cluster: Option<&str>,
) -> Explanation {
    explain_visible(plan, question, client, cluster, &|_| true)
}

/// The same for a reader who may see only some of the services behind that of the request.
pub fn explain_visible(
    plan: &PlanSnapshot,
    question: &Question,
    client: &KnownClient,
    cluster: Option<&str>,
    is_visible: &dyn Fn(&str) -> bool,
) -> Explanation {
    let explain = |cluster| {
        let client = RoutedClient { client, cluster };
        let mut explanation = explain_for(plan, question, &client);
        for (service, outcome) in calls::outcomes(plan, question, &client) {
            if is_visible(&service) {
                explanation.add_step("calls", format!("{service}: {outcome}"));
            }
        }
        explanation
    };
    let mut explanation = explain(cluster.unwrap_or_default());
    if explanation.decision != "pass" || !plan.binds_clusters() {
        return explanation;
    }
    let mut bound = plan
        .bound_services()
        .filter(|service| !plan.is_inner_service(&service.name));
    let only = bound.next().filter(|_| bound.next().is_none());
    let default = only.and_then(|service| service.versions.get(usize::from(service.default)));
    match (cluster, default) {
        (Some(cluster), _) => {
            explanation.summary = format!(
                "no service is bound to `{}`, and no route matches: ombre leaves the request alone",
                cluster.escape_debug()
            );
        }
        (None, Some(default)) => {
            explanation = explain(&default.cluster);
            let found = format!("assumed: Envoy's route leads to {}", default.cluster);
            explanation.steps.insert(0, step("cluster", found));
        }
        (None, None) => {
            "Envoy's route decides which service takes the request: name the cluster that it leads to (`--cluster`)"
                .clone_into(&mut explanation.summary);
        }
    }
    explanation
}

impl Client for RoutedClient<'_> {
    fn address(&self, buffer: &mut Vec<u8>) {
        self.client.address(buffer);
    }

    fn metadata(&self, buffer: &mut Vec<u8>) {
        self.client.metadata(buffer);
    }

    fn cluster(&self) -> &[u8] {
        self.cluster.as_bytes()
    }
}
