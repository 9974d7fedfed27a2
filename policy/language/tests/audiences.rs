//! Audiences and version names: mistakes, limits and warnings, and what the agreement test does not model.
#![expect(clippy::panic, reason = "a test that cannot go on must stop")]

use std::collections::BTreeSet;

use ombre_language::compile::compile;
use ombre_language::decisions::{self, Overrides};
use ombre_language::explain::{Explanation, Question, explain, read_trace};
use ombre_language::load::{Files, Loaded, SourceFile, load};
use ombre_language::policy::SlotTables;
use ombre_plan::active::ActivePlan;
use ombre_plan::decisions::{DecisionTable, ServiceDecision};
use ombre_plan::document::Revision;
use ombre_plan::headers::HeaderMap;
use ombre_plan::outcomes::{Batch, Ending};
use ombre_plan::plan::Plan;
use ombre_plan::trace::TraceWriter;
use ombre_plan::verdict::Verdict;
use ombre_release::duration::Moment;

/// Every list file has this text.
struct List<'t>(&'t str);

impl Files for List<'_> {
    fn read(&self, _: &str, path: &str) -> Result<SourceFile, String> {
        let (name, text) = (path.to_owned(), self.0.to_owned());
        Ok(SourceFile { name, text })
    }
}

/// A service with v1 and v2, and these further fields in flow style.
fn service(name: &str, fields: &str) -> String {
    let versions = "versions: [{ name: v1, cluster: a }, { name: v2, cluster: b }], ";
    let versions = if fields.contains("versions:") {
        ""
    } else {
        versions
    };
    format!(
        "  - {{ name: {name}, routes: [{{ name: {name}, path: \"/{name}/{{*rest}}\" }}], {versions}default: v1, unit: [{{ header: x-user }}], {fields} }}\n"
    )
}

fn loaded(services: &str, list: &str) -> Result<Loaded, String> {
    let file = SourceFile {
        name: "policy.yaml".to_owned(),
        text: format!("apiVersion: ombre/v1\nservices:\n{services}"),
    };
    load(&[file], &List(list)).map_err(|problems| problems.to_string())
}

fn valid(services: &str, list: &str) -> Loaded {
    loaded(services, list).unwrap_or_else(|problems| panic!("{problems}"))
}

fn plan(services: &str, list: &str) -> Plan {
    compile(&valid(services, list).policy, &SlotTables::default())
}

fn active(fields: &str, list: &str) -> ActivePlan {
    let mut active = ActivePlan::default();
    active.replace(
        plan(&service("shop", fields), list),
        Revision::default(),
        DecisionTable::default(),
    );
    active
}

fn rule(audience: &str) -> String {
    format!("rules: [{{ audience: {audience}, version: v2 }}]")
}

fn explained(active: &mut ActivePlan, name: &str, value: &str) -> Explanation {
    let question = Question {
        method: "GET".to_owned(),
        scheme: "http".to_owned(),
        authority: "shop".to_owned(),
        target: "/shop/a".to_owned(),
        headers: vec![(name.to_owned(), value.to_owned())],
    };
    explain(active, &question)
}

fn request(headers: &[(&str, &str)]) -> Vec<u8> {
    HeaderMap::encode(&[&[(":method", "GET"), (":path", "/shop/a")], headers].concat())
}

fn refused(fields: &str, list: &str, expected: &str) {
    let problems = loaded(&service("shop", fields), list)
        .err()
        .unwrap_or_default();
    let is_named = problems.contains(expected) && problems.lines().count() == 1;
    assert!(is_named, "{fields:.200}: {problems:.500}");
}

#[test]
fn mistake_in_a_condition_is_named_with_its_place() {
    for (audience, expected) in [
        (
            "staff",
            "audience: `staff` is not an audience of this service: define it",
        ),
        ("crawler", "did you mean `crawlers`?"),
        ("{ is: a }", "audience: has nothing to test"),
        ("{ header: a }", "audience: has no test"),
        ("{ header: a, is: }", "audience: has no test"),
        ("{ header: a, equals: b }", "unknown field `equals`"),
        (
            "{ header: a, cookie: b, is: c }",
            "audience.cookie: cannot stand beside `header`",
        ),
        (
            "{ all: [crawlers], is: c }",
            "audience.is: cannot stand beside `all`",
        ),
        ("{ any: [] }", "audience.any: is empty"),
        ("{ header: a, in: [] }", "audience.in: is empty"),
        ("{ header: a, in: b }", "write a list"),
        (
            "{ header: a, in: [b, ''] }",
            "audience.in[1]: cannot be compared",
        ),
        (
            "{ header: a, prefix: '' }",
            "audience.prefix: cannot be compared",
        ),
        (
            "{ header: a, regex: '(' }",
            "audience.regex: the regex `(` cannot be read",
        ),
        ("{ header: a, has: 'b,c' }", "`b,c` is several members"),
        ("{ header: a, at_least: 5.x }", "`5.x` is not a version"),
        (
            "{ header: a, at_least: 5.10, below: 5.9 }",
            "audience.below: is not above",
        ),
        (
            "{ header: a, present: false, is: b }",
            "leaves no value for the other tests",
        ),
        (
            "{ header: a, is: b, payload: c }",
            "has no effect without `claim`",
        ),
        ("{ header: Host, is: b }", "write `{ host: ... }`"),
        ("{ header: x-ombre-group, is: b }", "belongs to ombre"),
        ("{ host: '*.example.com' }", "subdomains as `host: { suffix"),
        (
            "{ host: ['a.example:8080'] }",
            "audience.host[0]: `a.example:8080` is not a host",
        ),
        (
            "{ host: a, suffix: b }",
            "audience.suffix: belongs inside `host`",
        ),
        (
            "{ host: { not: crawlers } }",
            "audience.host.not: is not a test of the host",
        ),
        ("{ unit: 007 }", "a text in quotes"),
        (
            "{ address: office }",
            "audience.address: `office` is not an address or a range",
        ),
        (
            "{ address: [10.0.0.0/33] }",
            "audience.address[0]: `10.0.0.0/33` is not an address",
        ),
        ("{ address: [010.0.0.0/8] }", "is not an address"),
        (
            "{ address: [203.0.113.7/24] }",
            "write `203.0.113.0/24` for the range",
        ),
        ("{ address: { prefix: '10.' } }", "cannot test an address"),
    ] {
        refused(&rule(audience), "", expected);
    }
}

#[test]
fn mistake_in_a_rule_or_a_version_is_named() {
    let versions =
        |second| format!("versions: [{{ name: v1, cluster: a }}, {{ cluster: b, {second} }}]");
    for (fields, expected) in [
        ("rules: [{ audience: crawlers }]", "rules[0]: has no effect"),
        (
            "rules: [{ audience: crawlers, version: v3 }]",
            "`v3` is not a version of this service",
        ),
        (
            "rules: [{ audience: crawlers, never: v1 }]",
            "is the default version: add `version`",
        ),
        (
            "rules: [{ audience: crawlers, version: v2, never: v2 }]",
            "is also the rule's `version`",
        ),
        (
            "audiences: { a: b, b: { not: a } }",
            "`a` is defined by itself",
        ),
        (
            "audiences: { unused: { header: a } }",
            "audiences.unused: has no test",
        ),
        (
            "rollout: { candidate: v2, weight: 1, audience: x }",
            "rollout.audience: `x` is not",
        ),
        (&versions("name: 'a b'"), "`a b` is not a name"),
        (&versions("name: v1.0"), "`v1.0` is already the name"),
        (&versions("name: v1, api: v2"), "`v1` is already the name"),
        (
            &versions("name: blue, api: 1.4.2"),
            "api: `1.4.2` is not a version number",
        ),
        (
            &versions("name: a.b }, { cluster: c, name: a_b"),
            "already the name of a version (`a.b`;",
        ),
        (
            &(versions("name: v2, on_no_hosts: default")
                + ", degrade: {}, rollout: { candidate: v2, weight: 1 }"),
            "let `degrade` decide",
        ),
        (
            &(versions("name: v2, on_no_hosts: default")
                + ", rules: [{ audience: crawlers, version: v2, never: v1 }]"),
            "which a rule keeps it from",
        ),
        (
            "versions: [{ name: v1, cluster: a, on_no_hosts: default }]",
            "has no effect on the default",
        ),
    ] {
        refused(fields, "", expected);
    }
}

#[test]
fn input_is_accepted_at_each_limit_and_refused_past_it() {
    let list =
        |count, item: &dyn Fn(usize) -> String| Vec::from_iter((0..count).map(item)).join(", ");
    let check = |at| format!("{{ header: a, is: b{at} }}");
    let named = |count, link: &dyn Fn(usize) -> String| {
        let links = list(count, &|at| format!("a{}: {}", at + 1, link(at)));
        format!(
            "audiences: {{ a0: {}, {links} }}, {}",
            check(0),
            rule(&format!("a{count}"))
        )
    };
    type Fields<'f> = &'f dyn Fn(usize) -> String;
    let cases: [(usize, Fields<'_>, &str); 6] = [
        (
            64,
            &|count| {
                format!(
                    "rules: [{}]",
                    list(count, &|at| format!(
                        "{{ audience: {}, version: v2 }}",
                        check(at)
                    ))
                )
            },
            "at most 64",
        ),
        (
            127,
            &|count| named(count, &|at| format!("a{at}")),
            "at most 128",
        ),
        (
            511,
            &|count| rule(&format!("{{ any: [{}] }}", list(count, &check))),
            "at most 512",
        ),
        (
            16,
            &|count| rule(&("{ not: ".repeat(count) + &check(0) + &" }".repeat(count))),
            "nested too deeply",
        ),
        // Written out, this would have 2 to the 8th conditions and more with each name.
        (
            8,
            &|count| named(count, &|at| format!("{{ any: [a{at}, {{ not: a{at} }}] }}")),
            "nested too deeply",
        ),
        (
            256,
            &|count| rule(&format!("{{ header: a, is: {} }}", "x".repeat(count))),
            "1 to 256 bytes",
        ),
    ];
    for (most, fields, expected) in cases {
        let mut active = active(&fields(most), "");
        let value = if most == 256 {
            "x".repeat(256)
        } else {
            "b0".to_owned()
        };
        assert_eq!(
            explained(&mut active, "a", &value).version.as_deref(),
            Some("v2"),
            "{expected}"
        );
        refused(&fields(most + 1), "", expected);
    }
}

#[test]
fn file_stops_compiling_after_eight_failed_regexes() {
    let regexes = (0..500).map(|at| format!("{{ header: a, regex: '{at}.*a.{{40}}' }}"));
    let any = rule(&format!(
        "{{ any: [{}] }}",
        regexes.collect::<Vec<_>>().join(", ")
    ));
    let problems = loaded(&service("shop", &any), "").err().unwrap_or_default();
    assert_eq!(problems.matches("256 KiB").count(), 8, "{problems}");
}

#[test]
fn list_file_is_read_as_people_save_it() {
    let tenants = rule("{ header: x-tenant, in_file: t.txt }");
    let mut active = active(&tenants, "\u{feff}# tenants\r\n\r\n  acme \r\nglobex");
    for (tenant, version) in [
        ("acme", "v2"),
        ("globex", "v2"),
        ("# tenants", "v1"),
        ("", "v1"),
    ] {
        assert_eq!(
            explained(&mut active, "x-tenant", tenant)
                .version
                .as_deref(),
            Some(version),
            "{tenant}"
        );
    }
    let warnings = valid(&service("shop", &tenants), "acme,DE\n").warnings;
    assert!(
        matches!(&warnings[..], [one] if one.message.contains("`t.txt`: line 1 looks like CSV")),
        "{warnings:?}"
    );
    refused(&tenants, "acme\nglobex\tDE\n", "`t.txt`: line 2 has a tab");

    refused(
        &tenants,
        "\r\n",
        "`t.txt`: is empty, as after a failed export",
    );
    assert_eq!(valid(&service("shop", &tenants), "# none").warnings, []);

    let office = rule("{ address: { in_file: o.txt } }");
    assert_eq!(
        valid(
            &service("shop", &office),
            "#Berlin\n203.0.113.0/24  # office\n::1\n"
        )
        .warnings,
        []
    );
    refused(
        &office,
        "::1\n\n10.0.0.1-10.0.0.9\n",
        "`o.txt`: line 3: `10.0.0.1-10.0.0.9` is not an address",
    );
}

#[test]
fn rule_that_others_hide_gets_a_warning() {
    for (first, second, is_hidden) in [
        ("crawlers", "crawlers", true),
        (
            "{ header: a, present: true }",
            "{ header: a, regex: b+ }",
            true,
        ),
        (
            "{ header: a, present: true }",
            "{ header: b, is: a }",
            false,
        ),
        (
            "{ header: a, suffix: .com }",
            "{ header: a, suffix: example.com }",
            true,
        ),
        (
            "{ header: a, suffix: example.com }",
            "{ header: a, suffix: .com }",
            false,
        ),
        (
            "{ header: a, in: [b, c, d] }",
            "{ header: a, in: [d, b] }",
            true,
        ),
        (
            "{ header: a, in: [b, c] }",
            "{ header: a, in: [d, b] }",
            false,
        ),
        (
            "{ header: a, in_file: t.txt }",
            "{ header: a, is: acme }",
            true,
        ),
        (
            "{ header: a, regex: 'b.*' }",
            "{ header: a, in: [be, by] }",
            true,
        ),
        (
            "{ header: a, is: b, ignore_case: true }",
            "{ header: a, is: B }",
            true,
        ),
        (
            "{ header: a, is: b }",
            "{ header: a, is: b, ignore_case: true }",
            false,
        ),
        (
            "{ header: a, at_least: 5.2 }",
            "{ header: a, at_least: 5.10, below: 6 }",
            true,
        ),
        (
            "{ header: a, at_least: 5.10 }",
            "{ header: a, at_least: 5.2 }",
            false,
        ),
        (
            "{ address: [10.0.0.0/9, 10.128.0.0/9] }",
            "{ address: 10.0.0.0/8 }",
            true,
        ),
        ("{ address: 10.1.0.0/16 }", "{ address: 10.0.0.0/8 }", false),
        ("crawlers", "{ all: [{ host: a }, crawlers] }", true),
        ("{ any: [{ host: a }, crawlers] }", "crawlers", true),
        ("{ all: [{ host: a }, crawlers] }", "crawlers", false),
        ("{ not: { unit: [a] } }", "{ not: { unit: [a, b] } }", true),
        (
            "crawlers, version: v1 }, { audience: { host: a }",
            "{ any: [{ host: a }, crawlers] }",
            true,
        ),
    ] {
        let rules = format!(
            "rules: [{{ audience: {first}, version: v1 }}, {{ audience: {second}, version: v2 }}]"
        );
        let warnings = valid(&service("shop", &rules), "acme").warnings;
        let is_warned = matches!(&warnings[..], [one] if one.message.contains("(rule "));
        assert_eq!(
            (is_warned, warnings.len()),
            (is_hidden, usize::from(is_hidden)),
            "{rules}"
        );
    }
    let rules = "rules: [{ audience: crawlers, version: v1 }, { audience: crawlers, version: v1, never: v2 }]";
    assert_eq!(valid(&service("shop", rules), "").warnings, []);
    let rules = "rules: [{ audience: crawlers, version: v2 }, { audience: crawlers, never: v2 }]";
    let warnings = valid(&service("shop", rules), "").warnings;
    assert!(
        matches!(&warnings[..], [one] if one.path == "services[0].rules[0]"),
        "{warnings:?}"
    );
}

#[test]
fn crawlers_are_known_by_their_user_agent() {
    let mut active = active(&rule("crawlers"), "");
    for (agent, is_crawler) in [
        (
            "Mozilla/5.0 (compatible; Googlebot/2.1; +http://www.google.com/bot.html)",
            true,
        ),
        ("Mozilla/5.0 (compatible; bingbot/2.0)", true),
        ("DuckDuckBot/1.1", true),
        ("Mozilla/5.0 (compatible; Baiduspider/2.0)", true),
        ("Mozilla/5.0 (compatible; Yahoo! Slurp)", true),
        ("facebookexternalhit/1.1", true),
        ("Slackbot-LinkExpanding 1.0", true),
        (
            "Mozilla/5.0 AppleWebKit/537.36 (KHTML, like Gecko; compatible; GPTBot/1.2)",
            true,
        ),
        ("Mozilla/5.0 (X11; Linux x86_64) HeadlessChrome/126.0", true),
        (
            "Mozilla/5.0 (Linux; Android 10; CUBOT X30) Chrome/126.0 Mobile Safari/537.36",
            false,
        ),
        (
            "Mozilla/5.0 (iPhone; CPU iPhone OS 17_5 like Mac OS X) GSA/320.0 Safari/604.1",
            false,
        ),
        (
            "Mozilla/5.0 (X11; Linux x86_64; rv:140.0) Gecko/20100101 Firefox/140.0",
            false,
        ),
        ("google-api-python-client/2.1 (gzip)", false),
        ("okhttp/4.12.0", false),
    ] {
        let reason = explained(&mut active, "user-agent", agent).reason;
        assert_eq!(reason.as_deref() == Some("rule"), is_crawler, "{agent}");
    }
}

#[test]
fn only_eligible_requests_count_as_decided_by_the_rollout() {
    let fields = "degrade: {}, rollout: { candidate: v2, weight: 0, audience: { header: ring, is: beta } }, \
                  rules: [{ audience: { unit: [bob] }, never: v2 }]";
    let mut active = active(fields, "");
    for (ring, user, is_decided) in [
        ("beta", "ann", true),
        ("stable", "ann", false),
        ("beta", "bob", false),
    ] {
        let request = request(&[("ring", ring), ("x-user", user)]);
        let Verdict::Route(routed) = active.decide(HeaderMap::new(&request), || [0; 16]) else {
            panic!("no route");
        };
        let mut batch = Batch::default();
        routed.counted().unwrap().count(&mut batch, Ending::Ok, 1);
        let outcomes = batch
            .service("shop")
            .flat_map(|(.., tally)| tally.outcomes());
        let decided = Vec::from_iter(outcomes.map(|(outcome, _)| outcome.decided));
        assert_eq!(decided, [is_decided], "{ring} {user}");
    }
}

#[test]
fn trace_of_many_rules_fits_and_keeps_the_deciding_one() {
    let long = "x".repeat(250);
    let rules = (1..=64).map(|at| {
        let checks =
            Vec::from_iter((0..6).map(|part| format!("{{ header: h{at}-{part}, is: {long} }}")));
        format!(
            "{{ audience: {{ any: [{}] }}, version: v2 }}",
            checks.join(", ")
        )
    });
    let mut active = active(
        &format!("rules: [{}]", rules.collect::<Vec<_>>().join(", ")),
        "",
    );
    let request = request(&[("h64-5", &long)]);
    let trace = TraceWriter::new(&active.decide(HeaderMap::new(&request), || [0; 16])).into_text();
    let explanation = read_trace(&trace)
        .map(|it| it.to_string())
        .unwrap_or_default();
    assert!(trace.len() <= 7 * 1024, "{}", trace.len());
    for expected in [
        "rule 64 puts its audience on v2 (header h64-5 is",
        "more did not fit the trace",
    ] {
        assert!(explanation.contains(expected), "{explanation}");
    }
}

#[test]
fn audience_that_nothing_uses_is_not_sent() {
    let encoded = |fields| plan(&service("shop", fields), "").encode(&DecisionTable::default());
    assert_eq!(
        encoded("audiences: { staff: { claim: a, is: b } }"),
        encoded("colors: {}")
    );
}

#[test]
fn lane_falls_back_only_to_a_default_with_hosts() {
    let versions = "versions: [{ name: v1, cluster: a }, { name: pr, cluster: b, on_no_hosts: default }, { name: v3, cluster: c }]";
    let policy = valid(&service("shop", versions), "").policy;
    for (hostless, degraded, expected) in [
        (&["b", "c"][..], "{}", vec![(1, 0)]),
        (&["a", "b"], "{}", vec![]),
        (&["b"], r#"{}, "frozen": {"pr": {"until": 1000}}"#, vec![]),
        (&["b"], r#"{"pr": "v3"}"#, vec![(1, 2)]),
        (&["b"], r#"{"v1": "v3"}"#, vec![(1, 2), (0, 2)]),
    ] {
        let patch = format!(r#"{{"services": {{"shop": {{"degraded": {degraded}}}}}}}"#);
        let overrides = Overrides::default().with(serde_json::from_str(&patch).unwrap());
        let without = decisions::compile(&policy, &[].into(), &overrides, Moment::default());
        let hostless = BTreeSet::from_iter(hostless.iter().map(|it| (*it).to_owned()));
        let table = without.clone().with_lanes(&policy, &hostless).table;
        assert_eq!(
            table.services[0].degraded, expected,
            "{hostless:?} {degraded}"
        );
        // After a restart the same decisions follow from the stored ones.
        let adopted = without.hostless_in(&policy, &table);
        assert_eq!(without.with_lanes(&policy, &adopted).table, table);
    }
}

#[test]
fn shared_number_prefers_the_default_and_exact_names() {
    let fields = "versions: [{ name: pr, api: v1, cluster: c }, { name: v1, cluster: a }, { name: rc, api: v1, cluster: d }, { name: v2, cluster: b }], \
                  verification: open, rollout: { candidate: v2, weight: 100 }";
    let mut active = active(fields, "");
    for header in ["x-api-version", "x-stage"] {
        assert_eq!(
            explained(&mut active, header, "v1").version.as_deref(),
            Some("v1"),
            "{header}"
        );
    }
}

#[test]
fn shared_number_reports_the_reason_that_chose() {
    let versions = "versions: [{ name: v1, cluster: a }, { name: rc, api: v1, cluster: b }, { name: v2, cluster: c }]";
    for (rollout, asked, expected) in [
        ("candidate: rc, weight: 0", "v1", ["v1", "default"]),
        ("candidate: rc, weight: 100", "v1", ["rc", "rollout"]),
        ("candidate: rc, weight: 100", "v2", ["v2", "header"]),
        ("candidate: v2, weight: 100", "v1", ["v1", "header"]),
    ] {
        let mut active = active(&format!("{versions}, rollout: {{ {rollout} }}"), "");
        let found = explained(&mut active, "x-api-version", asked);
        let found = [found.version.unwrap(), found.reason.unwrap()];
        assert_eq!(found, expected, "{rollout}, {asked}");
    }
}

#[test]
fn rule_chooses_between_builds_for_a_minor_that_neither_has() {
    let versions =
        "versions: [{ name: v1, cluster: a, api: v1.2 }, { name: rc, api: v1.2, cluster: b }]";
    for (weight, version) in [(0, "rc"), (100, "v1")] {
        let rule = format!(
            "{{ audience: {{ header: x-api-version, present: true }}, version: {version} }}"
        );
        let fields =
            format!("{versions}, rollout: {{ candidate: rc, weight: {weight} }}, rules: [{rule}]");
        for asked in ["v1.1", "v1.9"] {
            let found = explained(&mut active(&fields, ""), "x-api-version", asked);
            let found = [found.version.unwrap(), found.reason.unwrap()];
            assert_eq!(found, [version, "rule"], "{asked} at {weight}%");
        }
    }
}

#[test]
fn client_of_one_api_follows_its_rollout_whatever_points_to_another() {
    let release = "versions: [{ name: v1, cluster: a }, { name: rc, api: v1, cluster: b }, { name: v2, cluster: c }], \
                   rollout: { candidate: rc, weight: 100 }";
    for pointer in [
        "rules: [{ audience: { header: x-user, is: ann }, version: v2 }]",
        "colors: { beta: v2 }",
        "experiment: { experiment: next, groups: [{ name: all, weight: 100, version: v2 }] }",
    ] {
        let policy = valid(&service("shop", &format!("{release}, {pointer}")), "").policy;
        let plan = compile(&policy, &policy.slots(&SlotTables::default()));
        let mut active = ActivePlan::default();
        active.replace(plan, Revision::default(), DecisionTable::default());
        let mut version = |more: &[(&str, &str)]| {
            let user = [("x-user", "ann"), ("x-envoy-traffic-color", "beta")];
            let headers = request(&[&user, more].concat());
            let Verdict::Route(routed) = active.decide(HeaderMap::new(&headers), || [0; 16]) else {
                panic!("it is not routed");
            };
            routed.version().to_owned()
        };
        assert_eq!(version(&[]), "v2", "{pointer}");
        assert_eq!(version(&[("x-api-version", "v1")]), "rc", "{pointer}");
    }
}

#[test]
fn answers_stay_private_while_a_fallback_splits_users() {
    let fields = "versions: [{ name: v1, cluster: a }, { name: v2, cluster: b }, { name: v3, cluster: c }], \
                  rollout: { candidate: v3, weight: 100, audience: { address: 10.0.0.0/8 } }";
    for (fallback, is_private) in [(0, false), (1, true)] {
        let degraded = vec![(2, fallback)];
        let services = vec![ServiceDecision {
            degraded,
            ..ServiceDecision::default()
        }];
        let mut active = ActivePlan::default();
        active.replace(
            plan(&service("shop", fields), ""),
            Revision::default(),
            DecisionTable { services },
        );
        let headers = explained(&mut active, "a", "b").headers;
        assert_eq!(
            headers
                .iter()
                .any(|(name, _)| name == "x-ombre-cache-control"),
            is_private,
            "{fallback}"
        );
    }
}

mod long {
    use super::*;

    #[test]
    fn lists_are_limited_and_shared() {
        let ids = |count, width| String::from_iter((0..count).map(|id| format!("{id:0width$}\n")));
        let in_file = |path| rule(&format!("{{ unit: {{ in_file: {path} }} }}"));
        refused(
            &in_file("a.txt"),
            &ids(250_001, 1),
            "has more than 250000 entries",
        );

        // 5.7 MB as a list, so that a third one does not fit.
        let list = ids(20_000, 256);
        let services = |paths: [&'static str; 3]| {
            String::from_iter(
                (0..)
                    .zip(paths)
                    .map(|(at, path)| service(&format!("s{at}"), &in_file(path))),
            )
        };
        let problems = loaded(&services(["a.txt", "b.txt", "c.txt"]), &list)
            .err()
            .unwrap_or_default();
        assert!(
            problems.contains("services[2].rules[0].audience.unit.in_file: `c.txt`: does not fit"),
            "{problems}"
        );
        let small = service("later", &rule("{ unit: [ann] }"));
        let problems = loaded(&(services(["a.txt", "b.txt", "c.txt"]) + &small), &list).err();
        assert_eq!(
            problems.map(|it| it.lines().count()),
            Some(1),
            "a refused list takes no room"
        );
        let shared = plan(&services(["a.txt"; 3]), &list);
        let document = shared.encode(&DecisionTable::default());
        assert!(document.len() < 6_000_000, "{}", document.len());
        assert!(Plan::decode(&document).is_ok_and(|(read, _)| read == shared));
    }
}
