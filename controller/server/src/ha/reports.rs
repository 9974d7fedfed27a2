//! What controllers with one PostgreSQL tell the leader: the Envoys that they serve, and the statistics and outcomes that
//! these send them. So it does not matter which controller an Envoy finds.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use ombre_delivery::envoys::Envoys;
use ombre_delivery::policies::publish::Publisher;
use ombre_evidence::outcomes::OutcomeInbox;
use ombre_evidence::pushed::PushedStatistics;
use ombre_evidence::wanted_statistics;
use ombre_runtime::clock::Clock;
use ombre_runtime::logging::LogLimit;
use ombre_runtime::store::access::{StoreAccess, StoreUnavailable};
use ombre_store::{ReportAge, ReportKey, Store};
use tokio::sync::watch;
use tokio::task::spawn_blocking;
use tokio::time::{Instant, sleep};
use tracing::{error, warn};

/// The time between two looks at what is new.
const PAUSE: Duration = Duration::from_millis(250);
/// The time between two signs of life.
const BEAT: Duration = Duration::from_secs(1);
/// A controller that is silent for so long has ended. Its Envoys are known as long as they would be without it.
const ENDED: Duration = Duration::from_secs(60 * 60);

const ENVOYS: &str = "envoys";
const STATISTICS: &str = "statistics";
const OUTCOMES: &str = "outcomes";
const SLOTS: &str = "slots";
/// Statistics and outcomes have several places each, so that the leader reads them before they are replaced.
const PLACES: usize = 8;

/// Reports that cannot be read, which come again and again.
static UNREADABLE: LogLimit = LogLimit::new();

/// Reports to the leader, or takes the reports of others.
pub(crate) struct Reports {
    /// Has the reports.
    pub store: Arc<StoreAccess>,
    /// Knows which statistics the policy needs.
    pub publisher: Arc<Publisher>,
    /// The Envoys.
    pub envoys: Arc<Envoys>,
    /// Their statistics.
    pub pushed: Arc<PushedStatistics>,
    /// The reports of their filters.
    pub outcomes: Arc<OutcomeInbox>,
    /// The time of the release loop.
    pub clock: Clock,
}

/// What was told and heard last.
#[derive(Default)]
struct Known {
    /// Whether this controller led at the last look.
    has_led: bool,
    /// Whether it has listed the reports since it leads.
    has_listed: bool,
    /// The last place that statistics were told in, and outcomes.
    places: [usize; 2],
    /// The report that the database has, without ages.
    told: Vec<u8>,
    told_at: Option<Instant>,
    heard: BTreeMap<ReportKey, (ReportAge, Instant)>,
    /// The reports that were read.
    read: BTreeSet<ReportKey>,
}

impl Reports {
    /// Works until `stop` becomes true. One controller alone has nobody to tell.
    pub(crate) async fn run(self, mut stop: watch::Receiver<bool>) {
        if !self.store.is_shared() {
            return;
        }
        let reports = Arc::new(self);
        let work = async {
            let mut known = Known::default();
            loop {
                sleep(PAUSE).await;
                let reports = Arc::clone(&reports);
                let turn = spawn_blocking(move || {
                    // What fails is noted by the release loop, which needs the same database.
                    let _ = match reports.store.leads() {
                        true => reports.hear(&mut known),
                        false => {
                            let begun = Instant::now().into_std();
                            reports
                                .tell(&mut known)
                                .map(|()| reports.store.note_reported(begun))
                        }
                    };
                    known
                });
                known = turn.await.unwrap_or_else(|error| {
                    error!(%error, "reporting failed unexpectedly");
                    Known::default()
                });
            }
        };
        tokio::select! {
            () = work => {}
            _ = stop.wait_for(|stop| *stop) => {}
        }
    }

    fn tell(&self, known: &mut Known) -> Result<(), StoreUnavailable> {
        known.has_led = false;
        // What it heard as a leader would be stale in its next term.
        for key in std::mem::take(&mut known.heard).keys() {
            self.envoys.forget_controller(&key.controller);
        }
        if let Some(active) = self.publisher.status().active {
            self.pushed.want(wanted_statistics(&active.compiled.policy));
        }
        let news = [
            (STATISTICS, self.pushed.news(Instant::now())),
            (OUTCOMES, self.outcomes.news()),
        ];
        for ((kind, news), place) in news.into_iter().zip(&mut known.places) {
            if !news.is_empty() {
                *place = *place % PLACES + 1;
                let part = format!("{kind} {place}");
                self.store
                    .write_as_peer(|store| store.report(&part, &news))?;
            }
        }
        let notes = String::from_iter(self.publisher.newer_notes().iter().map(ToString::to_string));
        if !notes.is_empty() {
            self.store
                .write_as_peer(|store| store.report(SLOTS, notes.as_bytes()))?;
        }
        let report = self.envoys.report();
        let is_same = report.content == known.told;
        let is_due = known.told_at.is_none_or(|at| at.elapsed() >= BEAT);
        if is_same && !is_due {
            return Ok(());
        }
        // The database forgets reports when it crashes.
        if !is_same
            || !self
                .store
                .write_as_peer(|store| store.keep_report(ENVOYS))?
        {
            self.store
                .write_as_peer(|store| store.report(ENVOYS, &report.body))?;
        }
        (known.told, known.told_at) = (report.content, Some(Instant::now()));
        Ok(())
    }

    fn hear(&self, known: &mut Known) -> Result<(), StoreUnavailable> {
        let now = Instant::now();
        if !known.has_led {
            // The next leader must not take its old reports for new ones.
            let own = Store::controller_name();
            self.store
                .write_as_peer(|store| store.forget_reports(&own))?;
            *known = Known {
                has_led: true,
                ..Known::default()
            };
        }
        for (key, age) in self.store.read(|store| store.reports())? {
            let before = known.heard.get(&key).copied();
            match before {
                // Its controller may have ended long ago. If it lives, there is more soon.
                None if !known.has_listed => {}
                Some((last, _)) if last == age => {}
                Some((last, _)) if last.version == age.version && known.read.contains(&key) => {
                    self.envoys.heard(&key.controller, now.into_std());
                }
                _ => {
                    self.read(&key)?;
                    known.read.insert(key.clone());
                }
            }
            let since = before.filter(|(last, _)| *last == age);
            let since = since.map_or(now, |(_, since)| since);
            known.heard.insert(key, (age, since));
        }
        known.has_listed = true;
        let ended = known
            .heard
            .iter()
            .filter(|(key, (_, since))| key.part == ENVOYS && now.duration_since(*since) >= ENDED);
        let ended: Vec<String> = ended.map(|(key, _)| key.controller.clone()).collect();
        for controller in ended {
            known.heard.retain(|key, _| key.controller != controller);
            known.read.retain(|key| key.controller != controller);
            self.envoys.forget_controller(&controller);
            self.store
                .write_as_peer(|store| store.forget_reports(&controller))?;
        }
        Ok(())
    }

    fn read(&self, key: &ReportKey) -> Result<(), StoreUnavailable> {
        let Some(body) = self.store.read(|store| store.read_report(key))? else {
            return Ok(());
        };
        let now = Instant::now();
        let is_read = match key.part.as_str() {
            ENVOYS => self.envoys.hear(&key.controller, &body, now.into_std()),
            SLOTS => str::from_utf8(&body)
                .map(|notes| self.publisher.hear_notes(notes, |_| true))
                .is_ok(),
            part if part.starts_with(OUTCOMES) => self.outcomes.take_over(&body),
            _ => self.pushed.take_over(&body, self.clock.now(), now),
        };
        if !is_read && UNREADABLE.pass(&key.controller) {
            warn!(
                controller = key.controller,
                part = key.part,
                "cannot parse another controller's report, so its Envoys are not counted: it may run a different ombre version"
            );
        }
        Ok(())
    }
}
