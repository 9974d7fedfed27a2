//! Which source of a `unit` identifies a signed-in user, and which ones identify the visitor that this user was.

use ombre_plan::vocabulary::UnitSource;

/// The sources of the user id and of the visitor id, if there are both. A unit that is only minted is linked to the user
/// id of its service.
pub(crate) fn sources(
    unit: &[UnitSource],
    service: &[UnitSource],
    mint_cookie: &str,
) -> Option<(UnitSource, Vec<UnitSource>)> {
    let user = user(unit, mint_cookie).or_else(|| user(service, mint_cookie))?;
    let visitors = unit
        .iter()
        .filter(|source| *source != user && **source != UnitSource::Host);
    let visitors: Vec<_> = visitors.cloned().collect();
    (!visitors.is_empty()).then(|| (user.clone(), visitors))
}

/// The unit with the visitor id first. `mint` stays behind the user id, so that a client without cookies keeps one group.
pub(super) fn visitor_first(unit: &[UnitSource], mint_cookie: &str) -> Option<Vec<UnitSource>> {
    let (_, mut ordered) = sources(unit, &[], mint_cookie)?;
    for source in ordered
        .iter_mut()
        .filter(|source| **source == UnitSource::Mint)
    {
        *source = UnitSource::Cookie(mint_cookie.to_owned());
    }
    let rest: Vec<_> = unit
        .iter()
        .filter(|source| !ordered.contains(source))
        .cloned()
        .collect();
    Some([ordered, rest].concat())
}

/// Authentication sets a header, so the first header is the user id. Without one, it is the first cookie or parameter.
fn user<'u>(unit: &'u [UnitSource], mint_cookie: &str) -> Option<&'u UnitSource> {
    let candidates = unit.iter().filter(|source| match source {
        UnitSource::Header(_) | UnitSource::Query(_) => true,
        UnitSource::Cookie(name) => name != mint_cookie,
        UnitSource::Mint | UnitSource::Host => false,
    });
    candidates.min_by_key(|source| !matches!(source, UnitSource::Header(_)))
}
