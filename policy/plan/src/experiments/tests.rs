use std::sync::Arc;

use proptest::prelude::*;

use super::*;
use crate::measuring::Visit;
use crate::outcomes::{Ending, ReportHead};

const KEY: UnitKey = UnitKey::new([7; 16]);

fn experiment() -> Arc<MeasuredExperiment> {
    let goal = |source, counts_all| RouteGoal {
        source,
        route: "checkout".to_owned(),
        statuses: 200..=299,
        counts_all,
    };
    Arc::new(MeasuredExperiment {
        stratum: Arc::new(Stratum {
            run: 1,
            resumed_ms: 0,
            groups: vec![("control".to_owned(), 1), ("green".to_owned(), 1)],
        }),
        key: KEY,
        limit: 800_000,
        goals: Some(vec![goal(1, false), goal(2, true)]),
    })
}

fn request(experiment: &Arc<MeasuredExperiment>, user: usize, group: usize) -> [Participation; 1] {
    [Participation {
        experiment: Arc::clone(experiment),
        tracking: None,
        visit: Visit {
            unit: KEY.hash(&user.to_le_bytes()),
            group: Some(group),
            exposes: true,
            link: None,
            cookie: None,
        },
    }]
}

fn take(observer: &mut Observer) -> Vec<Observations> {
    let mut taken = Vec::new();
    observer.take(&mut taken, &mut { ObservationReport::ROOM });
    taken
}

fn sighted(observer: &mut Observer) -> Vec<Sighted> {
    let all = take(observer).into_iter().flat_map(|it| it.sightings);
    all.map(|it| it.what).collect()
}

fn report(observed: Vec<Observations>) -> ObservationReport {
    let head = ReportHead::default();
    ObservationReport { head, observed }
}

#[test]
fn unit_is_reported_once_and_hits_each_time() {
    use Sighted::{Conversion, Exposure, Hit, Withheld};
    let (experiment, mut observer) = (experiment(), Observer::default());
    for (name, group, route, status, at_ms, expected) in [
        ("first request", 1, "home", 200, 0, &[Exposure(1)][..]),
        ("second request", 1, "home", 200, 0, &[]),
        ("other status", 1, "checkout", 402, 0, &[]),
        ("goal", 1, "checkout", 201, 0, &[Conversion(1), Hit(2)]),
        ("goal again", 1, "checkout", 200, 0, &[Hit(2)]),
        ("other group", 0, "home", 200, 0, &[Exposure(0)]),
        ("stopped group", 2, "checkout", 200, 0, &[Withheld, Hit(2)]),
        ("much later", 1, "home", 200, 600_000, &[Exposure(1)]),
    ] {
        let request = request(&experiment, 1, group);
        observer.on_request(&request, at_ms);
        observer.on_status(&request, route, status, at_ms);
        assert_eq!(sighted(&mut observer), expected, "{name}");
    }
}

#[test]
fn sightings_past_the_capacity_are_counted_as_lost() {
    let (experiment, mut observer) = (experiment(), Observer::default());
    for user in 0..Observer::CAPACITY + 100 {
        observer.on_request(&request(&experiment, user, 0), u64::MAX / 2);
    }
    let (mut kept, mut lost) = (0, 0);
    for taken in std::iter::repeat_with(|| take(&mut observer)).take_while(|it| !it.is_empty()) {
        kept += taken.iter().map(|it| it.sightings.len()).sum::<usize>();
        lost += taken.iter().map(|it| it.lost).sum::<u32>();
        assert!(report(taken).encode().len() <= ObservationReport::LARGEST);
    }
    assert_eq!((kept, lost), (Observer::CAPACITY, 100));
    observer.on_request(&request(&experiment, usize::MAX, 0), 0);
    assert_eq!(sighted(&mut observer), [Sighted::Exposure(0)]);
}

#[test]
fn failure_is_never_a_slow_or_fast_answer() {
    let (experiment, mut observer) = (experiment(), Observer::default());
    for (group, ending, micros) in [
        (1, Ending::Ok, 100),
        (1, Ending::NotFound, 900_000),
        (1, Ending::TimedOut, 900_000),
        (2, Ending::ServerError, 100),
    ] {
        observer.on_end(&request(&experiment, 1, group), ending, micros, 0);
    }
    let groups = take(&mut observer).remove(0).groups;
    assert_eq!((groups.len(), &groups[0]), (2, &GroupCounts::default()));
    assert!(groups[1].buckets.contains(&[3, 1, 1]));
    assert_eq!(groups[1].latencies.iter().sum::<u32>(), 2);
}

#[test]
fn hashes_of_units_never_change() {
    // Stored units are found by them.
    assert_eq!(
        KEY.derive("arm:shop/shop/button").hash(b"ann"),
        7_790_362_280_126_767_215
    );
}

proptest! {
    #[test]
    fn damaged_report_is_refused_or_valid(at in 0..200_usize, byte: u8, length in 0..400_usize) {
        let (experiment, mut observer) = (experiment(), Observer::default());
        let request = request(&experiment, 1, 1);
        observer.on_request(&request, 5);
        observer.on_status(&request, "checkout", 200, 5);
        observer.on_end(&request, Ending::Ok, 100, 5);
        let whole = report(take(&mut observer));
        let mut bytes = whole.encode();
        prop_assert_eq!(ObservationReport::decode(&bytes), Ok(whole));
        bytes[at] = byte;
        bytes.truncate(length);
        for observed in ObservationReport::decode(&bytes).iter().flat_map(|it| &it.observed) {
            for sighting in &observed.sightings {
                if let Sighted::Exposure(group) = sighting.what {
                    prop_assert!(usize::from(group) < observed.stratum.groups.len());
                }
            }
        }
    }
}
