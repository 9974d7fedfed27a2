//! What a request tells a measured experiment about its sender: the hashed ids, and whether it is an exposure.

use std::cell::OnceCell;
use std::slice;

use super::unit::UnitReader;
use crate::measuring::{MeasuringPlan, Tracking, Visit};
use crate::plan::Cohort;
use crate::robots::is_robot;
use crate::verdict::ResolvedUnit;

/// The sender of one request.
pub(super) struct Sender<'a, 's> {
    plan: &'a MeasuringPlan,
    units: UnitReader<'a, 's>,
    route: &'s str,
    is_robot: OnceCell<bool>,
}

impl<'a, 's> Sender<'a, 's> {
    pub(super) const fn new(
        plan: &'a MeasuringPlan,
        units: UnitReader<'a, 's>,
        route: &'s str,
    ) -> Self {
        Self {
            plan,
            units,
            route,
            is_robot: OnceCell::new(),
        }
    }

    /// The visit to the experiment at this position, in whose layer `unit` gave the request `cohort`.
    pub(super) fn visit(
        &self,
        position: [usize; 3],
        cohort: Option<Cohort>,
        unit: ResolvedUnit<'a>,
    ) -> Option<Visit> {
        let ([_, layer, experiment], key) = (position, self.plan.find(position)?.key);
        let is_own =
            |cohort: &Cohort| cohort.slot.is_some() && cohort.experiment() == (layer, experiment);
        let (group, tracking) = (
            cohort.filter(is_own).map(Cohort::group),
            self.plan.tracking(position),
        );
        let (visitor, user) = tracking
            .and_then(|tracking| self.ids(tracking, unit))
            .unwrap_or_default();
        let ids = visitor.bytes().zip(user.bytes());
        if group.is_none() {
            // A login can take a visitor out of the share or the audience. What the person does still counts.
            let (visitor, _) = ids?;
            self.units
                .service
                .cohort(layer, Some(visitor))
                .filter(|(cohort, _)| is_own(cohort))?;
        }
        // An app with an id of its own is no crawler, whatever it is called.
        let is_anonymous = user.bytes().is_none()
            && !matches!(unit, ResolvedUnit::Header(..) | ResolvedUnit::Context(..));
        if tracking.is_some() && is_anonymous && self.is_robot() {
            return None;
        }
        let routes = tracking.map_or(&[][..], |tracking| &tracking.exposing_routes);
        Some(Visit {
            unit: key.hash(unit.bytes().or(user.bytes())?),
            group,
            exposes: routes.is_empty() || routes.iter().any(|route| route == self.route),
            link: ids
                .filter(|(visitor, user)| visitor != user)
                .map(|(visitor, user)| [key.hash(visitor), key.hash(user)]),
            cookie: tracking.and(self.units.cookie_age(unit)),
        })
    }

    /// The visitor id and the user id of a signed-in request.
    fn ids(
        &self,
        tracking: &'a Tracking,
        unit: ResolvedUnit<'a>,
    ) -> Option<(ResolvedUnit<'a>, ResolvedUnit<'a>)> {
        let (user, visitors) = tracking.login.as_ref()?;
        let minted = || matches!(unit, ResolvedUnit::Minted(_)).then_some(unit);
        let user = self.units.first(slice::from_ref(user), minted);
        user.bytes()?;
        Some((self.units.first(visitors, minted), user))
    }

    fn is_robot(&self) -> bool {
        *self
            .is_robot
            .get_or_init(|| self.units.request.headers.all(b"user-agent").any(is_robot))
    }
}
