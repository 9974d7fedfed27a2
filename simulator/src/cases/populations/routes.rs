//! Faults of one route, which the totals hide.

use super::misrouting::TO_STABLE;
use super::*;

#[test]
fn held_route_is_named_and_heals() {
    for fault in [answering(400, 1.0), delivered(TO_STABLE, 1.0)] {
        let export = Population::new(Who::Crowd, 1.4, [fault, WELL]).on("GET /export");
        let mut run = start(1, 50, &[CROWD, export], &["degrade: { disable: [test] }"]);
        let breakdown = run.pass(120).breakdown();
        let routes = breakdown.routes.iter().filter(|it| it.holds);
        let routes = routes.map(|it| &it.route).chain(breakdown.misrouted.keys());
        assert_eq!(Vec::from_iter(routes), ["export"], "{fault:?}");
        assert!(
            run.candidate(WELL)
                .until(400, |it| it.share() == 100.0)
                .is_some(),
            "{fault:?}"
        );
    }
}

mod long {
    use super::*;

    #[test]
    fn every_named_route_is_watched() {
        let rare = |rate, candidate, stable| {
            vec![
                CROWD,
                Population::new(Who::Crowd, rate, [candidate, stable]).on("GET /export"),
            ]
        };
        let refused = answering(400, 1.0);
        let with_bot = [
            rare(1.0, WELL, WELL),
            vec![bot(0, 1.0, refused).on("GET /export")],
        ]
        .concat();
        let names = (0..40).map(|number| &*format!("GET /route-{number}").leak());
        let many = names
            .map(|it| Population::new(Who::Crowd, 2.5, [WELL; 2]).on(it))
            .collect();
        let rows = [
            ("all are refused", 50, rare(1.4, refused, WELL), RolledBack),
            ("all fail", 50, rare(0.2, failing(1.0), WELL), RolledBack),
            ("all hang", 50, rare(0.2, abandoned(1.0), WELL), RolledBack),
            ("both refuse all", 50, rare(1.4, refused, refused), Promoted),
            (
                "both fail some",
                50,
                rare(0.2, failing(0.3), failing(0.3)),
                Promoted,
            ),
            ("hardly any requests", 50, rare(0.01, WELL, WELL), Promoted),
            ("a bot on it", 50, with_bot, Promoted),
            ("many healthy routes", 50, many, Promoted),
            (
                "misrouted",
                50,
                rare(1.0, delivered(TO_STABLE, 1.0), WELL),
                Held(Concern::Misrouted),
            ),
        ];
        let rows = rows.map(|(name, weight, clients, end)| (name, weight, writing(&clients), end));
        check(rows, &["rollout: { hold: 2m }"]);
    }

    #[test]
    fn one_user_does_not_decide_on_a_critical_route() {
        let buying =
            |answers| Population::new(Who::Crowd, 4.0, [answers, WELL]).on("GET /purchases");
        let bot = |answers| bot(0, 3.0, answers).on("GET /purchases");
        let rows = [
            (
                "refused",
                50,
                vec![CROWD, buying(WELL), bot(answering(404, 1.0))],
                Promoted,
            ),
            (
                "errors",
                50,
                vec![CROWD, buying(WELL), bot(failing(1.0))],
                Held(Concern::Users),
            ),
            (
                "all fail",
                50,
                vec![CROWD, buying(failing(1.0))],
                RolledBack,
            ),
        ];
        let routes = "routes: [{ name: pages, path: /pages }, { name: purchases, path: /purchases, critical: true }]";
        check(rows, &[routes]);
    }
}
