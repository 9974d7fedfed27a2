//! Finds the unit of a rollout: the user's, or else a [program's token](crate::programs).

use super::Chooser;
use super::cohort::hexadecimal;
use crate::request::Field;
use crate::verdict::ResolvedUnit;
use crate::vocabulary::{Caching, UnitSource};

impl<'a, E: Fn() -> [u8; 16]> Chooser<'a, '_, E> {
    /// The unit that picks a build, here and in the services behind this one.
    pub(super) fn rollout_unit(&self) -> ResolvedUnit<'a> {
        self.units().user(|| self.token().or_else(|| self.mint()))
    }

    /// Whether a request without a unit would get one at a lower share. A share of 100% mints none, but the controller
    /// must still tell first visits and bots without cookies from the other clients.
    #[cold]
    pub(super) fn would_mint(&self) -> bool {
        self.rollout.get().is_some_and(|it| it.candidate.is_some())
            && self.service.units.contains(&UnitSource::Mint)
            && self.token().is_none()
            && self.may_mint()
    }

    #[cold]
    fn token(&self) -> Option<ResolvedUnit<'a>> {
        let programs = self.plan.programs.as_ref()?;
        let token = self.request.headers.single(b"authorization").value()?;
        // A context carries one unit, so the services behind would split by the one that an experiment has minted.
        let has_minted_for_calls = self.hop.is_some() && self.minted.get().is_some();
        // A signature has parameters, and differs in each request.
        let is_usable = programs.services.contains(&self.route.service)
            && !token.contains(&b',')
            && self.request.context.is_none()
            && self.route.options.caching != Caching::Untouched
            && !has_minted_for_calls
            && !self.is_browser();
        let hash = is_usable.then(|| programs.key.hash(token))?;
        let unit = hexadecimal(u128::from(hash).to_be_bytes());
        let mut shared = programs.shared.iter();
        let is_shared = shared.any(|(seed, user)| seed.fingerprint(&unit).get() == *user);
        (!is_shared).then_some(ResolvedUnit::Token(unit))
    }

    /// Node's `fetch` sends `Sec-Fetch-Mode` too.
    fn is_browser(&self) -> bool {
        let header = |name: &'static [u8]| self.request.headers.all(name).next();
        header(b"sec-fetch-dest").is_some()
            || header(b"user-agent").is_some_and(|it| it.starts_with(b"Mozilla/"))
            || self.request.first(Field::Accept).starts_with(b"text/html")
    }
}
