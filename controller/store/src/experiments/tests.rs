use std::sync::Arc;

use ombre_analysis::{Id, Person, Sign};
use ombre_plan::experiments::{
    GroupCounts, ObservationReport, Observations, Sighted, Sighting, Stratum,
};
use ombre_plan::outcomes::ReportHead;
use ombre_release::duration::Moment;
use proptest::prelude::*;

use super::*;
use crate::Store;
use crate::tests::Place;

const RUN: u64 = 7;
const NOW: Moment = Moment::from_unix_millis(1_000_000);

fn stratum() -> Arc<Stratum> {
    Arc::new(Stratum {
        run: RUN,
        resumed_ms: 0,
        groups: vec![("control".to_owned(), 1), ("green".to_owned(), 1)],
    })
}

fn report(sequence: u64, sightings: impl IntoIterator<Item = (u64, u64, Sighted)>) -> Delivery {
    let mut observed = Observations::new(stratum(), 10);
    let sightings = sightings.into_iter();
    observed
        .sightings
        .extend(sightings.map(|(unit, at_ms, what)| Sighting { unit, at_ms, what }));
    observed.lost = 2;
    observed.groups = vec![GroupCounts {
        buckets: [[3, 1, 0]; 32],
        latencies: vec![0, 64],
    }];
    let head = ReportHead {
        sequence,
        ..ReportHead::default()
    };
    Delivery::Report(ObservationReport {
        head,
        observed: vec![observed],
    })
}

fn event(unit: u64, id: u64, value: f64) -> Event {
    Event {
        run: RUN,
        unit,
        source: 9,
        id,
        at_ms: 30,
        value,
    }
}

fn units(store: &ExperimentStore) -> Vec<Vec<(u64, FactKind)>> {
    let (mut units, halvings) = (Vec::new(), store.run(RUN).unwrap().halvings);
    let take = |facts: &[Fact]| units.push(facts.iter().map(|it| (it.at_ms, it.kind)).collect());
    store.scan(RUN, halvings, take).unwrap();
    units
}

fn repetitions_count_once(store: &ExperimentStore) {
    use Sighted::{Conversion, Exposure, Hit};
    let first = report(
        1,
        [
            (1, 20, Exposure(1)),
            (1, 25, Hit(5)),
            (1, 26, Hit(5)),
            (1, 27, Conversion(6)),
        ],
    );
    let second = report(
        2,
        [
            (1, 15, Exposure(1)),
            (1, 28, Hit(5)),
            (1, 29, Conversion(6)),
        ],
    );
    let events = Delivery::Events(vec![
        event(1, 100, 2.5),
        event(1, 100, 9.0),
        event(2, 101, 1.0),
    ]);
    let known = store
        .write(&[events.clone(), first.clone(), first.clone()], NOW)
        .unwrap();
    assert_eq!(known, [vec![1], vec![], vec![]]);
    let known = store.write(&[second, first, events], NOW).unwrap();
    assert_eq!(known[2], [0, 1, 2]);
    let exposure = FactKind::Exposure(StoredStratum::id_of(&stratum()), 1);
    let expected = [
        vec![
            (15, exposure),
            (25, FactKind::Goal(5, 3.0)),
            (27, FactKind::Goal(6, 1.0)),
            (30, FactKind::Goal(9, 2.5)),
        ],
        vec![(30, FactKind::Goal(9, 1.0))],
    ];
    assert_eq!(units(store), expected);
    let run = store.run(RUN).unwrap();
    let health = &run.strata[0].health[0];
    assert_eq!((run.lost, health.requests, health.failed), (4, 192, 64));
    assert_eq!(health.latencies, [0, 128]);
}

fn sample_and_retention_bound_it(store: &ExperimentStore) {
    // More than a page, with two facts of one unit at its end.
    let all = (0..12_000).map(|number| number * (i64::MAX as u64 / 12_000) + 3);
    let sightings = all.flat_map(|unit| {
        [
            (unit, 5, Sighted::Exposure(0)),
            (unit, 6, Sighted::Conversion(6)),
        ]
    });
    store.write(&[report(3, sightings)], NOW).unwrap();
    let pairs = || units(store).iter().filter(|it| it.len() == 2).count();
    assert_eq!(pairs(), 12_000);
    store.narrow(RUN, 2).unwrap();
    let outside = i64::MAX as u64 / 2;
    let late = [
        report(4, [(outside, 5, Sighted::Exposure(0))]),
        Delivery::Events(vec![event(outside, 5, 1.0)]),
    ];
    assert!(store.write(&late, NOW).unwrap().iter().all(Vec::is_empty));
    let mut stored = 0;
    store.scan(RUN, 0, |_| stored += 1).unwrap();
    assert_eq!((pairs(), stored), (3001, 3003));

    let at = Moment::from_unix_millis;
    store.retain(&[RUN], at(5_000_000), at(2_000_000)).unwrap();
    store.retain(&[], at(6_000_000), at(4_000_000)).unwrap();
    assert_eq!(pairs(), 3001);
    store.retain(&[], at(9_000_000), at(6_000_000)).unwrap();
    assert_eq!(
        (store.run(RUN).unwrap(), units(store)),
        (Run::default(), Vec::new())
    );
}

/// Moves what `from` has to `to` through a backup.
fn backup_comes_back(from: &ExperimentStore, to: &ExperimentStore) {
    let dir = tempfile::tempdir().unwrap();
    let file = dir.path().join("backup");
    drop(Store::open(dir.path()).unwrap());
    Store::backup(dir.path(), &file).unwrap();
    assert!(!ExperimentStore::is_in_backup(&file).unwrap());
    from.add_to_backup(&file).unwrap();
    assert!(ExperimentStore::is_in_backup(&file).unwrap());
    to.write(&[Delivery::Events(vec![event(77, 77, 1.0)])], NOW)
        .unwrap();
    to.restore(&file).unwrap();
    assert_eq!((units(to), to.run(RUN).unwrap().lost), (units(from), 4));
    assert_eq!(to.run(RUN).unwrap().strata[0].health[0].requests, 192);
    let known = to.write(&[Delivery::Events(vec![event(1, 100, 1.0)])], NOW);
    assert_eq!(known.unwrap(), [[0]]);
}

#[test]
fn file_keeps_facts() {
    let [first, second] = [(); 2].map(|()| tempfile::tempdir().unwrap());
    repetitions_count_once(&ExperimentStore::open(first.path()).unwrap());
    let reopened = ExperimentStore::open(first.path()).unwrap();
    backup_comes_back(&reopened, &ExperimentStore::open(second.path()).unwrap());
    sample_and_retention_bound_it(&reopened);
    people_are_corrected_and_pruned(&reopened);
}

#[test]
fn damaged_or_later_file_is_refused_with_its_fix() {
    let dir = tempfile::tempdir().unwrap();
    let store = ExperimentStore::open(dir.path()).unwrap();
    let later = "UPDATE experiment_schema SET version = 99";
    store
        .database
        .write(|change| change.execute(later, &[]))
        .unwrap();
    drop(store);
    let error = || ExperimentStore::open(dir.path()).unwrap_err().to_string();
    assert!(error().contains("has schema 99"), "{}", error());
    std::fs::write(dir.path().join("experiments.db"), [b'x'; 4096]).unwrap();
    assert!(
        error().contains("move the file away; `ombre restore`"),
        "{}",
        error()
    );
}

#[test]
fn postgres_keeps_facts() {
    let (place, dir) = (Place::postgres(), tempfile::tempdir().unwrap());
    let server = place.address().unwrap();
    let [first, second] = [(); 2].map(|()| ExperimentStore::connect(&server).unwrap());
    repetitions_count_once(&first);
    let file = ExperimentStore::open(dir.path()).unwrap();
    backup_comes_back(&second, &file);
    backup_comes_back(&file, &first);
    sample_and_retention_bound_it(&second);
    people_are_corrected_and_pruned(&first);
}

fn ids(person: &Person<'_>) -> Vec<Id> {
    person.ids().cloned().collect()
}

fn people(store: &ExperimentStore) -> (Vec<Vec<Id>>, Cursor) {
    let mut all = Vec::new();
    let cursor = store.people(RUN, |person| all.push(ids(person))).unwrap();
    (all, cursor)
}

/// Stores deliveries. Returns whether the changes could be followed, which must give what a full pass gives.
fn follow(store: &ExperimentStore, deliveries: &[Delivery]) -> bool {
    let (mut known, cursor) = people(store);
    for some in deliveries.chunks(2) {
        store.write(some, NOW).unwrap();
    }
    let followed = store.changed_people(RUN, cursor, |sign, person| match sign {
        Sign::Add => known.push(ids(person)),
        Sign::Remove => drop(
            known.remove(
                known
                    .iter()
                    .position(|other| *other == ids(person))
                    .unwrap(),
            ),
        ),
    });
    known.sort_by_key(|ids| ids[0].hash);
    followed
        .unwrap()
        .inspect(|cursor| assert_eq!((known, *cursor), people(store)))
        .is_some()
}

fn people_are_corrected_and_pruned(store: &ExperimentStore) {
    const USER: u64 = 1 << 62;
    let sizes = || {
        people(store)
            .0
            .iter()
            .map(|ids| ids.iter().map(|id| id.facts.len()).collect())
            .collect::<Vec<Vec<_>>>()
    };
    let orders = (0..30).map(|id| event(USER, id, 1.0)).chain([
        event(2, 40, 1.0),
        event(3, 41, 1.0),
        event(4, 42, 1.0),
    ]);
    let visit = report(
        10,
        [
            (1, 20, Sighted::Exposure(0)),
            (1, 21, Sighted::SignedIn(USER)),
        ],
    );
    assert!(follow(store, &[visit, Delivery::Events(orders.collect())]));
    let statuses = store
        .look_up(&[event(USER, 99, 1.0), event(2, 40, 1.0)])
        .unwrap();
    assert_eq!(
        statuses,
        [false, true].map(|both| EventStatus {
            is_known: both,
            is_unmatched: both
        })
    );

    assert!(!follow(
        store,
        &[
            Delivery::Corrections(vec![event(1, 40, 2.0)]),
            Delivery::Deletions(vec![event(0, 41, 0.0)])
        ]
    ));
    assert_eq!(sizes(), [vec![1], vec![31, 3]]);

    store.delete_strays(RUN, NOW, None).unwrap();
    store.trim(RUN, 10).unwrap();
    // The user id is outside the sample, and its visitor id inside.
    store.narrow(RUN, 4).unwrap();
    assert!(follow(
        store,
        &[report(
            11,
            [
                (USER, 40, Sighted::Conversion(6)),
                (USER + 1, 40, Sighted::Conversion(6))
            ]
        )]
    ));
    assert_eq!(sizes(), [[12, 3]]);
    assert_eq!(
        [Counter::Unmatched, Counter::Dropped]
            .map(|counter| store.counts(RUN, counter).unwrap()[&9]),
        [1, 20]
    );
}

#[test]
fn first_schema_is_backed_up_as_it_is_and_restored() {
    let [old, new] = [(); 2].map(|()| tempfile::tempdir().unwrap());
    repetitions_count_once(&ExperimentStore::open(old.path()).unwrap());
    let file = old.path().join("experiments.db");
    let db = rusqlite::Connection::open(&file).unwrap();
    db.execute_batch("DROP TABLE experiment_archive; DROP TABLE experiment_assignment; DROP TABLE experiment_changes; DROP TABLE experiment_counters; DROP TABLE experiment_definitions; UPDATE experiment_schema SET version = 1").unwrap();

    let (from, to) = (
        ExperimentStore::open_for_backup(None, old.path())
            .unwrap()
            .unwrap(),
        ExperimentStore::open(new.path()).unwrap(),
    );
    let (_, cursor) = people(&to);
    to.restore(&file).unwrap();
    assert_eq!(units(&to), units(&from));
    assert_eq!(to.changed_people(RUN, cursor, |_, _| ()).unwrap(), None);
    backup_comes_back(&from, &to);
    assert_eq!(from.database.read(schema::version).unwrap(), 1);
}

/// `upgrade` opens the store as a new release does.
fn third_schema_keeps_its_events(upgrade: impl Fn() -> ExperimentStore) {
    let old = upgrade();
    for sql in [
        "DROP TABLE experiment_archive",
        "DROP INDEX experiment_events",
        "CREATE UNIQUE INDEX experiment_events ON experiment_facts (run, id) WHERE id < 0",
        "UPDATE experiment_schema SET version = 3",
    ] {
        old.database
            .write(|change| change.execute(sql, &[]))
            .unwrap();
    }
    repetitions_count_once(&old);
    let before = units(&old);
    let store = upgrade();
    assert_eq!(units(&store), before);

    store.archive(RUN, "shop/button", NOW, "results").unwrap();
    let dir = tempfile::tempdir().unwrap();
    let restored = ExperimentStore::open(dir.path()).unwrap();
    backup_comes_back(&store, &restored);
    assert_eq!(
        restored.archived("shop/button", None).unwrap().unwrap(),
        "results"
    );

    let known = |delivery| store.write(&[delivery], NOW).unwrap().remove(0);
    let of = |units: &[u64]| Vec::from_iter(units.iter().map(|unit| event(*unit, 100, 1.0)));
    known(report(9, [(1, 20, Sighted::SignedIn(5))]));
    assert_eq!(known(Delivery::Events(of(&[1, 2, 3, 5]))), [0, 3]);
    assert_eq!(known(Delivery::Corrections(of(&[2]))), [0]);
    assert!(known(Delivery::Corrections(of(&[4]))).is_empty());
    assert_eq!(known(Delivery::Deletions(of(&[3]))), [0]);
    assert_eq!(
        store.has_events(&of(&[1, 2, 3, 4])).unwrap(),
        [true, true, false, true]
    );

    let later = Moment::from_unix_millis(9_000_000);
    store.retain(&[], later, later).unwrap();
    assert_eq!(store.archived("shop/button", None).unwrap(), None);
}

#[test]
fn upgraded_file_tells_events_apart_by_person() {
    let dir = tempfile::tempdir().unwrap();
    third_schema_keeps_its_events(|| ExperimentStore::open(dir.path()).unwrap());
}

#[test]
fn postgres_upgrade_tells_events_apart_by_person() {
    let place = Place::postgres();
    let server = place.address().unwrap();
    third_schema_keeps_its_events(|| {
        ExperimentStore::migrate(&server).unwrap();
        ExperimentStore::connect(&server).unwrap()
    });
}

proptest! {
    #[test]
    fn following_changes_equals_a_full_pass(steps in prop::collection::vec((0..6_u64, 0..6_u64, 0..8_u8), 1..40)) {
        let dir = tempfile::tempdir().unwrap();
        let store = ExperimentStore::open(dir.path()).unwrap();
        let deliveries: Vec<_> = (1..).zip(steps).map(|(sequence, (unit, other, kind))| {
            let what = match kind {
                0 | 1 if unit != other => Sighted::SignedIn(other),
                2 => Sighted::Exposure(other as u8 % 2),
                3 | 4 => Sighted::Hit(5),
                5 => Sighted::Minted,
                6 => Sighted::Returned,
                _ => return Delivery::Events(vec![event(unit, other, 2.0)]),
            };
            report(sequence, [(unit, other, what)])
        }).collect();
        for some in deliveries.chunks(7) {
            prop_assert!(follow(&store, some));
        }
    }
}
