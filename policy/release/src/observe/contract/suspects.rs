//! Finds the fields and properties of one endpoint that the candidate's users lack, and the envelopes that report failures to them.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use ombre_plan::json::{Kind, Step};

use super::access::FEWEST_REFUSED;
use super::census::{Census, Gap};
use super::outline::{Node, Outline, PathId, Presence};
use super::place::{Place, Reach};
use super::properties::{Aspect, Form, Symptom};
use super::responses::{Responses, Telling, Tested};
use crate::checks::FEWEST_USERS;
use crate::duration::Moment;
use crate::finding::Count;
use crate::tick::Sides;

/// Only the fields with the largest gaps are tested. They are more than a release can declare.
const MAX_TESTED: usize = 48;
/// An API has one or two keys that report a result.
const MAX_ENVELOPES: usize = 4;
/// An optional field that has only become five times rarer stays away from this many of its expected users in one
/// release of 300.
const OPTIONAL_USERS: f64 = 29.0;
/// The same for the users who have lost it with their move. That takes about a dozen responses before it and after.
const OPTIONAL_NATS: f64 = 15.0;
/// A list that is empty for some users anyway needs this many. Shorter lists rarely become empty ones.
const EMPTY_LIST_USERS: u64 = 16;
/// The stable build always has a field if at most this fraction of its users has lacked it, as in a blip.
const BLIP: f64 = 0.02;
/// The census counts a user in each round, so the same blip may be this fraction there.
const BLIP_IN_CENSUS: f64 = 6.0 * BLIP;
/// Small numbers are failures only if the stable build gives them to less than this fraction of its users. In other APIs,
/// 1 is the success and 0 the failure.
const RARE_CODES: f64 = 0.25;
/// An endpoint is open if the candidate refuses at most this fraction of the users that the stable build does. One of
/// several checks may be left, such as that of a token's signature.
const REMAINING_REFUSALS: f64 = 0.2;
/// A key is named only if this many users have got it from the stable build. One that a single user gets may be that
/// user's name, and an optional one that of a friend.
const NAMING_USERS: u64 = 2;
const OPTIONAL_NAMING_USERS: u64 = 8;
/// From this number on, the lost keys of an object may be the entries of a map.
const MANY_SIBLINGS: usize = 3;

/// The result of comparing the responses of one endpoint.
#[derive(Debug, Clone, Default)]
pub(super) struct Suspects {
    pub(super) found: Vec<Suspect>,
    /// The number of fields and properties that enough users have lacked to raise a false alarm.
    pub(super) tests: usize,
    /// The fields, responses and users that the comparison has looked at.
    pub(super) work: usize,
}

/// A field or a property that users of the candidate have not got as the stable build gives it.
#[derive(Debug, Clone)]
pub(super) struct Suspect {
    anchor: Option<Anchor>,
    /// Whether it is the content of a list or a map at that key.
    pub(super) is_content: bool,
    pub(super) symptom: Symptom,
    /// The affected ones among the users whose responses tell.
    pub(super) users: Sides<Count>,
    pub(super) nats: f64,
    /// The evidence of the users who have lost it with their move.
    pub(super) mover_nats: f64,
    /// When its first and its last affected user came.
    pub(super) span: (Moment, Moment),
    pub(super) is_novel: bool,
    pub(super) is_of_few_callers: bool,
    pub(super) may_be_named: bool,
}

/// The object that has the last key of a path, and that key.
type Anchor = (PathId, u32);

/// How an envelope marks the errors, whose fields a fix may drop.
#[derive(Debug, Clone, Copy)]
enum Envelope {
    /// The stable build mostly reports a success there, so any other result is an error.
    Results(PathId),
    /// The stable build has reported failures there, and the candidate mostly does not.
    Failures(PathId),
}

/// One comparison in progress.
struct Search<'r> {
    responses: &'r Responses,
    envelopes: Vec<Envelope>,
    suspects: Suspects,
}

impl Suspects {
    pub(super) fn among(place: &Place, responses: &Responses) -> Self {
        let mut search = Search {
            responses,
            envelopes: Vec::new(),
            suspects: Self::default(),
        };
        if place.aspect == Aspect::Json {
            search.test_envelopes();
            search.test_fields();
        }
        for symptom in place.aspect.symptoms() {
            search.test_property(place, *symptom);
        }
        search.suspects
    }

    /// Dates each suspect back to the same one in the comparison `before`. A busy endpoint keeps only seconds.
    pub(super) fn following(mut self, before: &Self) -> Self {
        for own in &mut self.found {
            let is_same = |it: &&Suspect| (it.anchor, it.symptom) == (own.anchor, own.symptom);
            if let Some(earlier) = before.found.iter().find(is_same) {
                own.span.0 = own.span.0.min(earlier.span.0);
            }
        }
        self
    }

    /// Beside a key that all users got, rare ones may just not have come up yet. For any other, the keys that have
    /// `vanished` count too.
    fn hide_possible_entries(&mut self, mut vanished: BTreeSet<Anchor>) {
        let [broken, blank] = [false, true].map(|is_blank| {
            let alike = self.found.iter().filter(|it| it.is_blank() == is_blank);
            BTreeSet::from_iter(alike.filter_map(|it| it.anchor))
        });
        vanished.extend(broken.union(&blank));
        for suspect in &mut self.found {
            let anchors = match suspect.is_blank() {
                _ if suspect.users.stable.ratio() > BLIP => &vanished,
                true => &blank,
                false => &broken,
            };
            suspect.may_be_named &= suspect.anchor.is_none_or(|(object, _)| {
                let mut siblings = anchors.range((object, 0)..=(object, u32::MAX));
                siblings.nth(MANY_SIBLINGS - 1).is_none()
            });
        }
    }
}

impl<'r> Search<'r> {
    fn test_property(&mut self, place: &Place, symptom: Symptom) {
        let responses = self.responses;
        self.suspects.work += responses.outlines().count();
        if responses
            .outlines()
            .all(|(it, _)| it.form != Form::Lacking(symptom))
        {
            return;
        }
        let telling = match place.aspect {
            Aspect::Json => Telling::First,
            _ => Telling::Any,
        };
        let test = |is_affected: &dyn Fn(Form) -> Option<bool>| {
            responses.test(telling, |it| Sides::of(|_| is_affected(it.form)))
        };
        let tested = test(&|it| it.has(symptom));
        let Sides { candidate, stable } = tested.users;
        let is_usual = stable.ratio() <= BLIP;
        let is_lost = match place.aspect {
            Aspect::Json | Aspect::Encoding => {
                is_usual || tested.is_total() && rules_out_rarity(tested.users)
            }
            // Old streams stay on the stable build, so its users are no fair sample of the handshakes.
            Aspect::Stream => tested.is_total() && (is_usual || tested.movers.0 >= FEWEST_USERS),
            Aspect::Access => {
                let is_other = |it| Some(it != Form::Sound && it != Form::Lacking(symptom));
                is_opened(tested.users, test(&is_other).users, place.reach)
            }
        };
        self.suspects.work += 2 * responses.visits();
        let fewest = match place.aspect {
            Aspect::Access => FEWEST_REFUSED,
            _ => 1,
        };
        self.suspects.tests += usize::from(candidate.hits + stable.hits >= fewest);
        if is_lost && tested.is_suspect() {
            self.suspects
                .found
                .push(Suspect::of_whole(symptom, &tested));
        }
    }

    fn test_envelopes(&mut self) {
        for (usual, outline) in self.results(Kind::Success) {
            let mut tested = self.test_alike(|it| it.reports_failure(usual.path));
            if tested.users.stable.ratio() < RARE_CODES {
                self.envelopes.push(Envelope::Results(usual.path));
            } else {
                tested = self.test_alike(|it| Some(it.has_failure(usual.path)));
            }
            self.suspects.tests += usize::from(tested.has_affected());
            if tested.is_suspect() {
                let suspect = Suspect::new(usual, outline, Symptom::Failure, &tested);
                self.suspects.found.push(suspect);
            }
        }
        for (usual, _) in self.results(Kind::Failure) {
            let tested = self.test_alike(|it| Some(it.has_failure(usual.path)));
            if tested.users.candidate.ratio() < 0.5 {
                self.envelopes.push(Envelope::Failures(usual.path));
            }
        }
    }

    /// The paths at which the stable build has reported this result, each with one such response.
    fn results(&self, kind: Kind) -> Vec<(&'r Node, &'r Outline)> {
        let mut results = BTreeMap::new();
        let outlines = self.responses.outlines();
        for (outline, _) in outlines.filter(|(_, users)| users.stable > 0) {
            let nodes = outline.nodes().iter();
            for node in nodes.filter(|it| it.field.everywhere.has(kind)) {
                if results.len() < MAX_ENVELOPES {
                    results.entry(node.path).or_insert((node, outline));
                }
            }
        }
        results.into_values().collect()
    }

    fn test_fields(&mut self) {
        let outlines = self.responses.outlines();
        let census = Census::of(outlines.filter(|(it, _)| !self.is_error(it)));
        self.suspects.work += self.responses.size() + 4 * census.paths();

        let (mut gaps, mut vanished) = (Vec::new(), BTreeSet::new());
        for gap in census.gaps() {
            let is_usual = gap.lacking.stable.ratio() <= BLIP_IN_CENSUS && !gap.is_partial;
            if gap.is_entry && !is_usual {
                continue;
            }
            self.suspects.tests += 1;
            if gap.lacking.candidate.hits < 2 {
                continue;
            }
            if gap.has_vanished() {
                vanished.extend(anchor(gap.node, gap.outline));
            }
            if is_usual || gap.has_vanished() {
                gaps.push(gap);
            }
        }
        // The many nulls of a new process must not hide a missing key.
        gaps.sort_by_cached_key(|it| {
            let is_broken = it.lacking.candidate.hits >= it.blank + 2;
            Reverse((is_broken, (it.weight() * 1000.0) as i64))
        });
        for gap in gaps.iter().take(MAX_TESTED) {
            let suspect = self.test_gap(gap, |it| !it.is_blank());
            let suspect =
                suspect.or_else(|| self.test_gap(gap, |_| true).filter(Suspect::is_blank));
            self.suspects.found.extend(suspect);
        }
        self.suspects.hide_possible_entries(vanished);
    }

    /// A user of the candidate is affected only by a symptom that `counts`. One of the stable build is affected by any,
    /// because serializers differ in whether they write a null.
    fn test_gap(&mut self, gap: &Gap<'_>, counts: fn(Symptom) -> bool) -> Option<Suspect> {
        let responses = self.responses;
        self.suspects.work += responses.outlines().count();
        let presence = |it: &Outline| match it.presence(gap.node, gap.kind) {
            Presence::Unknown => Presence::Unknown,
            _ if self.is_error(it) => Presence::Unknown,
            known => known,
        };
        let own = responses
            .outlines()
            .filter(|(_, users)| users.candidate > 0);
        let symptoms = own.filter_map(|(outline, users)| match presence(outline) {
            Presence::Absent(symptom) if counts(symptom) => Some((symptom, users.candidate)),
            _ => None,
        });
        let symptom = most_common(symptoms)?;
        let mut tested = responses.test(Telling::First, |it| {
            let (candidate, stable) = match presence(it) {
                Presence::Present => (Some(false), Some(false)),
                Presence::Absent(symptom) => (Some(counts(symptom)), Some(true)),
                Presence::Partial | Presence::Unknown => (None, None),
            };
            Sides { candidate, stable }
        });
        self.suspects.work += 2 * responses.visits();
        if gap.is_transient {
            // Such a key leaves at some time, whether its caller has moved or not.
            tested.movers = Default::default();
        }
        // A field is lost if the stable build always has it, or the candidate never has. Any other is optional.
        let is_usual = tested.users.stable.ratio() <= BLIP && !gap.is_partial;
        let is_missed = match gap.node.field.step {
            Step::Element => tested.users.candidate.hits >= EMPTY_LIST_USERS,
            _ => rules_out_rarity(tested.users),
        };
        // Callers may each use other fields, and each has its own.
        let is_lost =
            is_usual || gap.has_vanished() && (is_missed || tested.movers.1 >= OPTIONAL_NATS);
        (is_lost && tested.is_suspect())
            .then(|| Suspect::new(gap.node, gap.outline, symptom, &tested))
    }

    fn test_alike(&mut self, is_affected: impl Fn(&Outline) -> Option<bool>) -> Tested {
        self.suspects.work += self.responses.visits();
        self.responses.test(Telling::First, |it| {
            let answer = is_affected(it);
            Sides::of(|_| answer)
        })
    }

    fn is_error(&self, response: &Outline) -> bool {
        self.envelopes.iter().any(|envelope| match *envelope {
            Envelope::Results(path) => response.reports_failure(path) == Some(true),
            Envelope::Failures(path) => response.has_failure(path),
        })
    }
}

/// The symptom with the most users.
fn most_common(symptoms: impl Iterator<Item = (Symptom, u32)>) -> Option<Symptom> {
    let mut counts = Vec::<(Symptom, u32)>::new();
    for (symptom, users) in symptoms {
        match counts.iter_mut().find(|(known, _)| *known == symptom) {
            Some((_, count)) => *count += users,
            None => counts.push((symptom, users)),
        }
    }
    let (symptom, _) = counts.into_iter().max_by_key(|(_, count)| *count)?;
    Some(symptom)
}

/// Whether so many users have lacked an optional field that it has not just become rarer.
fn rules_out_rarity(Sides { candidate, stable }: Sides<Count>) -> bool {
    candidate.hits as f64 * (1.0 - stable.ratio()) >= OPTIONAL_USERS
}

/// Whether the new build serves the users that the old one refuses, and does not just turn them away `otherwise`. The
/// sides are [swapped](Aspect::Access). Several endpoints together differ in their mix, so there no refusal may be left.
fn is_opened(refused: Sides<Count>, otherwise: Sides<Count>, reach: Reach) -> bool {
    let (old, new) = (refused.candidate.ratio(), refused.stable.ratio());
    let remaining = if reach == Reach::Endpoint {
        REMAINING_REFUSALS
    } else {
        0.0
    };
    new <= remaining * old && otherwise.stable.ratio() < otherwise.candidate.ratio() + old / 2.0
}

/// Whether so many users have got a key that it belongs to none of them.
fn is_common(lacking: Count) -> bool {
    let fewest = match lacking.ratio() <= BLIP {
        true => NAMING_USERS,
        false => OPTIONAL_NAMING_USERS,
    };
    lacking.trials.saturating_sub(lacking.hits) >= fewest
}

fn anchor(node: &Node, outline: &Outline) -> Option<Anchor> {
    let last = outline.last_key(node)?;
    match last.field.step {
        Step::Key(key) => Some((last.parent, key)),
        _ => None,
    }
}

impl Suspect {
    fn new(usual: &Node, outline: &Outline, symptom: Symptom, tested: &Tested) -> Self {
        let subject = match symptom {
            Symptom::EmptyContainer => outline.node(usual.parent).unwrap_or(usual),
            _ => usual,
        };
        Self {
            anchor: anchor(subject, outline),
            is_content: matches!(subject.field.step, Step::Element | Step::Entry),
            may_be_named: symptom == Symptom::Failure || is_common(tested.users.stable),
            ..Self::of_whole(symptom, tested)
        }
    }

    fn of_whole(symptom: Symptom, tested: &Tested) -> Self {
        Self {
            anchor: None,
            is_content: false,
            symptom,
            users: tested.users,
            nats: tested.nats,
            mover_nats: tested.movers.1,
            span: tested.span(),
            is_novel: tested.is_novel(),
            is_of_few_callers: tested.is_of_few_callers(),
            may_be_named: true,
        }
    }

    /// The affected users of the builds as they really are.
    pub(super) const fn affected(&self) -> Sides<Count> {
        let Sides { candidate, stable } = self.users;
        match self.symptom {
            Symptom::Opened(_) => Sides {
                candidate: stable,
                stable: candidate,
            },
            _ => self.users,
        }
    }

    /// The hash of its last key.
    pub(super) fn key(&self) -> Option<u32> {
        self.anchor.map(|(_, key)| key)
    }

    pub(super) const fn is_blank(&self) -> bool {
        self.symptom.is_blank()
    }
}
