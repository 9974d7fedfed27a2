//! The responses of all endpoints of a release, within limits of memory and of work. One loop judges all services, so the
//! endpoints with new responses take turns.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use ombre_plan::outcomes::Endpoint;

use super::place::{Place, Reach};
use super::properties::{Aspect, Form};
use super::responses::{Response, Responses};
use super::suspects::Suspects;
use crate::table::Table;
use crate::tick::{Side, Sides};

/// Of each aspect.
const MAX_PLACES: usize = 1024;
/// Bounds the memory of one release to about 20 MiB.
const MAX_STORED_FIELDS: usize = 1 << 20;
/// The average [work](Suspects::work) of a tick, which takes about 10 ms. The last endpoint of a tick may exceed it.
const WORK_PER_TICK: usize = 200_000;

#[derive(Debug, Clone, Default)]
pub(super) struct Endpoints {
    all: BTreeMap<Place, Compared>,
    /// How many of these each aspect has.
    sizes: BTreeMap<Aspect, usize>,
    /// Those at which the stable build has given valid JSON.
    pub(super) read: BTreeSet<String>,
    /// Those with responses that have not been compared, the longest waiting first.
    queue: VecDeque<Place>,
    /// The work that later ticks still have to make up for.
    debt: usize,
}

/// The names under which one response is compared.
#[derive(Clone)]
pub(super) struct Names<'n> {
    own: &'n str,
    /// That of its row in the table, which may be a pattern.
    row: String,
    parent: Option<String>,
}

#[derive(Debug, Clone, Default)]
pub(super) struct Compared {
    pub(super) suspects: Suspects,
    /// Whether the table has a row of this name.
    pub(super) is_row: bool,
    /// The endpoint of its latest response.
    latest: String,
    responses: Responses,
    /// Those that it has kept, including the forgotten ones.
    kept: Sides<u64>,
    is_queued: bool,
}

impl<'n> Names<'n> {
    pub(super) fn of(endpoint: Endpoint<'n>, table: &Table) -> Self {
        Self {
            own: endpoint.name(),
            row: table.row_of(endpoint),
            parent: table.parent_of(endpoint),
        }
    }

    pub(super) const fn own(&self) -> &'n str {
        self.own
    }

    /// The one that stands for most endpoints.
    pub(super) fn widest(&self) -> &str {
        self.parent.as_ref().unwrap_or(&self.row)
    }
}

impl Compared {
    /// Whether its latest response would still be compared here. Names change while the table learns, and a place that
    /// gets no more responses would keep the difference of a cold start forever.
    pub(super) fn is_current(&self, place: &Place, table: &Table) -> bool {
        let names = Endpoint::parse(&self.latest).map(|it| Names::of(it, table));
        names.is_some_and(|it| match place.reach {
            Reach::Endpoint => it.own == place.name || it.row == place.name,
            Reach::Parent => it.parent.as_ref() == Some(&place.name),
            Reach::Section => true,
        })
    }
}

impl Endpoints {
    pub(super) fn add(&mut self, aspect: Aspect, names: Names<'_>, response: Response<'_>) {
        let Names { own, row, parent } = names;
        let place = |name, reach| Place {
            aspect,
            name,
            reach,
        };
        let is_row = own == row;
        let kept = self.add_at(
            place(own.to_owned(), Reach::Endpoint),
            own,
            is_row,
            response,
        );
        if !is_row {
            self.add_at(place(row, Reach::Endpoint), own, true, response);
        }
        // A new endpoint has other fields than its siblings, so each counts there only once.
        let is_added = aspect == Aspect::Json && kept.stable == 0 && kept.candidate > 1;
        if let Some(parent) = parent.filter(|_| !is_added) {
            self.add_at(place(parent, Reach::Parent), own, false, response);
        }
    }

    /// Adds a response to the sections of its endpoint, up to all requests with its method.
    pub(super) fn add_to_sections(
        &mut self,
        aspect: Aspect,
        endpoint: Endpoint<'_>,
        response: Response<'_>,
    ) {
        let (method, _) = endpoint.name().split_once(' ').unwrap_or_default();
        for name in endpoint.sections().take(1).chain([format!("{method} /**")]) {
            let place = Place {
                aspect,
                name,
                reach: Reach::Section,
            };
            self.add_at(place, endpoint.name(), false, response);
        }
    }

    /// Whether it compares this aspect of an endpoint.
    pub(super) fn has(&self, aspect: Aspect, endpoint: Endpoint<'_>) -> bool {
        self.all.contains_key(&Place {
            aspect,
            name: endpoint.name().to_owned(),
            reach: Reach::Endpoint,
        })
    }

    /// Notes that an endpoint has a body that was not read, so that it does not pass for compared.
    pub(super) fn note_unread(&mut self, Names { row, .. }: Names<'_>) {
        self.entry(&Place {
            aspect: Aspect::Json,
            name: row,
            reach: Reach::Endpoint,
        });
    }

    fn entry(&mut self, place: &Place) -> &mut Compared {
        if !self.all.contains_key(place) {
            let size = self.sizes.entry(place.aspect).or_default();
            *size += 1;
            if *size > MAX_PLACES {
                *size -= MAX_PLACES / 4;
                self.evict(place.aspect);
            }
        }
        self.all.entry(place.clone()).or_default()
    }

    /// Returns how many responses the place has kept so far.
    fn add_at(
        &mut self,
        place: Place,
        own: &str,
        is_row: bool,
        response: Response<'_>,
    ) -> Sides<u64> {
        let side = response.side;
        let is_json = place.aspect == Aspect::Json && response.outline.form == Form::Sound;
        if side == Side::Stable && is_json && is_row && !self.read.contains(&place.name) {
            self.read.insert(place.name.clone());
        }
        let compared = self.entry(&place);
        compared.is_row = is_row;
        own.clone_into(&mut compared.latest);
        let is_kept = compared.responses.add(response);
        compared.kept[side] += u64::from(is_kept);
        let kept = compared.kept;
        // It takes two responses of the candidate to make a suspect.
        if is_kept && kept.candidate > 1 && !std::mem::replace(&mut compared.is_queued, true) {
            self.queue.push_back(place);
        }
        kept
    }

    /// Compares as many endpoints as the work of one tick allows, and returns that work.
    pub(super) fn compare(&mut self) -> usize {
        self.limit_memory();
        self.debt = self.debt.saturating_sub(WORK_PER_TICK);
        let before = self.debt;
        while self.debt < WORK_PER_TICK
            && let Some(place) = self.queue.pop_front()
        {
            if let Some(endpoint) = self.all.get_mut(&place) {
                let found = Suspects::among(&place, &endpoint.responses);
                endpoint.suspects = found.following(&endpoint.suspects);
                endpoint.is_queued = false;
                self.debt += endpoint.suspects.work;
            }
        }
        self.debt - before
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = (&Place, &Compared)> + Clone {
        self.all.iter()
    }

    /// The candidate's responses at a row or a parent. `None` if neither build's have been read there.
    pub(super) fn responses_at(&self, name: &str) -> Option<u64> {
        let places = [Reach::Endpoint, Reach::Parent].map(|reach| Place {
            aspect: Aspect::Json,
            name: name.to_owned(),
            reach,
        });
        let known = places.iter().filter_map(|it| self.all.get(it));
        known.map(|it| it.kept.candidate).max()
    }

    /// Drops the quarter with the fewest responses. Most of those are slugs, whose parent has the responses too.
    fn evict(&mut self, aspect: Aspect) {
        let all = self.all.iter().filter(|(place, _)| place.aspect == aspect);
        let mut ranked =
            Vec::from_iter(all.map(|(place, it)| (it.responses.visits(), place.clone())));
        ranked.sort_unstable();
        for (_, place) in ranked.iter().take(MAX_PLACES / 4) {
            self.all.remove(place);
            if (place.aspect, place.reach) == (Aspect::Json, Reach::Endpoint) {
                self.read.remove(&place.name);
            }
        }
        self.queue.retain(|place| self.all.contains_key(place));
    }

    fn limit_memory(&mut self) {
        let mut all = Vec::from_iter(self.all.values_mut().map(|it| &mut it.responses));
        let mut size: usize = all.iter().map(|it| it.size()).sum();
        while size > MAX_STORED_FIELDS
            && let Some(largest) = all.iter_mut().max_by_key(|it| it.size())
        {
            size -= largest.size();
            largest.forget_oldest_round();
            size += largest.size();
        }
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use ombre_plan::json::StructureReader;
    use ombre_plan::share::Share;
    #[cfg(target_arch = "wasm32")]
    use wasm_bindgen_test::wasm_bindgen_test as test;

    use super::*;
    use crate::duration::{Millis, Moment};
    use crate::observe::contract::outline::Outline;

    fn outline(keys: impl Iterator<Item = u32>) -> Outline {
        let letters = |key: u32| [1, 26, 676].map(|it| char::from(b'a' + (key / it % 26) as u8));
        let keys = keys.map(|key| format!(r#""{}":1"#, String::from_iter(letters(key))));
        let mut reader = StructureReader::new(Arc::default());
        reader.read(format!("{{{}}}", Vec::from_iter(keys).join(",")).as_bytes());
        Outline::of(&reader.conclude().unwrap(), &[])
    }

    /// Five endpoints answer each user with 50 of 10,000 keys, and a sixth has lost its only field.
    #[test]
    fn maps_cost_bounded_work_and_hide_no_other_endpoint() {
        let (mut endpoints, share) = (Endpoints::default(), Share::whole_percent(10));
        let maps = (0..300).map(|user| (0..50).map(move |it| (user * 7919 + it * 193) % 10_000));
        let maps = Vec::from_iter(maps.map(outline));
        let (mut users, mut works) = (0_u32.., Vec::new());
        for second in 0..12 {
            let now = Moment::default().after(Millis::from_secs(second));
            for (map, user) in maps.iter().zip(&mut users) {
                let is_candidate = user % 10 == 0;
                let side = Side::BOTH[usize::from(!is_candidate)];
                let order = outline([u32::from(is_candidate && second >= 6)].into_iter());
                for own in ["a", "b", "c", "d", "e", "orders"] {
                    let outline = if own == "orders" { &order } else { map };
                    let names = Names {
                        own,
                        row: own.to_owned(),
                        parent: None,
                    };
                    endpoints.add(
                        Aspect::Json,
                        names,
                        Response {
                            side,
                            user,
                            outline,
                            share,
                            is_unmatched: false,
                            at: now,
                        },
                    );
                }
            }
            works.push(endpoints.compare());
        }
        let (most, sum) = (works.iter().max(), works.iter().sum::<usize>());
        assert!(most <= Some(&(2 * WORK_PER_TICK)), "{works:?}");
        assert!(sum <= 13 * WORK_PER_TICK, "{works:?}");
        let found = endpoints.iter().filter(|(_, it)| it.suspects.tests > 0);
        let found =
            Vec::from_iter(found.map(|(place, it)| (&*place.name, it.suspects.found.len())));
        assert_eq!(found, [("orders", 1)]);
    }
}
