//! Responses that look like successes, and endpoints and users as real services have them.

use ombre_plan::outcomes::Remark;

use super::*;

const ERRORS: Reply = remarked(Remark::GraphqlErrors);
const PROBE: Reply = remarked(Remark::Probe);

#[test]
fn invalid_queries_hide_no_outage_and_fail_no_build() {
    for (users, seed) in [40, 5000]
        .into_iter()
        .flat_map(|users| seeds(0..3).map(move |seed| (users, seed)))
    {
        for (valid, expected) in [
            ([OK, OK], Promoted),
            ([ERRORS, OK], RolledBack),
            ([OK, ERRORS], Promoted),
        ] {
            let mut run = Run {
                users,
                ..Run::new(seed)
            };
            run.expect(expected, 400, |run| {
                run.send(16.0, "POST /graphql", valid);
                run.send(4.0, "POST /graphql", [ERRORS; 2]);
            });
        }
    }
}

#[test]
fn probes_can_only_show_that_a_build_is_down() {
    let down = Reply {
        ending: ServerError,
        ..PROBE
    };
    for (needs_users, replies, expected) in [
        (true, [PROBE; 2], Inconclusive),
        (false, [PROBE; 2], Promoted),
        (true, [down, PROBE], RolledBack),
        (true, [PROBE, down], Promoted),
    ] {
        let mut run = Run::of(1, Site::new(1, |_, terms| terms.needs_users &= needs_users));
        run.expect(expected, 500, |run| {
            if run.site.second == 200 {
                run.site.start();
            }
            run.site.send(None, "GET /healthz", replies);
        });
        assert_eq!(run.site.member().seen().users, Default::default());
    }
}

#[test]
fn unreadable_calls_earn_no_step() {
    let unreadable = Reply {
        ending: Ending::Stalled,
        ..remarked(Remark::Unreadable)
    };
    for (mut run, expected) in [
        (Run::new(1), Inconclusive),
        (Run::without_deadline(1, 10), Running),
    ] {
        run.expect(expected, 900, |run| {
            run.send(20.0, "gRPC /shop.Orders/Place", [unreadable; 2]);
            run.send(2.0, "OPTIONS /shop.Orders/Place", [PROBE; 2]);
        });
        assert_eq!(run.site.highest, 10.0);
    }
}

#[test]
fn table_has_one_row_for_a_path_with_names() {
    let mut run = Run::new(1);
    run.expect(RolledBack, 300, |run| {
        run.browse(20.0, [OK; 2]);
        let line = format!("GET /{}/invoices", word(run.site.second));
        run.send(1.0, &line, [reply(NotFound), OK]);
    });
    let rows = run.site.member().endpoints().rows;
    assert_eq!(rows.len(), PAGES.len() + 1, "{rows:?}");
    assert_eq!(rows[0].endpoint, "GET /*/invoices");
    assert_eq!(rows[0].difference.as_deref(), Some("got 404"));
    assert!(
        rows[0]
            .affected
            .is_some_and(|it| it.candidate >= 4 && it.stable == 0)
    );
    assert!(
        rows[1].difference.is_none()
            && (20..25).contains(&rows[1].p95_ms.stable.expect("a latency")),
        "{rows:?}"
    );
}

#[test]
fn workload_waits_for_traffic_and_then_gets_its_whole_deadline() {
    for (own, expected, seconds) in [
        (OK, Promoted, 280..320),
        (reply(ServerError), RolledBack, 0..20),
    ] {
        let mut run = Run::of(1, Site::new(1, |_, terms| terms.awaits_traffic = true));
        run.expect(Running, 900, |run| {
            if run.site.second == 600 {
                run.site.start();
            }
            run.site.send(None, "GET /healthz", [PROBE; 2]);
        });
        assert!(run.site.member().awaits_traffic());
        assert_eq!((run.site.share(), &*run.site.alerts), (10.0, &[][..]));
        run.expect(expected, 1300, |run| run.browse(20.0, [own, OK]));
        assert!(
            seconds.contains(&(run.site.second - 900)),
            "{}",
            run.site.second
        );
    }
}
