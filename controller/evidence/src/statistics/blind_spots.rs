//! Says what Envoy's statistics cannot show of one release, and how to change that. The samples already hold its steps.

use std::collections::BTreeMap;

use ombre_plan::share::Share;
use ombre_release::fleet::{Member, ReleaseSamples};
use ombre_release::samples::Sample;

use super::counter_deltas::{Bucket, CounterDeltas, Doubt};
use super::scrape::Scrapes;

/// So many copies should have reached a candidate that got none.
const ENOUGH_COPIES: f64 = 20.0;

/// The copies of requests in the present shadow step.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub(super) enum Copies {
    #[default]
    NotWanted,
    /// No Envoy has statistics.
    Uncounted,
    /// None came, of about this many.
    Awaited(f64),
    Arriving,
}

impl Copies {
    /// Takes the samples of a whole tick, in which the candidate had this share of copies.
    pub(super) fn after(self, shadow: Share, samples: &ReleaseSamples, scrapes: &Scrapes) -> Self {
        let due = match self {
            _ if shadow == Share::ZERO => return Self::NotWanted,
            _ if scrapes.is_empty() => return Self::Uncounted,
            Self::Arriving => return self,
            Self::Awaited(due) => due,
            Self::NotWanted | Self::Uncounted => 0.0,
        };
        match (&samples.candidate, &samples.stable) {
            (Sample::Counted(_), _) => Self::Arriving,
            (Sample::Idle, Sample::Counted(stable)) => {
                Self::Awaited(due + shadow.fraction() * stable.requests as f64)
            }
            _ => Self::Awaited(due),
        }
    }
}

/// What an operator has to change, if anything. `routes` has the counters of critical routes by their names in statistics.
pub(super) fn sentence(
    member: &Member,
    copies: Copies,
    cluster: &CounterDeltas,
    routes: &BTreeMap<String, CounterDeltas>,
) -> Option<String> {
    let candidate = &member.attempt.candidate;
    let fix = match copies {
        Copies::Uncounted => Some(
            "only Envoy's statistics count mirrored requests: run `ombre init --statistics`, or pass `--envoy-admin`",
        ),
        Copies::Awaited(due) if due >= ENOUGH_COPIES => Some(
            "receives no mirrored requests: add `request_mirror_policies` to Envoy's route (see \"The shadow\" in the manual), and send read-only requests",
        ),
        _ => None,
    };
    if let Some(fix) = fix {
        return Some(format!("{candidate} is in its shadow step and {fix}"));
    }
    let settings = &member.spec.settings;
    let of_routes = member.spec.critical.iter().filter_map(|(name, route)| {
        let subject = format!("{candidate} on the route {name}");
        Some((subject, routes.get(&route.candidate)?.doubt(settings)?))
    });
    let of_cluster = cluster.doubt(settings);
    let of_cluster = of_cluster.map(|doubt| (candidate.clone(), doubt));
    let (subject, doubt) = of_cluster.into_iter().chain(of_routes).next()?;
    let cause = cause(doubt, &subject, member);
    Some(format!("{candidate} cannot advance because {cause}"))
}

fn cause(doubt: Doubt, subject: &str, member: &Member) -> String {
    match doubt {
        Doubt::Unclassified => format!(
            "responses of {subject} are in none of Envoy's counters `upstream_rq_1xx` to `upstream_rq_5xx`: remove these from the exclusions in `stats_config`, or correct statuses above 599"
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
            "more requests of {subject} than of {} end without a complete response, and Envoy's statistics do not say why: look for truncated or stalled responses in Envoy's access log",
            member.attempt.stable
        ),
    }
}
