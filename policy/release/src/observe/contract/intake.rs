//! Sorts what filters report into the places of each aspect.

use ombre_plan::outcomes::{Endpoint, Payload, SampleLabel, SampledBody, StreamState};
use ombre_plan::share::Share;

use super::endpoints::Names;
use super::outline::Outline;
use super::properties::{Aspect, Form, Symptom};
use super::responses::Response;
use super::{Contract, access};
use crate::duration::Moment;
use crate::finding::Scope;
use crate::samples::Row;
use crate::table::{Table, by_label};
use crate::tick::{Side, Sides};
use crate::view::ReleaseView;

/// The state of a release while it takes responses.
#[derive(Clone, Copy)]
pub(crate) struct Intake<'i> {
    pub(crate) table: &'i Table,
    pub(crate) view: ReleaseView<'i>,
    pub(crate) now: Moment,
}

impl Contract {
    /// Takes a sampled response or stream.
    pub(crate) fn add_body(&mut self, side: Side, body: &SampledBody, intake: Intake<'_>) {
        let Some(endpoint) = Endpoint::parse(&body.endpoint) else {
            return;
        };
        self.has_reports = true;
        let names = Names::of(endpoint, intake.table);
        let form = match body.payload {
            Payload::Stream(state) => {
                return self.add_stream((side, state), body.user, names, intake);
            }
            Payload::Corrupt => Form::Lacking(Symptom::Corrupt),
            Payload::UnknownEncoding => Form::Lacking(Symptom::UnknownEncoding),
            _ => Form::Sound,
        };
        let outline = Outline::whole(form);
        let response = intake.response(side, body.user, &outline);
        self.endpoints
            .add(Aspect::Encoding, names.clone(), response);
        self.endpoints
            .add_to_sections(Aspect::Encoding, endpoint, response);
        if intake.view.terms.compares_json {
            self.add_json(side, body, (endpoint, names), intake);
        }
    }

    /// Takes the sample of users of a tick. An endpoint is compared from its first refusal on, by either build.
    pub(crate) fn add_sample(&mut self, sample: Sides<&[Row]>, intake: Intake<'_>) {
        let is_refusal = |row: &&Row| matches!(access::form_of(row), Some(Form::Lacking(_)));
        for (label, rows) in by_label(sample) {
            let Some(SampleLabel { endpoint, .. }) = SampleLabel::parse(label) else {
                continue;
            };
            let is_compared = rows.stable.iter().chain(&rows.candidate).any(is_refusal)
                || self.endpoints.has(Aspect::Access, endpoint);
            if is_compared && !intake.view.declared.iter().any(|it| it.opens(endpoint)) {
                self.add_access(endpoint, &rows, intake);
            }
        }
    }

    fn add_json(
        &mut self,
        side: Side,
        body: &SampledBody,
        (endpoint, names): (Endpoint<'_>, Names<'_>),
        intake: Intake<'_>,
    ) {
        let mut count = |is_unreadable: bool| {
            self.unreadable[side] = self.unreadable[side] + (is_unreadable.into(), 1).into();
        };
        let outline = match &body.payload {
            Payload::Json(structure) => {
                count(!structure.is_json());
                self.learn_names(structure.names());
                let ReleaseView {
                    declared, terms, ..
                } = intake.view;
                let empty = declared
                    .iter()
                    .filter_map(|it| it.empties(endpoint, terms.key_seed));
                Outline::of(structure, &Vec::from_iter(empty))
            }
            Payload::NoJson => Outline::whole(Form::Lacking(Symptom::NoJson)),
            Payload::Unread | Payload::Corrupt | Payload::UnknownEncoding => {
                count(true);
                return self.endpoints.note_unread(names);
            }
            Payload::Other | Payload::Stream(_) => return,
        };
        let response = intake.response(side, body.user, &outline);
        self.endpoints.add(Aspect::Json, names, response);
    }

    fn learn_names<'n>(&mut self, names: impl Iterator<Item = (u32, &'n str)>) {
        for (key, name) in names {
            if self.wanted_keys().any(|it| it == key) {
                self.names.entry(key).or_insert_with(|| name.to_owned());
            }
        }
    }

    fn add_stream(
        &mut self,
        (side, state): (Side, StreamState),
        user: u32,
        names: Names<'_>,
        intake: Intake<'_>,
    ) {
        let mut declared = intake.view.declared.iter();
        if Endpoint::parse(names.own()).is_some_and(|own| declared.any(|it| it.removes(own))) {
            return;
        }
        let place = (names.widest().to_owned(), user);
        self.reconnects.observe((side, state), place, intake.now);
        let outline = Outline::whole(match state {
            StreamState::Refused => Form::Lacking(Symptom::NoStream),
            StreamState::Open | StreamState::Movable => Form::Sound,
        });
        // The stable build keeps its streams at any share.
        let response = Response {
            is_unmatched: false,
            ..intake.response(side, user, &outline)
        };
        self.endpoints.add(Aspect::Stream, names, response);
    }

    /// The pages of a new build may stop calling an endpoint, which must not look like an end of its refusals.
    fn add_access(&mut self, endpoint: Endpoint<'_>, rows: &Sides<Vec<&Row>>, intake: Intake<'_>) {
        let entry = intake
            .table
            .entries
            .get(&Scope::Route(endpoint.name().to_owned()));
        let is_shared = entry.is_some_and(|it| {
            it.totals.requests.stable > 0 && it.totals.successes(Side::Candidate).hits > 0
        });
        let has_broken = entry.is_some_and(|it| access::has_broken(it, intake.now));
        let names = Names::of(endpoint, intake.table);
        for (side, swapped) in [
            (Side::Stable, Side::Candidate),
            (Side::Candidate, Side::Stable),
        ] {
            let known = rows[side]
                .iter()
                .filter_map(|it| it.unit.zip(access::form_of(it)));
            for (user, form) in known.filter(|_| intake.view.share() < Share::FULL) {
                let outline = Outline::whole(if has_broken { Form::Unserved } else { form });
                let response = intake.response(swapped, user, &outline);
                self.endpoints.add(Aspect::Access, names.clone(), response);
                if is_shared {
                    self.endpoints
                        .add_to_sections(Aspect::Access, endpoint, response);
                }
            }
        }
    }
}

impl Intake<'_> {
    fn response<'r>(self, side: Side, user: u32, outline: &'r Outline) -> Response<'r> {
        let share = self.view.share();
        Response {
            side,
            user,
            outline,
            share,
            is_unmatched: share == Share::FULL,
            at: self.now,
        }
    }
}
