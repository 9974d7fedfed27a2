//! Released names that ombre no longer uses.

use std::io::{self, BufRead, BufWriter, Write};

use super::{Assignment, ServicePlan, assign_list};

/// [`assign_list`] without the doubts.
///
/// # Errors
/// As [`assign_list`].
#[deprecated = "use `assign_list`"]
pub fn assign_each(
    service: &ServicePlan,
    ids: impl BufRead,
    mut take: impl FnMut(&[u8], Assignment<'_>) -> io::Result<()>,
) -> io::Result<()> {
    assign_list(service, ids, |id, assignment| {
        take(id.as_bytes(), assignment)
    })
    .map(drop)
}

/// [`assign_each`], with a line `id<TAB>experiment<TAB>slot<TAB>group` for each group.
///
/// # Errors
/// When reading or writing fails.
#[deprecated = "use `assign_list` and `Assignment::write_line`"]
pub fn assign_lines(service: &ServicePlan, ids: impl BufRead, out: impl Write) -> io::Result<()> {
    let mut out = BufWriter::with_capacity(64 * 1024, out);
    assign_list(service, ids, |id, assignment| {
        assignment.write_line(id, &mut out)
    })?;
    out.flush()
}
