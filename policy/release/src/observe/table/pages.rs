//! The users who load a page, and then miss one of its scripts or style sheets.
//!
//! A missing file alone proves nothing: each build has its own, and old tabs and scanners ask for any. But a user who has
//! just loaded a page asks for the files that this page names.

use std::collections::BTreeMap;

use ombre_plan::outcomes::{Endpoint, SampleLabel};

use crate::duration::{Millis, Moment};
use crate::finding::{Count, Measure, Scope};
use crate::samples::{Content, Ending, Row};
use crate::triggers::drift::AnswerKind;

/// A browser asks for the files of a page within this time, even on a slow network.
const LOAD_TIME: Millis = Millis::from_secs(10);
/// Enough users for any verdict. The oldest ones make room, so a file that disappears later shows too.
const MAX_USERS: usize = 128;

/// The sampled users of one version.
#[derive(Debug, Clone, Default)]
pub(crate) struct PageLoads(BTreeMap<u32, PageLoad>);

#[derive(Debug, Clone, Default)]
struct PageLoad {
    at: Moment,
    missed: Vec<(Scope, Measure)>,
}

impl PageLoads {
    /// Adds the sample of one tick.
    pub(super) fn add(&mut self, rows: &[Row], now: Moment) {
        let relevant = rows
            .iter()
            .filter(|row| is_html(row) || row.count(|it| it == Ending::NotFound) > 0);
        let requests =
            Vec::from_iter(relevant.filter_map(|row| {
                Some((row.unit?, SampleLabel::parse(&row.route)?.endpoint, row))
            }));
        for (user, ..) in requests
            .iter()
            .filter(|(_, endpoint, row)| is_html(row) && !is_code(*endpoint))
        {
            self.0.entry(*user).or_default().at = now;
        }
        for (user, endpoint, row) in requests
            .iter()
            .filter(|(_, endpoint, _)| is_code(*endpoint))
        {
            // The server of a single-page application answers an unknown path with its page.
            let answer = if is_html(row) {
                Measure::Content(Content::Html)
            } else {
                Measure::Answered(AnswerKind::Status(404))
            };
            if let Some(load) = self
                .0
                .get_mut(user)
                .filter(|it| now.since(it.at) <= LOAD_TIME)
            {
                load.miss(Scope::Route(endpoint.name().to_owned()), answer);
            }
        }
        if self.0.len() > 2 * MAX_USERS {
            let mut users = Vec::from_iter(std::mem::take(&mut self.0));
            users.sort_by_key(|(_, load)| load.at);
            self.0.extend(users.into_iter().rev().take(MAX_USERS));
        }
    }

    /// The users who have missed a file at this endpoint, and the answer that one of them got.
    pub(crate) fn missing(&self, scope: &Scope) -> (Count, Option<Measure>) {
        let mut misses = self
            .0
            .values()
            .flat_map(|it| &it.missed)
            .filter(|(own, _)| own == scope);
        (
            (misses.clone().count() as u64, self.0.len() as u64).into(),
            misses.next().map(|(_, answer)| *answer),
        )
    }
}

impl PageLoad {
    /// A scanner misses files in any number of directories.
    const MAX_MISSED: usize = 8;

    fn miss(&mut self, scope: Scope, answer: Measure) {
        if self.missed.len() < Self::MAX_MISSED
            && self.missed.iter().all(|(known, _)| *known != scope)
        {
            self.missed.push((scope, answer));
        }
    }
}

/// Whether an endpoint stands for scripts or style sheets.
pub(crate) fn is_code(endpoint: Endpoint<'_>) -> bool {
    endpoint.is_hashed_file()
        || [".js", ".mjs", ".css"]
            .iter()
            .any(|it| endpoint.name().ends_with(it))
}

fn is_html(row: &Row) -> bool {
    row.shapes
        .iter()
        .any(|(shape, _)| shape.content == Content::Html)
}
