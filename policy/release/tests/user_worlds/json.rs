//! Builds that answer 200 with other JSON, and builds that break only their callers.

use serde_json::{Value, json};

use super::json_api::{Api, Change};
use super::*;

/// What the verdict says about the orders.
fn found(api: &Api) -> Vec<String> {
    let member = api.site.member();
    let findings = member.judgement.iter().flat_map(|it| &it.findings);
    let changes = findings.flat_map(|it| member.contract_changes(it));
    changes.map(|it| it.description).collect()
}

fn declarations(api: &Api) -> &[String] {
    &api.site.member().release.record.changes
}

#[test]
fn wrong_json_is_named_and_stopped_within_25_users() {
    for (seed, (bug, description, declaration)) in (0..).zip([
        (Change::RenamedField, "`total` is missing", "field total"),
        (
            Change::NullField,
            "`total` is null or empty",
            "empty GET /orders/* total",
        ),
        (
            Change::NumberAsString,
            "`total` is a string instead of a number",
            "field total",
        ),
        (Change::Envelope, "`code` reports a failure", ""),
        (
            Change::EmptyList,
            "`items` is empty",
            "empty GET /orders/* items",
        ),
        (Change::RenamedInList, "`sku` is missing", "field sku"),
        (
            Change::NullBody,
            "the body is null or empty",
            "empty GET /orders/*",
        ),
        (
            Change::LostMap,
            "`approvers` is empty",
            "empty GET /orders/* approvers",
        ),
    ]) {
        let mut api = match Change::BLANKS.contains(&bug) {
            true => Api::strict(seed, bug),
            false => Api::new(seed, bug),
        };
        assert_eq!(api.release(), RolledBack, "{bug:?}");
        assert_eq!(found(&api), [description]);
        assert_eq!(declarations(&api).concat(), declaration);
        assert!(api.reached.len() <= 25, "{bug:?}: {}", api.reached.len());
    }
}

#[test]
fn harmless_changes_are_promoted_and_name_no_other_key() {
    for (seed, change) in (0..).zip(Change::HARMLESS) {
        let mut api = Api::new(seed, change);
        assert_eq!(api.release(), Promoted, "{change:?}: {:?}", found(&api));
        if !matches!(change, Change::ColdProcess | Change::ColdCache) {
            assert_eq!(api.names, [""; 0]);
        }
    }
}

#[test]
fn lasting_nulls_hold_a_build_until_they_are_declared() {
    for change in Change::BLANKS {
        let mut first = Api::new(1, change);
        assert_eq!(first.release(), Inconclusive, "{change:?}");
        assert!(first.site.highest <= 25.0, "{change:?}");
        for (change, verdict) in [(change, Promoted), (Change::RenamedField, RolledBack)] {
            let mut rerun = Api::new(2, change);
            rerun.site.declare(declarations(&first));
            assert_eq!(rerun.release(), verdict, "{:?}", found(&rerun));
        }
    }
}

#[test]
fn empty_list_is_declared_for_its_own_key_and_endpoint() {
    for (declaration, verdict) in [
        ("empty items", Promoted),
        ("empty /orders/{id} items", Promoted),
        ("empty /teams/* items", Inconclusive),
        ("empty /orders/* total", Inconclusive),
    ] {
        let mut api = Api::new(1, Change::EmptyList);
        api.site.declare(&[declaration.to_owned()]);
        assert_eq!(api.release(), verdict, "{declaration}");
    }
}

#[test]
fn release_that_began_without_the_default_keeps_its_settings() {
    let as_in_0_7: fn(String) -> String =
        |it| it.replace(r#""has_default_json":true"#, r#""has_default_json":false"#);
    for (edit, verdict) in [(as_in_0_7, Promoted), (|it| it, RolledBack)] {
        let mut api = Api::new(1, Change::RenamedField);
        api.site.terms.has_default_json = true;
        api.site.start_with(edit);
        assert_eq!(api.release(), verdict);
    }
}

#[test]
fn lost_property_stops_a_build() {
    for (seed, (name, setup, description)) in (0..).zip(properties::BUGS) {
        let mut api = properties::world(seed, 20.0, setup);
        assert!(matches!(api.release(), RolledBack | Inconclusive), "{name}");
        assert!(
            found(&api).concat().contains(description),
            "{name}: {:?}",
            found(&api)
        );
    }
}

#[test]
fn worlds_that_resemble_a_lost_property_are_promoted() {
    for (seed, (name, setup)) in (0..).zip(properties::HARMLESS) {
        let mut api = properties::world(seed, 20.0, setup);
        assert_eq!(
            api.release(),
            Promoted,
            "{name}: {:?}",
            api.site.member().judgement
        );
    }
}

#[test]
fn quiet_traffic_shows_a_lost_access_check() {
    let [(_, setup, _), ..] = properties::BUGS;
    for seed in 0..8 {
        let mut api = properties::world(seed, 2.0, setup);
        assert_ne!(api.release(), Promoted, "seed {seed}");
    }
}

/// Every 20 s, another user takes the place of one at `/online`.
#[test]
fn map_that_changes_as_its_only_caller_moves_loses_no_field() {
    // In the last three, the caller moves while the map still has one of its first keys.
    for seed in (0..20).chain([82, 155, 405]) {
        let mut api = properties::world(seed, 2.0, |api| api.users = 1.0);
        assert_eq!(api.release(), Promoted, "seed {seed}: {:?}", found(&api));
    }
}

#[test]
fn only_a_container_may_be_another_empty_one() {
    let cases: [(Orders, _); 3] = [
        (
            |side, _, _| json!({ "a": ([json!([]), json!({ "b": 1 })][side]) }),
            Inconclusive,
        ),
        (
            |side, _, _| json!({ "a": ([json!({}), json!([1])][side]) }),
            Inconclusive,
        ),
        (
            |side, _, _| json!({ "a": ([json!({}), json!(5)][side]) }),
            RolledBack,
        ),
    ];
    for (orders, verdict) in cases {
        assert_eq!(
            with_orders(orders, 20.0).release(),
            verdict,
            "{}",
            orders(0, 0, 0)
        );
    }
}

#[test]
fn nulls_of_a_new_process_hide_no_missing_key() {
    let orders: Orders = |side, _, _| {
        let value = json!((side == 1).then_some(5));
        let mut order = Value::from_iter((0..200).map(|it| (word(it), value.clone())));
        order[["sum", "total"][side]] = json!(5);
        json!({ "order": order })
    };
    let mut api = with_orders(orders, 20.0);
    assert_eq!(api.release(), RolledBack);
    assert_eq!(
        found(&api),
        ["`total` is missing", "several fields are null or empty"]
    );
}

#[test]
fn error_in_some_answers_is_a_failure_that_nothing_declares() {
    let mut half = Api::new(1, Change::ErrorKey);
    let mut one_method = with_orders(
        |side, _, user| match (side, user % 4) {
            (0, 0) => json!({ "id": 1, "error": { "code": -32601 } }),
            (_, method) => json!({ "id": 1, "result": { word(method): 1 } }),
        },
        20.0,
    );
    for api in [&mut half, &mut one_method] {
        assert_eq!(api.release(), RolledBack);
        assert_eq!(found(api), ["the body reports a failure"]);
        assert_eq!(declarations(api), [""; 0]);
    }
}

#[test]
fn keys_of_a_map_are_no_fields_but_the_key_beside_them_is() {
    // Half of the stable build's users get a popular entry, which a new process has not cached.
    let cached: Orders = |side, _, user| {
        let popular = (side == 1 && user % 2 == 0).then_some(0);
        let keys = (1..4).map(|it| 1 + (user * 7 + it) % 5000).chain(popular);
        Value::from_iter(keys.map(|it| (word(it), json!(1))))
    };
    assert_eq!(with_orders(cached, 100.0).release(), Promoted);

    let renamed: Orders =
        |side, _, user| json!({ word(user % 500): 1, (["sum", "total"][side]): 5 });
    let mut api = with_orders(renamed, 100.0);
    assert_eq!(api.release(), RolledBack);
    assert_eq!(found(&api), ["`total` is missing"]);
}

#[test]
fn results_of_many_methods_are_no_map() {
    let results: Orders = |side, _, user| {
        // Half of the users call the first of ten methods.
        let first = (user % 18).saturating_sub(8) * 8;
        let is_renamed = side == 0 && first == 0;
        let keys = (first + u64::from(is_renamed)..first + 8).map(|it| (word(it), 1));
        json!({ "result": Value::from_iter(keys) })
    };
    assert_eq!(with_orders(results, 100.0).release(), RolledBack);
}

#[test]
fn more_traffic_delays_no_verdict() {
    let seconds = [200.0, 4000.0].map(|rate| {
        let mut api = Api::new(6, Change::RenamedField);
        (api.rate, api.users) = (rate, 1e6);
        assert_eq!(api.release(), RolledBack);
        api.site.second
    });
    assert!(seconds[1] <= seconds[0], "{seconds:?}");
}

#[test]
fn evidence_of_a_few_polling_clients_expires() {
    let blip: Orders = |side, second, _| match (side, second) {
        (0, ..10) => json!({ "id": 7 }),
        _ => json!({ "id": 7, "total": 5 }),
    };
    let late: Orders = |side, second, _| match (side, second) {
        (0, 70..) => json!({ "id": 7 }),
        _ => json!({ "id": 7, "total": 5 }),
    };
    // Five of forty clients are enough for a doubt, and too few for a proof.
    let has_five = |site: &Site| (0..40).filter(|it| site.has_candidate(*it)).count() == 5;
    for (orders, is_promoted) in [(blip, true), (late, false)] {
        let mut api = with_orders(orders, 120.0);
        api.site = (0..).map(Site::capped).find(has_five).unwrap();
        (api.users, api.skew) = (40.0, 1);
        assert_eq!(api.release() == Promoted, is_promoted, "{:?}", found(&api));
        assert_eq!(api.names.first().map(String::as_str), Some("total"));
    }
}

#[test]
fn printed_declaration_excuses_its_fields_and_no_other() {
    let mut first = Api::strict(1, Change::LostMap);
    assert_eq!(first.release(), RolledBack);
    // The keys of the lost map are names of users.
    assert!(first.names.iter().all(|it| it == "approvers"));
    for (change, verdict) in [(Change::LostMap, Promoted), (Change::NullField, RolledBack)] {
        let mut rerun = Api::strict(2, change);
        rerun.site.declare(declarations(&first));
        assert_eq!(rerun.release(), verdict, "{:?}", found(&rerun));
    }
}

#[test]
fn fix_for_an_envelope_needs_no_declaration_but_a_revert_does() {
    for (stable, verdict) in [(Change::Envelope, Promoted), (Change::NewField, RolledBack)] {
        let mut api = Api::new(3, Change::Equal);
        api.builds[1] = stable;
        assert_eq!(api.release(), verdict, "{stable:?}");
    }
}

#[test]
fn hotfix_may_drop_a_field_but_not_report_failures() {
    for (change, verdict) in [
        (Change::RenamedField, Promoted),
        (Change::Envelope, RolledBack),
    ] {
        let mut api = Api::new(4, change);
        api.site = Site::new(4, |_, terms| terms.is_urgent = true);
        api.rate = 100.0;
        assert_eq!(api.release(), verdict, "{change:?}");
    }
}

#[test]
fn quiet_service_stops_a_renamed_field() {
    let mut api = Api::new(5, Change::RenamedField);
    api.rate = 1.0;
    assert!(matches!(api.release(), RolledBack | Inconclusive));
    assert_eq!(declarations(&api), ["field total"]);
}

/// The orders of a build, by its position, the second and the user.
type Orders = fn(usize, u64, u64) -> Value;

fn with_orders(orders: Orders, rate: f64) -> Api {
    let mut api = Api::new(9, Change::Equal);
    (api.orders, api.rate) = (Some(orders), rate);
    api
}

#[test]
fn fixes_and_cold_starts_are_promoted() {
    let cases: [(&str, Orders); 3] = [
        ("only failures have an envelope", |side, _, _| match side {
            0 => json!({ "total": 5 }),
            _ => json!({ "errcode": 40001, "errmsg": "no token" }),
        }),
        (
            "1 is the success",
            |side, _, user| json!({ "code": u8::from(side == 0 || user % 3 > 0) }),
        ),
        (
            "a cache is empty at first",
            |side, second, _| json!({ "items": vec![1; usize::from(side == 1 || second >= 2)] }),
        ),
    ];
    for (name, orders) in cases {
        let mut api = with_orders(orders, 200.0);
        api.site = Site::strict(9);
        assert_eq!(api.release(), Promoted, "{name}: {:?}", found(&api));
    }
}

#[test]
fn blip_of_the_stable_build_makes_no_field_optional() {
    let mut api = with_orders(
        |side, second, user| match side {
            1 if second > 0 || user % 16 > 0 => json!({ "total": 5 }),
            _ => json!({}),
        },
        20.0,
    );
    assert_eq!(api.release(), RolledBack);
    assert!(api.reached.len() <= 25, "{}", api.reached.len());
}

#[test]
fn lost_entries_that_few_users_see_stay_unnamed() {
    let mut api = with_orders(
        |side, _, user| {
            let key = [user.to_string(), word(user % 3)];
            json!({ "members": { &key[side]: true } })
        },
        100.0,
    );
    assert_eq!(api.release(), RolledBack);
    assert_eq!(api.names, [""; 0]);
}

#[test]
fn key_that_only_one_user_gets_stays_unnamed() {
    let accounts: Orders = |side, _, _| match side {
        0 => json!({ "accounts": { "other": 1 } }),
        _ => json!({ "accounts": { "other": 1, "own": 1 } }),
    };
    for (users, names) in [(1.0, &[][..]), (500.0, &["own"])] {
        let mut api = with_orders(accounts, 20.0);
        api.users = users;
        assert_eq!(api.release(), RolledBack, "{users}");
        api.names.dedup();
        assert_eq!(api.names, names);
    }
}

fn set_caller(run: &mut Run, caller: Option<&str>) {
    run.site.failing_caller = caller.map(str::to_owned);
}

#[test]
fn failing_caller_holds_the_ramp_until_it_recovers_or_is_accepted() {
    for is_accepted in [false, true] {
        let mut run = Run::new(6);
        set_caller(&mut run, Some("shop"));
        run.expect(Running, 600, |run| run.browse(20.0, [OK; 2]));
        assert_eq!(run.site.highest, 10.0);
        assert!(run.site.member().release.record.stalled);
        assert_eq!(run.site.member().failing_caller(), Some("shop"));
        match is_accepted {
            true => run.command(Command::Accept),
            false => set_caller(&mut run, None),
        }
        run.expect(Promoted, 330, |run| run.browse(20.0, [OK; 2]));
    }
}

#[test]
fn failing_caller_keeps_home_during_the_watch() {
    let mut run = Run::new(7);
    run.expect(Promoted, 330, |run| run.browse(20.0, [OK; 2]));
    for (caller, is_finished) in [(Some("shop"), false), (None, true)] {
        set_caller(&mut run, caller);
        for _ in 0..200 {
            run.browse(20.0, [OK; 2]);
            run.site.tick();
        }
        assert_eq!(run.site.finished().is_some(), is_finished);
        assert_eq!(run.site.share(), 100.0);
    }
}

#[test]
fn failing_caller_holds_no_hotfix() {
    let mut run = Run::of(8, Site::new(8, |_, terms| terms.is_urgent = true));
    set_caller(&mut run, Some("shop"));
    run.expect(Promoted, 200, |run| run.browse(20.0, [OK; 2]));
}

mod long {
    use super::*;

    #[test]
    fn busy_service_stops_every_bug() {
        for (seed, bug) in (10..).zip(Change::BUGS.into_iter().chain(Change::BLANKS)) {
            let mut api = Api::strict(seed, bug);
            api.rate = 200.0;
            assert_eq!(api.release(), RolledBack, "{bug:?}");
        }
    }
}
