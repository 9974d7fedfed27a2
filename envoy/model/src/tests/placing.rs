use super::*;

fn jwt(provider: Value) -> Value {
    let claims = json!([{ "claim_name": "role", "header_name": "x-role" }, { "claim_name": "sub", "header_name": "X-Subject" }]);
    filter(
        "jwt_authn",
        json!({ "providers": { "idp": with(provider, "claim_to_headers", claims) } }),
    )
}

fn mutation(header: &str) -> Value {
    json!({ "mutations": { "request_mutations": [{ "append": { "header": { "key": header } } }] } })
}

#[test]
fn filter_is_last_unless_the_route_could_change() {
    let matching =
        |field: &str, value: Value| with(route("/", "a"), &format!("match.{field}"), value);
    let by_role = || matching("headers", json!([{ "name": "X-Role" }]));
    let by_path = || route("/admin", "a");
    let by_metadata =
        |namespace: &str| matching("dynamic_metadata", json!([{ "filter": namespace }]));
    let overriding =
        |route, name: &str, config| with(route, &format!("typed_per_filter_config.{name}"), config);
    let lua = |code: &str, clears: bool| {
        filter(
            "lua",
            json!({ "clear_route_cache": clears, "default_source_code": { "inline_string": code } }),
        )
    };
    let (edit, clearing) = (
        "h:headers():add('x-role', 'a')",
        json!({ "clear_route_cache": true }),
    );
    let optional = with(
        jwt(clearing.clone()),
        "typed_config.rules",
        json!([{ "requires": { "allow_missing": {} } }]),
    );
    let [http, grpc] =
        ["http_service", "grpc_service"].map(|kind| filter("ext_authz", json!({ kind: {} })));
    let wrapped = json!({ "name": "wrapper", "typed_config": { "extension_config": filter("header_mutation", mutation("x-role")) } });
    let bare = |kind| filter(kind, json!({}));
    for (name, earlier, first_route, is_last) in [
        ("bridge", bare("grpc_web"), by_path(), true),
        (
            "bridge and gRPC match",
            bare("grpc_web"),
            matching("grpc", json!({})),
            false,
        ),
        (
            "transcoder clears",
            bare("grpc_json_transcoder"),
            by_path(),
            true,
        ),
        (
            "transcoder keeps the route",
            filter(
                "grpc_json_transcoder",
                json!({ "match_incoming_request_route": true }),
            ),
            by_path(),
            false,
        ),
        (
            "other header",
            filter("header_mutation", mutation("x-other")),
            by_role(),
            true,
        ),
        (
            "matched header",
            filter("header_mutation", mutation("x-role")),
            by_role(),
            false,
        ),
        (
            "mutation of a route",
            bare("header_mutation"),
            overriding(by_role(), "header_mutation", mutation("x-role")),
            false,
        ),
        ("wrapped mutation", wrapped.clone(), by_role(), false),
        ("wrapped mutation and paths", wrapped, by_path(), true),
        ("claims and paths", jwt(json!({})), by_path(), true),
        ("matched claim", jwt(json!({})), by_role(), false),
        (
            "matched claim, cleared",
            jwt(clearing.clone()),
            by_role(),
            true,
        ),
        (
            "forged claim is removed uncleared",
            optional,
            by_role(),
            false,
        ),
        (
            "token is removed",
            jwt(json!({})),
            matching("headers", json!([{ "name": "authorization" }])),
            false,
        ),
        (
            "authorization and paths",
            http.clone(),
            overriding(by_path(), "ext_authz", json!({ "disabled": true })),
            true,
        ),
        ("authorization and headers", http.clone(), by_role(), false),
        (
            "authorization clears",
            with(http, "typed_config.clear_route_cache", json!(true)),
            by_role(),
            true,
        ),
        ("gRPC authorization", grpc.clone(), by_path(), true),
        (
            "gRPC authorization of some routes",
            grpc,
            overriding(by_path(), "ext_authz", json!({ "disabled": true })),
            false,
        ),
        ("processor", bare("ext_proc"), by_path(), false),
        (
            "processor clears",
            filter("ext_proc", json!({ "route_cache_action": "CLEAR" })),
            by_path(),
            true,
        ),
        ("Lua clears", lua(edit, true), by_role(), true),
        ("Lua does not clear", lua(edit, false), by_role(), false),
        ("Lua leaves the path", lua(edit, false), by_path(), true),
        (
            "Lua sets metadata",
            lua("h:streamInfo():dynamicMetadata()", true),
            by_metadata("a"),
            false,
        ),
        ("wasm clears", bare("wasm"), by_role(), true),
        (
            "matched metadata",
            filter(
                "set_metadata",
                json!({ "metadata": [{ "metadata_namespace": "a" }] }),
            ),
            by_metadata("a"),
            false,
        ),
        (
            "other metadata",
            filter(
                "set_metadata",
                json!({ "metadata": [{ "metadata_namespace": "a" }] }),
            ),
            by_metadata("b"),
            true,
        ),
        (
            "default namespace",
            bare("header_to_metadata"),
            by_metadata("envoy.filters.http.header_to_metadata"),
            false,
        ),
        ("unknown filter", bare("golang"), by_path(), false),
        (
            "unknown filter, nothing to select",
            bare("golang"),
            route("/", "a"),
            true,
        ),
        (
            "checks of a route",
            bare("rbac"),
            overriding(by_role(), "rbac", json!({})),
            true,
        ),
    ] {
        let own = earlier["name"].as_str().unwrap().to_owned();
        let found = adopt(&envoy_of(
            &[],
            &[manager(
                &[bare("cors"), earlier],
                &json!([first_route, route("/", "a")]),
            )],
        ));
        let (expected, note) = if is_last {
            (
                format!("cors {own} ombre router"),
                "the filter is last in listener `l0`".to_owned(),
            )
        } else {
            (
                format!("cors ombre select_route {own} router"),
                format!("listener `l0`: the filter is placed before `{own}`"),
            )
        };
        assert_eq!(
            filters(&found.envoy).replace("select_route ombre", "ombre"),
            expected,
            "{name}"
        );
        assert!(found.notes.contains(&note), "{name}: {}", found.notes);
    }
}

#[test]
fn route_is_selected_after_a_filter_that_clears_it() {
    let clearing = json!({ "clear_route_cache": true });
    for (earlier, is_selected) in [
        (filter("lua", json!({})), true),
        (filter("grpc_json_transcoder", json!({})), true),
        (jwt(clearing), true),
        (jwt(json!({})), false),
        (filter("grpc_web", json!({})), false),
    ] {
        let text = envoy_of(&[], &[manager(&[earlier], &json!([route("/", "a")]))]);
        let found = adopt(&text);
        assert_eq!(
            filters(&found.envoy).ends_with("select_route ombre router"),
            is_selected,
            "{text}"
        );
        assert_eq!(
            run(Command::Remove, &found.envoy, &found.policy)
                .unwrap()
                .envoy,
            text
        );
    }
    let found = adopt(&envoy_of(
        &[],
        &[manager(
            &[filter("cors", json!({}))],
            &json!([route("/", "a")]),
        )],
    ));
    let updated = run(
        Command::Update,
        &found.envoy.replace("cors", "lua"),
        &found.policy,
    )
    .unwrap();
    assert_eq!(filters(&updated.envoy), "lua select_route ombre router");
}

#[test]
fn unit_is_the_user_that_the_filter_sees() {
    let by_role = with(
        route("/", "a"),
        "match.headers",
        json!([{ "name": "x-role" }]),
    );
    for (first, unit) in [(route("/a", "a"), "x-subject"), (by_role, "x-user-id")] {
        let found = adopt(&envoy_of(
            &[],
            &[manager(&[jwt(json!({}))], &json!([first, route("/", "a")]))],
        ));
        assert!(
            found
                .policy
                .contains(&format!("unit: [{{ header: {unit} }}, mint]")),
            "{}",
            found.policy
        );
    }
}

#[test]
fn later_edits_move_the_filter_only_forward() {
    let by_header = |name: &str| with(route("/", "a"), "match.headers", json!([{ "name": name }]));
    let earlier = [
        filter("header_mutation", mutation("x-role")),
        filter("grpc_stats", json!({})),
    ];
    let found = adopt(&envoy_of(
        &[],
        &[manager(
            &earlier,
            &json!([by_header("x-other"), route("/", "a")]),
        )],
    ));
    assert_eq!(
        filters(&found.envoy),
        "header_mutation ombre grpc_stats router"
    );
    let moved = run(
        Command::Update,
        &found.envoy.replace("x-other", "x-role"),
        &found.policy,
    )
    .unwrap();
    assert_eq!(
        filters(&moved.envoy),
        "ombre select_route header_mutation grpc_stats router"
    );
    let back = run(
        Command::Update,
        &moved.envoy.replace("name: x-role", "name: x-other"),
        &found.policy,
    )
    .unwrap();
    assert_eq!(filters(&back.envoy), filters(&moved.envoy));
    assert!(
        back.notes.contains("directly before `grpc_stats`"),
        "{}",
        back.notes
    );
}

#[test]
fn checks_of_routes_follow_a_filter_that_edits_cookies() {
    let by_cookie = with(
        route("/", "a"),
        "match.headers",
        json!([{ "name": "cookie" }]),
    );
    let table = json!([
        with(by_cookie, "typed_per_filter_config.rbac", json!({})),
        route("/", "a")
    ]);
    let found = adopt(&envoy_of(
        &[],
        &[manager(&[filter("rbac", json!({}))], &table)],
    ));
    assert_eq!(filters(&found.envoy), "rbac ombre router");
    let editing = run(
        Command::Update,
        &found.envoy,
        &found.policy.replace("send: routing", "send: all"),
    )
    .unwrap();
    assert_eq!(filters(&editing.envoy), "ombre select_route rbac router");
}

#[test]
fn route_that_is_selected_after_an_edit_keeps_it() {
    let by_role = with(
        route("/", "a"),
        "match.headers",
        json!([{ "name": "x-role" }]),
    );
    let table = json!([by_role, route("/", "b")]);
    let [lua, rbac] = ["lua", "rbac"].map(|kind| filter(kind, json!({})));
    let edits = filter("header_mutation", mutation("x-role"));
    for (earlier, expected) in [
        (
            vec![lua.clone(), edits.clone()],
            "ombre select_route lua header_mutation router",
        ),
        (
            vec![lua, rbac, edits],
            "lua rbac select_route ombre select_route header_mutation router",
        ),
    ] {
        let found = adopt(&envoy_of(&[], &[manager(&earlier, &table)]));
        assert_eq!(filters(&found.envoy), expected);
    }
}

#[test]
fn route_is_not_selected_by_a_forged_claim_header() {
    let by_header = |name: &str| with(route("/", "a"), "match.headers", json!([{ "name": name }]));
    let earlier = [filter("lua", json!({})), jwt(json!({}))];
    let table = json!([by_header("x-role"), route("/", "b")]);
    let text = envoy_of(&[], &[manager(&earlier, &table)]);
    let expected = "ombre select_route lua jwt_authn router";
    assert_eq!(filters(&adopt(&text).envoy), expected);

    // Without claim headers the filter stands between the two, and `init` moves it once there are some.
    let table = json!([
        by_header("authorization"),
        by_header("x-role"),
        route("/", "b")
    ]);
    let text = envoy_of(&[], &[manager(&earlier, &table)]);
    let found = adopt(&text.replace("claim_to_headers", "unused"));
    assert_eq!(
        filters(&found.envoy),
        "lua select_route ombre select_route jwt_authn router"
    );
    let edited = found.envoy.replace("unused", "claim_to_headers");
    let moved = run(Command::Update, &edited, &found.policy).unwrap();
    assert_eq!(filters(&moved.envoy), expected);
}

#[test]
fn rewrite_from_a_route_without_the_filter_is_named() {
    let plain = json!([route("/", "a")]);
    let disabled = json!({ "ombre": { "disabled": true } });
    let exempt = json!([
        with(route("/old", "b"), "typed_per_filter_config", disabled),
        route("/", "a")
    ]);
    for (kind, table, is_named) in [
        ("lua", &exempt, true),
        ("rbac", &exempt, false),
        ("lua", &plain, false),
    ] {
        let found = adopt(&envoy_of(
            &[],
            &[manager(&[filter(kind, json!({}))], table)],
        ));
        assert_eq!(
            found.notes.contains("first route"),
            is_named,
            "{kind}: {}",
            found.notes
        );
    }
}

#[test]
#[rustfmt::skip]
fn filter_follows_a_server_that_cannot_change_the_route() {
    let http = |allowed: &str| format!("http_service: {{ allowed_upstream_headers: {{ patterns: [{allowed}] }} }}");
    let rules = |rules: &str| format!("mutation_rules: {{ {rules} }}");
    for (kind, config, header, setting) in [
        ("ext_authz", http("{ exact: x-user-id }, { prefix: x-auth- }"), "upgrade", None),
        ("ext_authz", http("{ safe_regex: { regex: '.*' } }"), "upgrade", Some("upgrade")),
        // It can still remove the header.
        ("ext_authz", http("{ exact: x-user-id }"), "x-role", Some("x-role")),
        ("ext_authz", "grpc_service: {}".to_owned(), "upgrade", Some("upgrade")),
        ("ext_proc", rules("disallow_expression: { regex: ':path|x-.*' }"), "upgrade", Some("upgrade|:path|x-.*")),
        ("ext_proc", rules(""), "upgrade", Some("upgrade|:path")),
        ("ext_proc", rules("disallow_all: true, allow_expression: { regex: ^x-user-id$ }"), "upgrade", None),
        ("ext_proc", rules("disallow_all: true, allow_expression: { regex: 'x-.*' }"), "x-role", Some("x-role|:path")),
    ] {
        let matching = with(route("/ws", "a"), "match.headers", json!([{ "name": header }]));
        let place = |config: &Value| adopt(&envoy_of(&[], &[manager(&[filter(kind, config.clone())], &json!([matching, route("/", "a")]))]));
        let mut config: Value = serde_saphyr::from_str(&config).unwrap();
        if let Some(regex) = setting {
            let notes = place(&config).notes;
            assert!(notes.contains("that unit is lost") && notes.contains(&format!("\"{regex}\"")), "{notes}");
            let advice = notes.split("set its `").nth(1).unwrap().split('`').next().unwrap();
            let advice: serde_json::Map<String, Value> = serde_saphyr::from_str(advice).unwrap();
            config.as_object_mut().unwrap().extend(advice);
        }
        assert!(filters(&place(&config).envoy).ends_with("ombre router"), "{config}");
    }
}
