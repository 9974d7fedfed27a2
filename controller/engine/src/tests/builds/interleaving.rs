//! Releases, policy edits, commands, restarts and faults in any order.

use ombre_language::load::load_text;
use proptest::prelude::*;
use proptest::sample::select;
use proptest::test_runner::TestRunner;

use super::*;

const SERVICES: [&str; 2] = ["api", "ui"];

/// Edits of the policy, as replacements.
const EDITS: [(&str, &str); 7] = [
    ("default: blue", "default: green"),
    ("[blue, green]", "[green, blue]"),
    ("weight: 20", "weight: 100"),
    ("weight: 20", "weight: 20, ramp: manual"),
    ("    degrade: {}\n", ""),
    (
        "blue, cluster: api_blue }, { name: green, cluster: api_green",
        "blue, cluster: api_green }, { name: green, cluster: api_blue",
    ),
    (
        "    default:",
        "    experiment: { experiment: x, groups: [{ name: a, weight: 80 }, { name: b, weight: 20, version: candidate }] }\n    default:",
    ),
];

#[derive(Clone, Debug)]
enum Step {
    Build(BuildCommand, bool),
    Command(Command),
    Judge(Assessment),
    /// The release loop reads it later.
    Edit(usize),
    /// An operator sends the stable slot's users to the other one.
    Override,
    Tick,
    Restart,
}

/// What the pipelines know.
#[derive(Default)]
struct Model {
    /// The slots that were named as idle, and have had no release since.
    idle: BTreeMap<&'static str, String>,
    /// Whether more than the rollout decides who gets a candidate.
    is_mixed: bool,
}

fn steps() -> impl Strategy<Value = Vec<(&'static str, Step, Option<&'static str>)>> {
    let commands = vec![
        Command::Promote,
        Command::Pause,
        Command::Resume,
        ROLLBACK,
        Command::FollowPolicy,
        Command::SetWeight(Share::FULL),
        Command::SetWeight(Share::ZERO),
    ];
    let step = prop_oneof![
        6 => Just(Step::Build(RESERVE, false)),
        8 => (0..6_u8, any::<bool>()).prop_map(|(build, retry)| Step::Build(release(&build.to_string()), retry)),
        2 => Just(Step::Build(BuildCommand::Undo, false)),
        6 => select(commands).prop_map(Step::Command),
        8 => Just(Step::Judge(GOOD)),
        3 => select(vec![OUTAGE, Assessment::Breached, Assessment::Fired(Trigger::Sustained)]).prop_map(Step::Judge),
        3 => (0..EDITS.len()).prop_map(Step::Edit),
        1 => Just(Step::Override),
        4 => Just(Step::Tick),
        2 => Just(Step::Restart),
    ];
    let broken_table = prop::option::weighted(0.1, select(vec!["releases", "documents"]));
    prop::collection::vec((select(SERVICES.to_vec()), step, broken_table), 40)
}

impl Model {
    async fn take(
        &mut self,
        fixture: &mut Fixture,
        policy: &str,
        service: &'static str,
        step: Step,
    ) {
        let publisher = Arc::clone(&fixture.engine.publisher);
        match step {
            Step::Build(command, retry) => {
                match fixture.build(service, command.clone(), retry).await {
                    Ok(Some(slot)) => drop(self.idle.insert(service, slot)),
                    Ok(None)
                        if command.build().is_some()
                            && fixture.slots(service).serial().is_some() =>
                    {
                        drop(self.idle.remove(service))
                    }
                    _ => {}
                }
            }
            Step::Command(command) => drop(fixture.command_to(service, command).await),
            Step::Judge(assessment) => fixture.judge(service, assessment).await,
            Step::Edit(number) => {
                let edited = policy.replace(EDITS[number].0, EDITS[number].1);
                self.is_mixed |= edited.contains("experiment");
                if load_text(&edited)
                    .unwrap()
                    .policy
                    .check_slots(&publisher.slots())
                    .is_empty()
                {
                    publish(&publisher, &edited);
                }
            }
            Step::Override => {
                let Slots { stable, spare, .. } = fixture.slots(service);
                let patch =
                    json!({ "services": { service: { "degraded": { stable.name: spare.name } } } });
                self.is_mixed |= publisher
                    .patch_overrides(
                        serde_json::from_value(patch).unwrap(),
                        "ann",
                        "because",
                        None,
                    )
                    .is_ok();
            }
            Step::Tick | Step::Restart => {
                fixture.run_for(Millis::from_secs(1));
                fixture.tick().await;
            }
        }
    }

    fn check(&self, fixture: &Fixture, is_group: bool) {
        for (service, slot) in &self.idle {
            assert_eq!(
                fixture.users(service, slot).len(),
                0,
                "{service} has users on the idle slot"
            );
        }
        let decided = fixture.engine.publisher.status().active.unwrap().deciders;
        let mut running = Vec::new();
        for service in SERVICES {
            let slots = fixture.slots(service);
            let query = HistoryQuery {
                kind: Some("promoted".to_owned()),
                service: Some(service.to_owned()),
                before: None,
                limit: 99,
            };
            let promoted = fixture
                .engine
                .store
                .read(|store| store.history(&query))
                .unwrap();
            if let Some(build) = &slots.stable.build {
                let attempt = json!({ "candidate": slots.stable.name, "build_id": build, "stable": slots.spare.name });
                assert!(
                    promoted
                        .iter()
                        .any(|entry| entry.detail["attempt"] == attempt),
                    "{service} {build} was not promoted"
                );
            }
            if decided
                .releases
                .get(service)
                .is_some_and(|release| release.serial == slots.serial() && !release.has_ended)
            {
                running.push(fixture.users(service, &slots.spare.name));
            }
        }
        assert!(
            !is_group || self.is_mixed || running.first() == running.last(),
            "the group's candidates have different users"
        );
    }
}

/// Each case runs a controller with a store, so there are fewer than usual.
#[test]
fn slots_get_users_only_by_a_release() {
    let config = ProptestConfig {
        failure_persistence: None,
        ..ProptestConfig::with_cases(ProptestConfig::default().cases / 4)
    };
    let case = |(steps, is_group)| {
        run(steps, is_group);
        Ok(())
    };
    TestRunner::new(config)
        .run(&(steps(), any::<bool>()), case)
        .unwrap();
}

#[tokio::main(flavor = "current_thread")]
async fn run(steps: Vec<(&'static str, Step, Option<&'static str>)>, is_group: bool) {
    let policy = policy(if is_group { GROUP } else { SLOTS });
    let (mut fixture, mut model) = (Fixture::with(&policy).await, Model::default());
    for service in SERVICES {
        model
            .take(&mut fixture, &policy, service, Step::Build(RESERVE, false))
            .await;
    }
    for (service, step, broken_table) in steps {
        if let Step::Restart = step {
            fixture = fixture.restart().await;
        }
        if let Some(table) = broken_table.filter(|_| !matches!(step, Step::Edit(_))) {
            fixture.sql(&format!("CREATE TEMP TRIGGER full BEFORE INSERT ON main.{table} BEGIN SELECT RAISE(ABORT, 'full'); END"));
        }
        model.take(&mut fixture, &policy, service, step).await;
        fixture.sql("DROP TRIGGER IF EXISTS full");
        model.check(&fixture, is_group);
    }
}
