//! The policy of a scenario.

use std::net::SocketAddr;

use json_patch::merge;
use serde_json::{Value, json};

use super::scenario::{MEMBER, Scenario, Service, Setup};

impl Scenario {
    /// What `ombre init --canary` writes, with a second API version that fails over. `peers` is the address of
    /// the [`Peers`](super::peers::Peers).
    pub fn policy(&self, peers: SocketAddr) -> String {
        let services = self
            .services
            .iter()
            .map(|it| self.service_policy(it, peers));
        json!({ "apiVersion": "ombre/v1", "services": Vec::from_iter(services) }).to_string()
    }

    fn service_policy(&self, Service { name, fields, .. }: &Service, peers: SocketAddr) -> Value {
        let mut service = json!({
            "name": name,
            "versions": [
                { "name": "home", "cluster": name },
                { "name": "canary", "cluster": format!("{name}_canary") },
            ],
            "default": "home",
            "rollout": {
                "slots": ["home", "canary"], "home": "home", "weight": 10, "within": "5m",
                "pin_pages": true, "on_no_traffic": "withdraw",
            },
            "degrade": { "json": true, "rescue": {} },
            "local_breaker": true,
        });
        if name != MEMBER {
            self.add_api(name, &mut service);
        }
        if self.has_score {
            service["degrade"]["score"] = json!({ "qps": { "full": 20 } });
        }
        if let Some(cap) = self.cap {
            service["rollout"]["steps"] = json!([cap]);
        }
        if self.is_group {
            service["rollout"]["group"] = json!("store");
            service["degrade"] = json!({});
        }
        merge(&mut service, &self.setup.fields(peers));
        for fields in fields {
            let fields = &fields.replace("PEERS", &peers.to_string());
            merge(&mut service, &serde_saphyr::from_str(fields).unwrap());
        }
        service
    }

    /// Adds what a member leaves to its front.
    fn add_api(&self, name: &str, service: &mut Value) {
        service["bind"] = json!([name]);
        service["detect"] = json!(["accept", "path"]);
        service["routes"] = json!([
            { "name": format!("{name}-api"), "hosts": [name], "path": "/api/{version}/{*rest}" },
        ]);
        service["unit"] = json!([{ "header": "x-user-id" }, "mint"]);
        let mut v2 = match self.member().filter(|_| name == self.services[0].name) {
            Some(member) => json!({ "name": "v2", "member": member.name }),
            None => json!({ "name": "v2", "cluster": format!("{name}_v2") }),
        };
        if !self.without_failover {
            v2["degrade_to"] = json!("stable");
        }
        let versions = service["versions"].as_array_mut().unwrap();
        for slot in versions.iter_mut() {
            slot["api"] = json!("v1");
        }
        versions.push(v2);
    }
}

impl Setup {
    fn fields(self, peers: SocketAddr) -> Value {
        let apply = format!("http://{peers}/apply");
        match self {
            Self::Init => json!({}),
            Self::NoDeadline => json!({
                "rollout": { "within": null, "on_no_traffic": null, "steps": [10, 50, 100], "hold": "1m" },
            }),
            Self::Statistics => json!({
                "degrade": { "evidence": { "source": "statistics" }, "json": null, "rescue": null },
                "local_breaker": null,
            }),
            Self::SyncLog => json!({
                "rollout": { "pin_pages": null },
                "degrade": { "sync_log": { "apply_urls": { "home": apply, "canary": apply } }, "rescue": null },
                "local_breaker": null,
            }),
        }
    }
}
