//! Says what Envoy's statistics cannot show of one release, and how to change that. The samples already hold its steps.

use std::collections::BTreeMap;

use ombre_plan::share::Share;
use ombre_release::fleet::Member;
use ombre_release::machine::Phase;
use ombre_release::samples::Sample;

use super::counter_deltas::{Bucket, CounterDeltas, Doubt};
use super::scrape::Scrapes;

/// So many copies should have reached a candidate that got none.
const ENOUGH_COPIES: f64 = 20.0;

/// Follows the counters of both versions of a release.
#[derive(Default)]
pub(crate) struct BlindSpots {
    clusters: (String, String),
    candidate: CounterDeltas,
    stable: CounterDeltas,
    /// The candidate on each critical route, by the route's name.
    routes: BTreeMap<String, CounterDeltas>,
    copies: Copies,
}

/// The copies of requests in the present shadow step.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
enum Copies {
    #[default]
    NotWanted,
    /// None came, of about this many.
    Awaited(f64),
    Arriving,
}

impl BlindSpots {
    /// Takes the counters of a whole tick.
    pub(crate) fn tick(&mut self, member: &Member, scrapes: &Scrapes) {
        let spec = &member.spec;
        let (candidate, stable) = (&spec.candidate_cluster, &spec.stable_cluster);
        if !member.is_judged() || (&self.clusters.0, &self.clusters.1) != (candidate, stable) {
            *self = Self {
                clusters: (candidate.clone(), stable.clone()),
                ..Self::default()
            };
            return;
        }
        let settings = &spec.settings;
        let usual = self.stable.tick(stable, scrapes, settings, None);
        let other = Some(&self.stable);
        let own = self.candidate.tick(candidate, scrapes, settings, other);
        self.routes
            .retain(|name, _| spec.critical.contains_key(name));
        for (name, route) in &spec.critical {
            let deltas = self.routes.entry(name.clone()).or_default();
            deltas.tick_route((&route.candidate, candidate), scrapes, settings);
        }
        self.copies = match member.release.phase {
            Phase::Verifying { shadow, .. } if shadow > Share::ZERO => {
                self.copies.after(shadow, &own, &usual)
            }
            _ => Copies::NotWanted,
        };
    }

    /// What a person has to change, if anything.
    pub(crate) fn sentence(&self, member: &Member) -> Option<String> {
        let candidate = &member.attempt.candidate;
        if matches!(self.copies, Copies::Awaited(due) if due >= ENOUGH_COPIES) {
            return Some(format!(
                "{candidate} is in the shadow and gets no copies of requests: give Envoy's route `request_mirror_policies` (docs/release.md, \"The shadow\"), and send requests that change no data"
            ));
        }
        let settings = &member.spec.settings;
        let of_routes = self.routes.iter().filter_map(|(name, deltas)| {
            let subject = format!("{candidate} on the route {name}");
            Some((subject, deltas.doubt(settings)?))
        });
        let of_cluster = self.candidate.doubt(settings);
        let of_cluster = of_cluster.map(|doubt| (candidate.clone(), doubt));
        let (subject, doubt) = of_cluster.into_iter().chain(of_routes).next()?;
        let cause = cause(doubt, &subject, member);
        Some(format!("{candidate} takes no step, because {cause}"))
    }
}

impl Copies {
    fn after(self, shadow: Share, candidate: &Sample, stable: &Sample) -> Self {
        let due = match self {
            Self::Arriving => return self,
            Self::Awaited(due) => due,
            Self::NotWanted => 0.0,
        };
        match (candidate, stable) {
            (Sample::Counted(_), _) => Self::Arriving,
            (Sample::Idle, Sample::Counted(stable)) => {
                Self::Awaited(due + shadow.fraction() * stable.requests as f64)
            }
            _ => Self::Awaited(due),
        }
    }
}

fn cause(doubt: Doubt, subject: &str, member: &Member) -> String {
    match doubt {
        Doubt::Unclassified => format!(
            "answers of {subject} are in none of Envoy's counters `upstream_rq_1xx` to `upstream_rq_5xx`: take these out of the exclusions in `stats_config`, or correct statuses above 599"
        ),
        Doubt::Straddling(Bucket { lower, upper }) => {
            let limit = member.spec.settings.limits.latency;
            let (took, edge) = match upper {
                Some(upper) => (format!("between {lower} and {upper}"), upper),
                None => (format!("longer than {lower}"), lower),
            };
            format!(
                "requests of {subject} take {took}, and Envoy's histogram cannot tell whether that is above {limit}: add the bucket {} to `histogram_bucket_settings` in `stats_config`, or set `sustained.latency` to {edge}",
                limit.get()
            )
        }
        Doubt::Unfinished => format!(
            "more requests of {subject} than of {} end without a complete answer, and Envoy's statistics do not say why: look for answers that break off or stall in Envoy's access log",
            member.attempt.stable
        ),
    }
}
