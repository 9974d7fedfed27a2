//! The experiment groups of units, without a request: for joining results with groups, and for checking an
//! assignment before it is live. Envoys compute the same slots and groups.

use std::io::{self, BufRead, BufReader, ErrorKind, Read, Write};

use ombre_plan::hash::is_unit;
use ombre_plan::plan::ServicePlan;

use crate::id_list::{Doubts, Id};
use crate::text;

/// The group of a unit in one experiment.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Assignment<'p> {
    /// The experiment.
    pub experiment: &'p str,
    /// The unit's slot in the experiment, 0 to 99,999.
    pub slot: u32,
    /// The group.
    pub group: &'p str,
}

impl Assignment<'_> {
    /// Writes the line `id<TAB>experiment<TAB>slot<TAB>group`.
    ///
    /// # Errors
    /// When writing fails.
    pub fn write_line(self, id: &str, out: &mut impl Write) -> io::Result<()> {
        let Self {
            experiment,
            slot,
            group,
        } = self;
        // One write, so that a buffer ends with a whole line.
        out.write_all(format!("{id}\t{experiment}\t{slot}\t{group}\n").as_bytes())
    }
}

/// The groups of a unit, in the order of the layers. An experiment that the unit does not take part in is left out.
///
/// Experiments may bucket different units. This takes `unit` as the one of each experiment.
pub fn assign<'p>(service: &'p ServicePlan, unit: &[u8]) -> impl Iterator<Item = Assignment<'p>> {
    (0..service.layers.len()).filter_map(move |layer| {
        let (cohort, group) = service.cohort(layer, Some(unit))?;
        // Names have no `=`.
        let (experiment, group) = group.label.split_once('=')?;
        Some(Assignment {
            experiment,
            slot: cohort.slot?,
            group,
        })
    })
}

/// Reads a list of ids in UTF-8 or UTF-16, and hands over each id with its groups. An id that is longer
/// than 256 bytes has no group. Returns the doubts about the list.
///
/// # Errors
/// When reading fails, at the first line that cannot be an id, or what `take` returns.
pub fn assign_list(
    service: &ServicePlan,
    ids: impl Read,
    mut take: impl FnMut(&str, Assignment<'_>) -> io::Result<()>,
) -> io::Result<Doubts> {
    let mut ids = BufReader::new(text::decoding(ids)?);
    let (mut doubts, mut number) = (Doubts::default(), 0);
    let mut bytes = Vec::new();
    while ids.read_until(b'\n', &mut bytes)? > 0 {
        for line in text::lines(&String::from_utf8_lossy(&bytes)) {
            number += 1;
            let id = Id::of_line(number, line);
            let Some(id) = id.map_err(|it| io::Error::new(ErrorKind::InvalidData, it))? else {
                continue;
            };
            doubts.check(&id);
            let unit = id.text.as_bytes();
            for assignment in assign(service, unit).filter(|_| is_unit(unit)) {
                take(id.text, assignment)?;
            }
        }
        bytes.clear();
    }
    Ok(doubts)
}
