//! Which source of a `unit` identifies a signed-in user, and which ones identify the visitor that this user was.

use ombre_plan::vocabulary::UnitSource;

/// The source of the user id, and those of the visitor id.
pub(crate) type Login = (UnitSource, Vec<UnitSource>);

/// The user id is looked for in each of `places` in turn. The other sources of `unit` are the visitor id.
pub(super) fn sources(
    unit: &[UnitSource],
    places: [&[UnitSource]; 3],
    mint_cookie: &str,
) -> Option<Login> {
    let user = places
        .into_iter()
        .find_map(|place| user(place, mint_cookie))?;
    let visitors = unit
        .iter()
        .filter(|source| *source != user && **source != UnitSource::Host);
    let visitors: Vec<_> = visitors.cloned().collect();
    (!visitors.is_empty()).then(|| (user.clone(), visitors))
}

/// The unit with the visitor id first. `mint` stays behind the user id, so that a client without cookies keeps one group.
pub(super) fn visitor_first(
    unit: &[UnitSource],
    (_, visitors): &Login,
    mint_cookie: &str,
) -> Vec<UnitSource> {
    let mut ordered = visitors.clone();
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
    [ordered, rest].concat()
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
