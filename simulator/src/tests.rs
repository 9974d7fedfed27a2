//! The drawn incidents.

use std::ops::Range;

use crate::outcome::Outcome;
use crate::sweep::{parse_seeds, sweep};
use crate::{cases, generator, world};

/// The seeds of a long test, which `OMBRE_SEEDS=FROM..TO` replaces.
pub(crate) fn seeds() -> Range<u64> {
    seeds_or(8..100)
}

pub(crate) fn seeds_or(usual: Range<u64>) -> Range<u64> {
    std::env::var("OMBRE_SEEDS").map_or(usual, |it| parse_seeds(&it).unwrap())
}

#[test]
fn first_seeds_keep_the_guarantees() {
    // Few seeds have a wrong move, or a failover that does not fit. Seed 10 has a member, 11 a machine that is off, 17
    // statistics, 19 a sync log, and 20 a cap.
    let sweep = sweep((0..8).chain([9, 10, 11, 17, 19, 20, 224]));
    assert_eq!(sweep.failed(), [0; 0]);
    assert_eq!(sweep.untested, [], "add a seed that tests each of these");
}

#[test]
fn fingerprint_repeats_and_shows_one_changed_response() {
    let scenario = generator::draw(3);
    let [first, mut second] = [(); 2].map(|()| world::play(&scenario));
    assert!(first.services == second.services, "{first}\n{second}");
    let fingerprint = |trace: &_| Outcome::new(&scenario, trace, &[]).fingerprint;
    assert_eq!(fingerprint(&first), fingerprint(&second));
    let mut exchanges = second.services[0]
        .seconds
        .iter_mut()
        .flat_map(|it| &mut it.exchanges);
    exchanges.next().unwrap().status = Some(418);
    assert_ne!(fingerprint(&first), fingerprint(&second));
}

mod long {
    use super::*;

    #[test]
    fn quiet_services_promote_most_good_builds() {
        let refused = Vec::from_iter(seeds().filter(|seed| {
            world::play(&cases::quiet_browsers(*seed)).services[0].exit_codes() != [0]
        }));
        println!(
            "{} of {} refused: {refused:?}",
            refused.len(),
            seeds().count()
        );
        assert!(refused.len() * 20 <= seeds().count());
    }

    #[test]
    fn drawn_incidents_keep_the_guarantees() {
        let sweep = sweep(seeds());
        assert!(sweep.passes(), "{:?}", sweep.failed());
    }
}
