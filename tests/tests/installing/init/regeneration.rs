//! The output of `ombre init` follows from the original, the policy and the remembered flags.

use std::process::Command;
use std::time::SystemTime;

use ombre_tests::binaries;

use super::*;

const OUTPUT: &str = "ombre-envoy.yaml";
const CANARY: [&str; 2] = ["--canary", "shop=next:80"];

async fn site() -> Result<Site> {
    let site = Site::new(&["shop", "mail_box", "a_v1", "a_v2"]).await?;
    let clusters = ["a_v1", "a_v2"].map(|name| json!({ "name": name, "weight": 1 }));
    let weights = json!({ "runtime_key_prefix": "split", "clusters": clusters });
    let weighted =
        json!({ "match": { "prefix": "/a" }, "route": { "weighted_clusters": weights } });
    site.route(&json!([
        route("/shop", "shop"),
        route("/mail", "mail_box"),
        weighted
    ]))?;
    Ok(site)
}

fn has(site: &Site, name: &str, text: &str) -> Result<usize> {
    Ok(site.read(name)?.matches(text).count())
}

fn says(site: &Site, options: &[&str], expected: &str) -> Result<()> {
    let answer = site.init("envoy.yaml", options)?;
    let text = format!("{}{}", answer["notes"], answer["warnings"]);
    ensure!(text.contains(expected), "no `{expected}` in {text}");
    Ok(())
}

#[tokio::test]
async fn canary_follows_its_cluster_in_a_fresh_checkout() -> Result<()> {
    let site = site().await?;
    site.init("envoy.yaml", &CANARY)?;
    for options in [&CANARY[..], &[]] {
        ensure!(site.init("envoy.yaml", options)?["written"] == json!([]));
    }
    site.edit(
        "envoy.yaml",
        "    name: shop\n",
        "    name: shop\n    connect_timeout: 7s\n",
    )?;
    site.init("envoy.yaml", &["--canary", "shop=other:80"])?;
    ensure!(has(&site, OUTPUT, "connect_timeout")? == 2 && has(&site, OUTPUT, "next")? == 0);

    site.edit("policy.yaml", "weight: 10", "weight: 5")?;
    for name in [OUTPUT, "ombre.wasm", "ombre-init.sum"] {
        fs::remove_file(site.path(name))?;
    }
    site.init("envoy.yaml", &[])?;
    ensure!(
        has(&site, OUTPUT, "address: other")? == 1 && has(&site, "policy.yaml", "weight: 5")? == 1
    );
    fs::remove_file(site.path("ombre-init.yaml"))?;
    says(&site, &[], "derive it with --canary")
}

#[tokio::test]
async fn only_named_services_are_adopted() -> Result<()> {
    let site = site().await?;
    site.refuses(
        &["--service", "mial"],
        "name one of `shop`, `mail_box`, `a`",
    )?;
    site.refuses(&["--canary", "a_v1=next:80"], "leads only to this cluster")?;
    for (options, services, rollouts) in [
        (["--service", "mail_box"], 1, 0),
        (CANARY, 2, 1),
        (["--canary", "mail_box=next:81"], 2, 2),
    ] {
        site.init("envoy.yaml", &options)?;
        ensure!(has(&site, OUTPUT, "cluster_specifier_plugin:")? == services);
        ensure!(has(&site, "policy.yaml", "within:")? == rollouts);
        ensure!(has(&site, OUTPUT, "runtime_key_prefix")? == 1);
    }
    site.init("envoy.yaml", &["--service", "a"])?;
    site.refuses(&["--canary", "a_v1=next:80"], "finish that release")?;
    for (options, has_diff) in [(&[][..], false), (&["--diff"], true)] {
        let mut init = Command::new(binaries::ombre()?);
        let output = init
            .arg("init")
            .args(options)
            .current_dir(site.path(""))
            .output()?;
        let text = String::from_utf8(output.stdout)?;
        ensure!(
            text.contains("is up to date") && text.contains("@@") == has_diff,
            "{text}"
        );
    }
    Ok(())
}

#[tokio::test]
async fn hand_edit_is_never_lost_silently() -> Result<()> {
    for output_is_newer in [false, true] {
        let site = site().await?;
        site.init("envoy.yaml", &CANARY)?;
        site.edit(OUTPUT, "address: next", "address: by-hand")?;
        says(&site, &[], "`ombre-envoy.yaml` was edited by hand")?;
        site.refuses(&["--node", "edge"], "was edited by hand")?;
        site.edit("envoy.yaml", "/mail", "/post")?;
        if output_is_newer {
            site.edit(OUTPUT, "by-hand", "by-hand")?;
        }
        site.refuses(&[], "was edited by hand")?;
        says(&site, &["--force"], "kept as `ombre-envoy.yaml.bak`")?;
        ensure!(has(&site, OUTPUT, "/post")? == 1 && has(&site, OUTPUT, "by-hand")? == 0);
        site.init("envoy.yaml", &["--node", "edge"])?;
        ensure!(has(&site, "ombre-envoy.yaml.bak", "by-hand")? == 1);
    }
    Ok(())
}

#[tokio::test]
async fn remote_controller_of_an_earlier_release_is_kept() -> Result<()> {
    let site = site().await?;
    let remote = ["--controller", "ombre.test:8601"];
    site.init("envoy.yaml", &remote)?;
    for name in ["ombre-init.yaml", "ombre-init.sum"] {
        fs::remove_file(site.path(name))?;
    }
    fs::File::open(site.path("envoy.yaml"))?.set_modified(SystemTime::UNIX_EPOCH)?;
    says(&site, &[], "differs from what `envoy.yaml` gives")?;
    site.edit("envoy.yaml", "/mail", "/post")?;
    site.refuses(&[], "move any hand edit")?;
    site.init("envoy.yaml", &remote)?;
    ensure!(has(&site, OUTPUT, "/post")? == 1 && has(&site, OUTPUT, "ombre.test")? == 1);
    Ok(())
}

#[tokio::test]
async fn routes_do_not_return_to_a_retired_cluster() -> Result<()> {
    let site = site().await?;
    site.init("envoy.yaml", &["--service", "shop"])?;
    site.edit("policy.yaml", "cluster: shop", "cluster: a_v2")?;
    site.init("envoy.yaml", &[])?;
    site.edit("policy.yaml", "bind: [shop]", "bind: [a_v2]")?;
    says(&site, &[], "no longer lead to the default cluster of shop")?;
    ensure!(has(&site, OUTPUT, "cluster_specifier_plugin: shop")? == 1);
    Ok(())
}

#[tokio::test]
async fn what_cannot_work_is_said() -> Result<()> {
    let site = site().await?;
    let mut rewriting = route("/", "shop");
    rewriting["route"]["host_rewrite_literal"] = json!("shop.test");
    let by_header = json!({ "match": { "prefix": "/any" }, "route": { "cluster_header": "x-to" } });
    site.route(&json!([by_header, rewriting]))?;
    site.edit("envoy.yaml", "admin:", "#@ if data.values.admin:\nadmin:")?;
    site.refuses(&CANARY, "line 1 has a template directive: render")?;
    let heap = "overload_manager: { resource_monitors: [{ typed_config: { max_heap_size_bytes: 33554432 } }] }";
    site.edit("envoy.yaml", "#@ if data.values.admin:", heap)?;
    for note in [
        "`auto_host_rewrite: true`",
        "Envoy 1.37",
        "`fixed_heap` of 32 MiB",
        "do not reach route 1 `/any`",
    ] {
        says(&site, &CANARY, note)?;
    }
    site.edit("ombre-init.yaml", "canary:", "canry:")?;
    site.refuses(&[], "unknown field `canry`")
}

#[tokio::test]
async fn settings_that_harm_good_releases_are_named() -> Result<()> {
    let action = "cluster: shop";
    let cluster = "name: shop";
    let checks = "health_checks: [{ timeout: 1s }]\ncommon_lb_config: { healthy_panic_threshold: { value: 0 } }";
    let sessions =
        "typed_per_filter_config: { s: { stateful_session: { strict: true, session_state: {} } } }";
    for (place, fields, note, rescues) in [
        (cluster, checks, "gets `initial_jitter: 0.001s`", 1),
        ("virtual_hosts:", sessions, "gets `strict: false`", 1),
        (action, "priority: HIGH", "because `priority`", 0),
        (
            action,
            "retry_policy: { rate_limited_retry_back_off: {} }",
            "because `rate_limited_retry_back_off`",
            0,
        ),
        (
            action,
            "retry_policy: { num_retries: 0 }",
            "because `num_retries: 0`",
            0,
        ),
        (
            action,
            "retry_policy: { num_retries: 5 }",
            "would replace the `retry_policy`",
            0,
        ),
        (
            "admin:",
            "header_prefix: x-edge",
            "cannot start from `last-known`",
            0,
        ),
    ] {
        let site = site().await?;
        let text = site.read("envoy.yaml")?;
        let line = text.lines().find(|it| it.trim() == place).context(place)?;
        let lines = fields
            .lines()
            .map(|field| format!("{}\n", line.replace(line.trim(), field)));
        site.edit("envoy.yaml", line, &(lines.collect::<String>() + line))?;
        says(&site, &CANARY, note)?;
        ensure!(has(&site, "policy.yaml", "rescue:")? == rescues, "{fields}");
    }
    Ok(())
}

#[tokio::test]
async fn new_flag_keeps_a_hand_edit_of_an_earlier_release() -> Result<()> {
    let site = site().await?;
    site.init("envoy.yaml", &[])?;
    fs::remove_file(site.path("ombre-init.sum"))?;
    fs::File::open(site.path("envoy.yaml"))?.set_modified(SystemTime::UNIX_EPOCH)?;
    site.edit(OUTPUT, "prefix: /mail", "prefix: /post")?;
    site.refuses(&CANARY, "move any hand edit")?;
    site.edit(OUTPUT, "prefix: /post", "prefix: /mail")?;
    says(&site, &CANARY, "OMBRE_SLOT is `v1` or `canary`")
}

#[tokio::test]
async fn output_directory_remembers_its_input_in_any_checkout() -> Result<()> {
    let site = site().await?;
    site.init("envoy.yaml", &["out"])?;
    ensure!(has(&site, "out/ombre-init.yaml", "../envoy.yaml")? == 1);
    ensure!(site.init("envoy.yaml", &["out"])?["written"] == json!([]));
    site.edit("out/ombre-envoy.yaml", "prefix: /mail", "prefix: /post")?;
    site.edit(
        "out/ombre-init.yaml",
        "envoy-config:",
        "node: edge\nenvoy-config:",
    )?;
    site.refuses(&["out"], "was edited by hand")
}

#[tokio::test]
async fn failed_write_is_not_taken_for_a_hand_edit() -> Result<()> {
    let site = site().await?;
    site.init("envoy.yaml", &CANARY)?;
    site.edit("envoy.yaml", "/mail", "/post")?;
    // The checksums fit into one block, and the output does not.
    let output = Command::new("sh")
        .args(["-c", r#"trap '' XFSZ; ulimit -f 1; exec "$0" init"#])
        .arg(binaries::ombre()?)
        .current_dir(site.path(""))
        .output()?;
    let error = String::from_utf8(output.stderr)?;
    ensure!(
        error.contains("cannot write") && error.contains(OUTPUT),
        "{error}"
    );

    let answer = site.init("envoy.yaml", &[])?;
    ensure!(answer["warnings"] == json!([]), "{answer}");
    ensure!(has(&site, OUTPUT, "/post")? == 1);
    Ok(())
}

#[tokio::test]
async fn only_an_update_replaces_another_filter() -> Result<()> {
    let site = site().await?;
    fs::write(site.path("ombre.wasm"), "another filter")?;
    site.refuses(&[], "ombre.wasm` exists")?;
    for options in [&["--force"][..], &[]] {
        fs::write(site.path("ombre.wasm"), "another filter")?;
        site.init("envoy.yaml", options)?;
        ensure!(fs::read(site.path("ombre.wasm"))?.starts_with(b"\0asm"));
    }
    Ok(())
}

#[tokio::test]
async fn each_hand_edit_has_its_own_backup() -> Result<()> {
    let site = site().await?;
    site.init("envoy.yaml", &[])?;
    for edit in ["/first", "/second"] {
        site.edit(OUTPUT, "/mail", edit)?;
        site.init("envoy.yaml", &["--force"])?;
    }
    ensure!(has(&site, "ombre-envoy.yaml.bak", "/first")? == 1);
    ensure!(has(&site, "ombre-envoy.yaml.bak.bak", "/second")? == 1);
    Ok(())
}
