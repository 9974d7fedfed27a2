use super::*;
use crate::document::parse;
use crate::text::rewritten;

const ANCHORS: &str = r#"
static_resources:
  listeners:
  - name: first
    filter_chains:
    - filters: &shared
      - typed_config:
          '@type': >-
            type.googleapis.com/envoy.extensions.filters.network.http_connection_manager.v3.HttpConnectionManager
          route_config:
            request_headers_to_remove: [ x-a ]   # inline
            virtual_hosts:
            - domains: "*"
              routes:
              -   # on the next line
                match: {prefix: "/a"}
                route: &action {cluster: "shop"}  # quoted
              - {match: {prefix: /b}, route: *action}
              - match: {prefix: /c}
                route:
                  cluster: 'shop'   # first key
                  timeout:
          http_filters:
          # The last one.
          - &router
            name: envoy.filters.http.router
  - {name: second, filter_chains: [{filters: *shared}]}
  clusters:
  - name: shop
    note: |
      # no comment
      text"#;

#[test]
fn removal_restores_the_text_however_it_is_written() {
    let route = "- match: { prefix: / }";
    let decimal = format!(
        "- request_headers_to_add: [{{ header: {{ key: api, value: 1.10 }} }}]\n{:26}match: {{ prefix: / }}",
        ""
    );
    let camel = PLAIN
        .replace("route_config", "routeConfig")
        .replace("virtual_hosts", "virtualHosts")
        .replace("static_resources", "staticResources");
    let (value, camel_value) = (parse(PLAIN).unwrap(), parse(&camel).unwrap());
    for (name, text) in [
        ("plain", PLAIN.to_owned()),
        ("no last line break", PLAIN.trim_end().to_owned()),
        (
            "from Windows",
            format!("\u{feff}{}", PLAIN.replace('\n', "\r\n")),
        ),
        (
            "comments with accents",
            PLAIN.replace(route, &format!("# caf\u{e9}\n{:24}{route} # \u{e9}", "")),
        ),
        ("camel case", camel),
        ("numbers with a point", PLAIN.replace("01 }", "01.0 }")),
        (
            "ignored key",
            format!(
                "!ignore anchors:\n  - &all [\"*\"]\n{}",
                PLAIN.replace("[\"*\"]", "*all")
            ),
        ),
        ("decimal", PLAIN.replace(route, &decimal)),
        ("JSON", format!("{camel_value:#}")),
        ("JSON with tabs", format!("{value:#}").replace("  ", "\t")),
        ("JSON in a line", value.to_string()),
        (
            "one item for a list",
            PLAIN.replace(route, "  match: { prefix: / }"),
        ),
        ("anchors", format!("{ANCHORS}\n")),
    ] {
        let found = adopt(&text);
        assert!(
            routes(&found.envoy)
                .split(' ')
                .all(|route| route.contains('>')),
            "{name}: {}",
            found.envoy
        );
        assert!(!found.notes.contains("anew"), "{name}: {}", found.envoy);
        if name.starts_with("JSON") {
            serde_json::from_str::<Value>(&found.envoy).expect(name);
        }
        let plain = run(Command::Remove, &found.envoy, &found.policy).unwrap();
        assert_eq!(plain.envoy, text, "{name}");
    }
}

#[test]
fn shared_anchors_stay_shared() {
    let found = adopt(&format!("{ANCHORS}\n")).envoy;
    assert!(
        found.contains("*shared")
            && found.contains("*action")
            && found.matches("FAIL_OPEN").count() == 1,
        "{found}"
    );
}

#[test]
fn text_follows_the_value() {
    for (name, before, wanted, after) in [
        (
            "alias parts from its anchor",
            "a: &x {k: v}\nb: *x\n",
            "{a: {k: w}, b: {k: v}}",
            "a: &x {k: w}\nb: { k: v }\n",
        ),
        (
            "merged key is overridden",
            "a: &x {k: v}\nb:\n  <<: *x\n",
            "{a: {k: v}, b: {k: w}}",
            "a: &x {k: v}\nb:\n  <<: *x\n  k: w\n",
        ),
        (
            "anchor is removed",
            "z: 1\na: &x {k: v}\nb: *x\n",
            "{z: 1, b: {k: v}}",
            "z: 1\nb: { k: v }\n",
        ),
        (
            "first key of an item",
            "- a: 1\n  b: 2\n  c: 3\n",
            "[{c: 3}]",
            "- c: 3\n",
        ),
        (
            "comments go with their item",
            "l:\n  - a\n  # of b\n  - b\n  - c # stays\n",
            "{l: [a, c]}",
            "l:\n  - a\n  - c # stays\n",
        ),
        (
            "flow",
            "l: [a, b, c, d]\n",
            "{l: [x, c, e]}",
            "l: [ x, c, e]\n",
        ),
        (
            "empty list",
            "l: []\nm:\n",
            "{l: [a], m: [b]}",
            "l: [a]\nm: [b]\n",
        ),
        (
            "words that are no texts",
            "a: b\n",
            "{a: \"no\", c: \"1e3\"}",
            "a: \"no\"\nc: \"1e3\"\n",
        ),
    ] {
        assert_eq!(
            rewritten(before, &parse(wanted).unwrap()).as_deref(),
            Some(after),
            "{name}"
        );
    }
}

#[test]
fn socket_path_is_quoted_for_lua() {
    let socket = "/a \"b\\/\u{e9}1/delivery.sock".to_owned();
    let cluster = Installation {
        socket,
        ..Installation::default()
    }
    .controller("c");
    assert!(
        block(&cluster).contains(r#"io.open("/a \034b\092/\195\1691/last-known", "rb")"#),
        "{cluster}"
    );
}
