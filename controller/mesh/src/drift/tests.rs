use std::sync::Arc;

use ombre_kubernetes::names::CLUSTER_DOMAIN;
use ombre_kubernetes::objects::Listing;
use ombre_kubernetes::status::FaultKind;
use serde_json::{Value, json};

use super::*;
use crate::catalog::{POD, RELEASE};
use crate::manifest::{identity, is, objects};
use crate::testing::{GATEWAY as HTTP, ISTIO, applied, listed, service};

const ROUTER: [&str; 1] = ["router~10.0.0.1~a.b~b.svc.cluster.local"];

/// The example after `init`, with its Services. Only the stable one has a pod.
fn cluster(mesh: Mesh) -> Vec<Value> {
    let route = if mesh == Mesh::Istio { ISTIO } else { HTTP };
    let services = ["checkout", "checkout-candidate"]
        .map(|name| service(name, "{ port: 80 }"))
        .concat();
    let mut all = applied(
        &format!("{route}{services}"),
        &format!("{} --service checkout", mesh.name()),
    );
    let metadata = json!({ "name": "a", "namespace": "shop", "labels": { "kubernetes.io/service-name": "checkout" } });
    all.push(json!({ "apiVersion": "discovery.k8s.io/v1", "kind": "EndpointSlice", "metadata": metadata, "ready": ["a"] }));
    all
}

fn key(object: &Value) -> Key {
    let [.., namespace, name] = identity(object);
    Key::new(namespace, name)
}

fn watched(check: &MeshCheck, all: &[Value]) -> MeshObjects {
    let listing = |kind| {
        let items = all
            .iter()
            .filter(|object| is(kind, object))
            .map(|object| (key(object), Arc::new(object.clone())));
        Listing {
            items: Some(items.collect()),
            failure: None,
        }
    };
    check
        .kinds()
        .iter()
        .map(|kind| (*kind, listing(*kind)))
        .collect()
}

fn inspect(mesh: Mesh, all: &[Value], edit: impl FnOnce(&mut MeshObjects)) -> Option<MeshFinding> {
    let check = MeshCheck {
        mesh,
        domain: CLUSTER_DOMAIN.to_owned(),
    };
    let release = all.iter().find(|object| is(RELEASE, object)).unwrap();
    let binding = Binding::parse(key(release), &release["spec"].to_string(), mesh.proxy()).unwrap();
    let mut objects = watched(&check, all);
    edit(&mut objects);
    check.inspect(&[binding], &objects).into_values().next()
}

#[test]
fn workload_is_routed_to_the_service_that_ombre_creates() {
    let release = "
---
apiVersion: ombre.dev/v1
kind: Release
metadata: { name: checkout, namespace: shop }
spec: { workload: { deployment: checkout, service: { name: checkout, port: 80 } }, rollout: { weight: 5 } }
";
    for (mesh, route) in [(Mesh::Istio, ISTIO), (Mesh::EnvoyGateway, HTTP)] {
        let mut all = applied(
            &format!("{route}{}{release}", service("checkout", "{ port: 80 }")),
            mesh.name(),
        );
        assert!(json!(all).to_string().contains("checkout-ombre"));
        all.push(json!({ "apiVersion": "v1", "kind": "Service", "metadata": { "name": "checkout-ombre", "namespace": "shop" }, "spec": { "ports": [{ "port": 80 }] } }));
        let fault = inspect(mesh, &all, |_| ())
            .unwrap()
            .with_proxies(&[])
            .fault
            .unwrap();
        assert_eq!(<&str>::from(fault.kind), "NoProxy", "{}", fault.message);
    }
}

#[test]
fn drift_is_what_init_would_change() {
    let (istio, gateway) = (Mesh::Istio, Mesh::EnvoyGateway);
    let edited = "edited, added or removed";
    for (mesh, from, to, expected) in [
        (istio, "", "", None),
        (gateway, "", "", None),
        (istio, r#""timeout":"5s""#, r#""timeout":"6s""#, None),
        (
            gateway,
            r#""request":"5s""#,
            r#""request":"6s""#,
            Some(edited),
        ),
        (istio, r#""host":"beta""#, r#""host":"other""#, None),
        (
            istio,
            r#""host":"beta""#,
            r#""host":"checkout""#,
            Some(edited),
        ),
        (
            gateway,
            r#"{"name":"beta","port""#,
            r#"{"name":"checkout","port""#,
            Some(edited),
        ),
        (
            istio,
            r#""host":"checkout","#,
            r#""host":"other","#,
            Some("`istio-system/ombre.shop.checkout` does not match"),
        ),
        (
            istio,
            r#""kind":"EnvoyFilter""#,
            r#""kind":"Gone""#,
            Some("`istio-system/ombre.shop.checkout` is missing"),
        ),
        (
            istio,
            r#""VirtualService","metadata":{"name":"checkout""#,
            r#""Gone","metadata":{"name":"checkout""#,
            Some("patches rules that are gone"),
        ),
        (
            gateway,
            r#""kind":"HTTPRoute""#,
            r#""kind":"Gone""#,
            Some("no rule that ombre can adopt"),
        ),
        (
            istio,
            r#""kind":"WasmPlugin""#,
            r#""kind":"Gone""#,
            Some("--filter-url URL"),
        ),
        (
            gateway,
            r#""kind":"EnvoyExtensionPolicy""#,
            r#""kind":"Gone""#,
            Some("loads the filter into the Gateway `edge/public`"),
        ),
        (
            gateway,
            "gateway.envoyproxy.io/ombre",
            "other",
            Some(edited),
        ),
        (
            gateway,
            "http.rbac",
            "http.cors",
            Some("twins bypass the policies"),
        ),
        (
            gateway,
            r#""filterOrder""#,
            r#""preserveRouteOrder":true,"filterOrder""#,
            Some("turn it off"),
        ),
        (
            gateway,
            "earlyRequestHeaders",
            "lateResponseHeaders",
            Some("lets clients select a twin"),
        ),
        (
            istio,
            r#""host":"checkout","#,
            r#""host":"checkout-candidate","#,
            Some("does not match"),
        ),
    ] {
        let before = listed(&cluster(mesh));
        assert!(before.contains(from), "{from}");
        let after = objects(before.replacen(from, to, 1).as_bytes()).unwrap();
        let fault = inspect(mesh, &after, |_| {})
            .unwrap()
            .with_proxies(&ROUTER)
            .fault;
        let message = fault.map(|fault| fault.message);
        assert_eq!(message.is_some(), expected.is_some(), "{from}: {message:?}");
        assert!(
            message
                .iter()
                .zip(expected)
                .all(|(message, expected)| message.contains(expected)),
            "{from}: {message:?}"
        );
    }
}

#[test]
fn release_needs_a_proxy_of_its_kind_and_knows_its_endpoints() {
    let finding = inspect(Mesh::Istio, &cluster(Mesh::Istio), |_| {}).unwrap();
    for (nodes, expected) in [
        (&[][..], Some(FaultKind::NoProxy)),
        (&["sidecar~a"], Some(FaultKind::NoProxy)),
        (&ROUTER, None),
    ] {
        assert_eq!(
            finding.with_proxies(nodes).fault.map(|fault| fault.kind),
            expected
        );
    }
    assert_eq!(
        Vec::from_iter(finding.endpoints().iter().map(|(_, is_ready)| *is_ready)),
        [true, false]
    );
}

#[test]
fn sidecar_of_another_namespace_does_not_count() {
    let all = applied(&service("checkout", "{ port: 80 }"), "istio");
    let finding = inspect(Mesh::Istio, &all, |_| {}).unwrap();
    for (namespace, expected) in [("shop", None), ("bank", Some(FaultKind::NoProxy))] {
        let node = format!("sidecar~10.0.0.1~a.{namespace}~{namespace}.svc.cluster.local");
        let fault = finding.with_proxies(&[&node]).fault;
        assert_eq!(fault.map(|fault| fault.kind), expected);
    }
}

#[test]
fn nothing_is_said_before_the_lists_unless_one_fails() {
    let all = cluster(Mesh::Istio);
    for (failure, expected) in [
        (None, None),
        (Some("forbidden".to_owned()), Some(FaultKind::Unreadable)),
    ] {
        let finding = inspect(Mesh::Istio, &all, |objects| {
            drop(objects.insert(
                POD,
                Listing {
                    items: None,
                    failure,
                },
            ))
        });
        assert_eq!(
            finding
                .and_then(|finding| finding.with_proxies(&ROUTER).fault)
                .map(|fault| fault.kind),
            expected
        );
    }
}
