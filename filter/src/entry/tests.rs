use ombre_plan::decisions::DecisionTable;
use ombre_plan::document::Revision;
use ombre_plan::switches::Switches;

use super::*;
use crate::host::ExchangeText;
use crate::host::fake::FakeHost;
use crate::stream::{Edited, Flow};
use crate::worker::Worker;
use crate::worker::tests::plan;

const POLICY: &str = "
apiVersion: ombre/v1
services:
  - name: shop
    routes: [{ name: plain, path: /plain }, { name: old, path: /old, rewrite: /plain }]
    versions: [{ name: v1, cluster: shop_v1 }, { name: v2, cluster: shop_v2 }]
    default: v1
    unit: [{ header: x-user-id }, mint]
    rollout: { candidate: v2, weight: 0.001 }
";

fn by_match() -> Form {
    Form::Match(Token("secret".to_owned()))
}

/// Decides a request, answers it with these headers, and returns the host.
fn exchange(policy: Option<&str>, path: &str, sent: &[(&str, &str)]) -> FakeHost {
    let request = [(":method", "GET"), (":path", path), (":authority", "a")];
    let host = FakeHost::with_request(&[&request, sent].concat());
    let mut worker = Worker::new(host, Switches::default());
    if let Some(policy) = policy {
        let active = &mut worker.documents.active;
        active.replace(plan(policy), Revision::new(1), DecisionTable::default());
    }
    worker.on_request_headers_in(&by_match());
    let mut responses = PendingResponses::default();
    if let Some(headers) = worker.take_response() {
        responses.keep(7, headers);
    }
    worker.host.add_response_header(b"set-cookie", b"cart=1");
    worker
        .host
        .add_response_header(b"x-ombre-decision", b"next hop");
    responses.on_response_headers(&worker.host, 7);
    worker.host
}

fn last_edit(host: &FakeHost, name: &str) -> Option<Option<String>> {
    let edits = host.edits.borrow();
    let (_, value) = edits.iter().rfind(|(known, _)| known == name)?;
    Some(value.as_ref().map(|it| String::from_utf8_lossy(it).into()))
}

#[test]
fn forged_headers_are_replaced_or_removed() {
    for (name, policy, path, route) in [
        (
            "in a route",
            Some(POLICY),
            "/plain",
            Some("secret/shop/shop_v1"),
        ),
        ("outside the routes", Some(POLICY), "/other", None),
        ("with a rewrite", Some(POLICY), "/old", None),
        ("before the first policy", None, "/plain", None),
    ] {
        let forged = [
            "x-ombre-route",
            "x_ombre_route",
            "x-ombre_color",
            "x-ombre-cluster",
        ];
        let host = exchange(policy, path, &forged.map(|it| (it, "secret/shop/shop_v2")));
        let expected = Some(route.map(str::to_owned));
        assert_eq!(last_edit(&host, forged[0]), expected, "{name}");
        for header in &forged[1..] {
            assert_eq!(last_edit(&host, header), Some(None), "{name}: {header}");
        }
        assert_eq!(last_edit(&host, ":path"), None, "{name}");
    }
}

#[test]
fn response_keeps_the_cookies_of_the_application() {
    let host = exchange(Some(POLICY), "/plain", &[]);
    let response = host.response.borrow();
    let values = |name| Vec::from_iter(response.iter().filter(|it| it.0 == name).map(|it| &it.1));
    assert!(
        matches!(values("set-cookie")[..], [own, _] if own == "cart=1"),
        "{response:?}"
    );
    assert!(
        matches!(values("x-ombre-decision")[..], [one] if one.starts_with("route=plain")),
        "{response:?}"
    );
    assert_eq!(last_edit(&host, "x-ombre-set-cookie"), None);
}

#[test]
fn service_can_ask_for_the_routing_header_alone() {
    let policy = POLICY.replace("path: /plain }", "path: /plain, caching: untouched }");
    let policy = format!("{policy}    headers: {{ send: routing }}\n");
    let host = exchange(Some(&policy), "/plain", &[("x-user-id", "7")]);
    let edited = Vec::from_iter(host.edits.take().into_iter().map(|it| it.0));
    assert_eq!(edited, ["x-ombre-route"]);
    assert_eq!(
        host.response.borrow().len(),
        2,
        "only those of the upstream"
    );
}

#[test]
fn specifier_gets_a_header_only_to_leave_its_fallback() {
    let policy = POLICY.replace(", rewrite: /plain", "") + "    bind: [shop_v1]\n";
    let form = Form::Specifier(Token("secret".to_owned()));
    let (user, forged) = (("x-user-id", "7"), ("x-ombre-route", "secret/shop_v1"));
    let written = Some(Some("secret/shop_v1".to_owned()));
    for (name, cluster, sent, route, edited) in [
        ("fallback", "shop_v1", user, None, Edited::Headers),
        (
            "other version",
            "shop_v2",
            user,
            written.clone(),
            Edited::Destination,
        ),
        ("forged", "shop_v1", forged, written, Edited::Destination),
    ] {
        let host = FakeHost::with_request(&[(":method", "POST"), (":path", "/plain"), user, sent]);
        host.texts.replace(vec![(ExchangeText::Cluster, cluster)]);
        let mut worker = Worker::new(host, Switches::default());
        let active = &mut worker.documents.active;
        active.replace(plan(&policy), Revision::new(1), DecisionTable::default());
        assert_eq!(
            worker.on_request_headers_in(&form),
            Flow::Continue(edited),
            "{name}"
        );
        assert_eq!(last_edit(&worker.host, "x-ombre-route"), route, "{name}");
    }
}
