//! The health of versions as the API shows it. It is computed on request, because most ticks have no reader.

use ombre_api::health::{
    DeprecatedVersion, ServiceHealth, TakeoverPeriod, VersionHealth, VersionTraffic,
};
use ombre_delivery::policies::compiled::Compiled;
use ombre_release::duration::{Millis, Moment};
use ombre_release::health::{Health, Monitor, Oversight, Stage, VersionRecord, VersionSpec};
use ombre_status::chains::{self, Blame};
use ombre_status::health::{self as sentences, Subject};

use super::monitors::{Monitored, Monitors};
use crate::Handle;

/// The figures cover the first span, or the second if the service had fewer requests than this in the first.
const SPANS: [Millis; 2] = [Millis::from_secs(10), Millis::from_secs(60)];
const BUSY: u64 = 20;
/// The points of a history, and the time that each covers.
const POINTS: u64 = 30;
const POINT: Millis = Millis::from_secs(10);

/// How much of the past a view has.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Detail {
    Current,
    WithHistory,
}

/// One service at one moment.
struct Viewer<'v> {
    compiled: &'v Compiled,
    service: &'v str,
    monitored: &'v Monitored,
    monitors: &'v Monitors,
    is_counted: bool,
    now: Moment,
}

impl Handle {
    /// Where the failures of a service may begin, if that is behind it.
    pub fn blame(&self, service: &str) -> Option<Blame> {
        self.monitors.read().blame(service)
    }

    /// The health of the services that `is_shown` accepts.
    pub fn health(
        &self,
        compiled: &Compiled,
        detail: Detail,
        is_shown: impl Fn(&str) -> bool,
    ) -> Vec<ServiceHealth> {
        let monitors = self.monitors.read();
        let now = monitors.observed_at;
        let uncounted = monitors.uncounted(now);
        let shown = monitors.services.iter().filter(|(name, _)| is_shown(name));
        let views = shown.map(|(service, monitored)| {
            let viewer = Viewer {
                compiled,
                service,
                monitored,
                monitors: &monitors,
                is_counted: monitors.is_counting() || uncounted.is_empty(),
                now,
            };
            let mut view = viewer.service(detail);
            view.uncounted_envoys.clone_from(&uncounted);
            view
        });
        views.collect()
    }
}

impl Viewer<'_> {
    fn service(&self, detail: Detail) -> ServiceHealth {
        let [short, long] = SPANS;
        let span = if self.requests(short) >= BUSY {
            short
        } else {
            long
        };
        let (begin, none) = (self.now.before(span), VersionRecord::default());
        let misrouted = |spec| {
            self.monitors
                .misrouted(self.compiled, (self.service, spec), begin)
        };
        let front = self.compiled.policy.front_of(self.service);
        let mut all = self.requests(span) as f64;
        if front.is_some() {
            // The front's share has them no longer, and these shares are parts of that.
            all -= self
                .versions()
                .map(|(it, _)| misrouted(it))
                .map(|it| it.lost - it.gained)
                .sum::<f64>();
        }
        let records = self.compiled.slots.health.get(self.service);
        let mut view = ServiceHealth {
            service: self.service.to_owned(),
            front: front.map(str::to_owned),
            deprecated: self.deprecated(),
            ..ServiceHealth::default()
        };
        for (spec, monitor) in self.versions() {
            let record = records.and_then(|it| it.get(&spec.name)).unwrap_or(&none);
            let (mut version, need) = self.version(spec, monitor, record);
            let misrouted = misrouted(spec);
            let decided = self.requests_of(spec, monitor, span) as f64;
            let own = (decided - misrouted.lost).max(0.0) + misrouted.gained;
            version.share = (all >= 1.0).then(|| (100.0 * own / all).min(100.0));
            version.traffic = self.traffic(monitor, begin, self.now);
            version.traffic.requests_per_second = own / self.seconds(begin, self.now);
            if misrouted.lost > 0.0 {
                version.traffic.errors = misrouted.errors(&monitor.figures(begin, self.now));
            }
            if detail == Detail::WithHistory {
                version.history = self.history(monitor);
            }
            view.versions.push(version);
            view.needs_person.extend(need);
        }
        view.needs_person.extend(self.caller_problem());
        view
    }

    fn deprecated(&self) -> Vec<DeprecatedVersion> {
        let [_, span] = SPANS;
        let figures = |monitor: &Monitor| monitor.figures(self.now.before(span), self.now);
        let deprecated = self.compiled.policy.deprecated_versions(self.service);
        let views = deprecated.into_iter().map(|(api, names)| {
            let own = self
                .versions()
                .filter(|(spec, _)| names.contains(&spec.name.as_str()));
            let requests =
                own.map(|(spec, it)| self.requests_of(spec, it, span) + figures(it).moved);
            let taken_over: u64 = names.iter().map(|it| self.taken_over_by(it, span)).sum();
            let last = names
                .iter()
                .filter_map(|it| self.monitored.last_requests.get(*it));
            DeprecatedVersion {
                api,
                requests: requests.sum::<u64>().saturating_sub(taken_over),
                last_request_at: last.max().map(|it| it.unix_millis()),
            }
        });
        views.collect()
    }

    /// A member's requests are those of all its slots. The front's monitor has only the stable build's.
    fn requests_of(&self, version: &VersionSpec, monitor: &Monitor, span: Millis) -> u64 {
        let requests = |it: &Monitor| it.figures(self.now.before(span), self.now).requests;
        let member = version.member.as_ref();
        let Some(member) = member.and_then(|it| self.monitors.services.get(&it.service)) else {
            return requests(monitor);
        };
        let slots = member.health.spec().versions.iter();
        let slots = slots.filter_map(|it| member.health.monitor(&it.name));
        slots.map(requests).sum::<u64>() + self.taken_over_by(&version.name, span)
    }

    /// The requests that have failed over to a version.
    fn taken_over_by(&self, target: &str, span: Millis) -> u64 {
        let spec = self.monitored.health.spec();
        let failing = self
            .versions()
            .filter(|(it, _)| spec.target_of(&it.name) == target);
        let moved = failing.map(|(_, it)| it.figures(self.now.before(span), self.now).moved);
        moved.sum()
    }

    /// Why the service cannot tell the users of its callers apart.
    fn caller_problem(&self) -> Option<String> {
        match self.compiled.policy.chain_member(self.service) {
            Some(member) if member.behind().next().is_some() => {
                chains::lost_contexts(member, self.monitors.chains.contexts(self.service))
            }
            _ => self
                .monitors
                .splits
                .get(self.service)?
                .skew()
                .map(chains::skewed),
        }
    }

    /// A version without its figures, and what an operator should know of it.
    fn version(
        &self,
        spec: &VersionSpec,
        monitor: &Monitor,
        record: &VersionRecord,
    ) -> (VersionHealth, Option<String>) {
        let of_service = self.monitored.health.spec();
        let subject = Subject::new(
            (&self.compiled.policy, &self.compiled.slots),
            self.monitors.blame(self.service),
            self.service,
            of_service,
            &spec.name,
        )
        .at_envoys(self.monitors.failures.culprits(self.service, &spec.name))
        .with_refusals(monitor.refused_moves(self.now));
        let oversight = self.monitored.oversight.get(&spec.name).copied();
        let episode = record.episode().filter(|_| spec.is_guarded);
        let mut view = VersionHealth::default();
        view.version.clone_from(&spec.name);
        view.api.clone_from(&spec.api);
        view.member = spec.member.as_ref().map(|it| it.service.clone());
        view.health = match monitor.health() {
            Health::Unknown if !self.is_counted => "not_counted",
            Health::Serving if self.fails_like_stable(spec, monitor) => "failing",
            health => health.name(),
        }
        .to_owned();
        let guard = match episode.map(|it| it.stage) {
            None if oversight == Some(Oversight::Kept) => "kept",
            None => "serving",
            Some(Stage::Trying { .. } | Stage::Returning(_)) => "recovering",
            Some(Stage::Reverted(_)) => "reverted",
            Some(_) => "degraded",
        };
        view.guard = spec.is_guarded.then(|| guard.to_owned());
        view.message = episode.map(|it| sentences::stage(&subject, it, self.now));
        view.moved_share = episode.map(|it| it.moved_share().as_percent());
        view.is_slow = monitor.slowdown().is_some();
        let periods = record.periods().map(|period| TakeoverPeriod {
            began: period.began.unix_millis(),
            ended: period.ended.map(Moment::unix_millis),
        });
        view.takeovers = periods.collect();
        let need = match (episode, monitor.health().failing()) {
            // The slots say what to do about a new stable build.
            _ if oversight == Some(Oversight::Other) || spec.is_new => None,
            (Some(episode), _) => Some(sentences::episode(&subject, episode, self.now)),
            (None, _) if spec.member.is_some() => None,
            (None, Some(count)) => Some(sentences::failing(&subject, count)),
            (None, None) if let Some(fault) = monitor.slowdown() => {
                Some(sentences::slow(&subject, &fault))
            }
            (None, None) => monitor
                .usual_excess(&of_service.settings)
                .filter(|_| spec.is_guarded && monitor.health() == Health::Serving)
                .map(|usual| sentences::beyond_limits(&subject, usual)),
        };
        (view, need)
    }

    /// Whether a candidate has the errors of the failing stable version. It has no past of its own that would show them.
    fn fails_like_stable(&self, version: &VersionSpec, monitor: &Monitor) -> bool {
        let health = &self.monitored.health;
        let errors = |monitor: &Monitor| {
            monitor
                .figures(self.now.before(SPANS[0]), self.now)
                .errors
                .ratio()
        };
        let stable = health
            .monitor(&health.spec().stable)
            .filter(|it| it.health().failing().is_some());
        health.spec().candidate.as_ref() == Some(&version.name)
            && stable.is_some_and(|it| errors(monitor) > errors(it) / 2.0)
    }

    /// The complete points, which begin at multiples of their length as the monitor's old buckets do. An idle version
    /// has none.
    fn history(&self, monitor: &Monitor) -> Vec<VersionTraffic> {
        let present = self.now.unix_millis() / POINT.get();
        let ends = (present.saturating_sub(POINTS - 1)..=present)
            .map(|point| Moment::from_unix_millis(point * POINT.get()).before(Millis::new(1)));
        let whole = monitor.figures(self.now.before(POINT.saturating_mul(POINTS + 1)), self.now);
        let is_idle = whole.requests == 0 && whole.moved == 0;
        ends.filter(|end| !is_idle && *end > self.monitored.since)
            .map(|end| self.traffic(monitor, end.before(POINT), end))
            // A slot forgets the requests of its last build, so zeros before its first request could be wrong.
            .skip_while(|it| it.requests_per_second + it.moved_per_second == 0.0)
            .collect()
    }

    fn traffic(&self, monitor: &Monitor, begin: Moment, end: Moment) -> VersionTraffic {
        let figures = monitor.figures(begin, end);
        let seconds = self.seconds(begin, end);
        VersionTraffic {
            at: end.unix_millis(),
            requests_per_second: figures.requests as f64 / seconds,
            moved_per_second: figures.moved as f64 / seconds,
            errors: (figures.errors.trials > 0).then(|| 100.0 * figures.errors.ratio()),
            p95_ms: figures.p95_ms,
        }
    }

    fn seconds(&self, begin: Moment, end: Moment) -> f64 {
        let known = end.since(begin.max(self.monitored.since));
        known.as_secs_f64().max(1.0)
    }

    fn requests(&self, span: Millis) -> u64 {
        let each = self
            .versions()
            .map(|(spec, it)| self.requests_of(spec, it, span));
        each.sum()
    }

    fn versions(&self) -> impl Iterator<Item = (&VersionSpec, &Monitor)> {
        let health = &self.monitored.health;
        let specs = health.spec().versions.iter();
        specs.filter_map(|spec| Some((spec, health.monitor(&spec.name)?)))
    }
}
