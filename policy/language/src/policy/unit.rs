//! Where the users of a service are told apart.

use ombre_plan::vocabulary::UnitSource;

use super::audience::claim_path;
use super::names::{checked_name, lenient_header_name};
use crate::raw::{RawUnit, UnitClaim};
use crate::report::Field;

/// Checks a service's `unit`. Returns its claim as `PAYLOAD.NAME`, and its other sources.
pub(super) fn of_service(at: &Field<'_>, raw: &[RawUnit]) -> (Option<String>, Vec<UnitSource>) {
    let (mut claim, mut sources) = (None, Vec::new());
    for (position, (at, unit)) in at.items(raw).enumerate() {
        match unit.source() {
            Ok(source) => sources.push(checked(&at, &source)),
            Err(_) if position > 0 => {
                at.error("only the first source can be a `claim`: move it to the front");
            }
            Err(UnitClaim::Named(name)) => claim = claim_path(&at, name, None),
            Err(UnitClaim::InPayload(it)) => {
                claim = claim_path(&at, &it.name, it.payload.as_deref());
            }
        }
    }
    sources.extend(raw.is_empty().then_some(UnitSource::Mint));
    (claim, sources)
}

/// Checks a source, and converts a header's name to lower case.
pub(super) fn checked(at: &Field<'_>, source: &UnitSource) -> UnitSource {
    match source {
        _ if source.is_address() => source.clone(),
        UnitSource::Header(name) => {
            UnitSource::Header(lenient_header_name(&at.key("header"), name))
        }
        UnitSource::Cookie(name) => UnitSource::Cookie(checked_name(&at.key("cookie"), name)),
        UnitSource::Query(name) => UnitSource::Query(checked_name(&at.key("query"), name)),
        UnitSource::Mint | UnitSource::Host => source.clone(),
    }
}
