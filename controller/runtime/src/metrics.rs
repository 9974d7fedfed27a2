//! The counters that all parts of the controller increment. Names begin with `ombre_` and carry their unit, counters end
//! in `_total`, labels are enums, whose words are part of the documentation and of users' alerts. What can be read from
//! the parts themselves, such as the phase of a release, is not stored here: `api::metrics_page` adds it to the page.

use std::sync::atomic::AtomicU64;

use ombre_plan::document::Kind;
use ombre_release::breaker::Refreshed;
use ombre_release::machine::Command;
use ombre_xds::snapshot::Type;
use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::family::Family;
use prometheus_client::metrics::gauge::Gauge;
use prometheus_client::metrics::histogram::{Histogram, exponential_buckets};
use prometheus_client::registry::{Metric, Registry, Unit};
use strum::{IntoStaticStr, VariantArray, VariantNames};

/// The counters and their registry.
pub struct Metrics {
    /// All of them, to write them.
    pub registry: Registry,
    /// The time to read, check and compile the policy files.
    pub policy_load_seconds: Histogram,
    /// The time to judge all releases by new statistics, and to store and publish what follows.
    pub tick_seconds: Histogram,
    /// The revision of the active policy.
    pub policy_revision: Gauge<u64, AtomicU64>,
    /// The revision of the decisions that hold.
    pub decisions_revision: Gauge<u64, AtomicU64>,
    pub stable_builds_failing: Gauge<u64, AtomicU64>,
    /// Open xDS streams.
    pub xds_streams: Gauge,
    /// xDS streams that were closed because the client broke a rule.
    pub xds_streams_refused: Counter,
    /// Failed reads and writes of the database.
    pub store_errors: Counter,
    /// Changes for a sync log whose time was too far ahead.
    pub sync_log_ahead: Counter,
    store_writes: Counters<1>,
    pub store_healthy: Family<[(&'static str, &'static str); 1], Gauge>,
    policy_loads: Counters<1>,
    polls: Counters<2>,
    reports: Counters<1>,
    events: Counters<1>,
    xds_messages: Counters<2>,
    breaker_updates: Counters<1>,
    commands: Counters<2>,
    webhooks: Counters<2, String>,
}

/// A counter for each combination of words of `N` labels.
type Counters<const N: usize, Word = &'static str> = Family<[(&'static str, Word); N], Counter>;

/// The result of loading the policy files.
#[derive(Clone, Copy, Debug, IntoStaticStr, VariantArray)]
#[strum(serialize_all = "snake_case")]
pub enum LoadResult {
    /// The policy is active.
    Accepted,
    /// The filters could not see a difference.
    Unchanged,
    /// The last good policy stays active.
    Refused,
}

/// How a long poll ended.
#[derive(Clone, Copy, Debug, IntoStaticStr, VariantArray)]
#[strum(serialize_all = "snake_case")]
pub enum PollResult {
    /// With a document.
    Delivered,
    /// With nothing new.
    NothingNew,
    /// Refused: the certificate does not allow the `node.id`.
    Refused,
    /// Refused: the Envoy is further ahead than it is followed.
    Ahead,
}

/// The answer to a report of outcomes.
#[derive(Clone, Copy, Debug, IntoStaticStr, VariantArray)]
#[strum(serialize_all = "snake_case")]
pub enum ReportResult {
    /// It counts, unless it is a repetition.
    Accepted,
    /// It is damaged, too large or under a wrong name, or too many are waiting.
    Refused,
}

/// What became of a posted event.
#[derive(Clone, Copy, Debug, IntoStaticStr, VariantArray)]
#[strum(serialize_all = "snake_case")]
pub enum EventResult {
    /// It is stored.
    Accepted,
    /// Its id was known.
    Duplicate,
    /// It is not valid.
    Rejected,
    /// No running experiment has a goal for it.
    Ignored,
    /// It has corrected a stored event.
    Replaced,
    /// It is no longer stored.
    Deleted,
}

/// A message on an xDS stream.
#[derive(Clone, Copy, Debug, IntoStaticStr, VariantArray)]
#[strum(serialize_all = "snake_case")]
pub enum XdsMessage {
    /// Resources were sent.
    Push,
    /// The Envoy accepted them.
    Ack,
    /// The Envoy refused them.
    Nack,
}

/// The result of a command.
#[derive(Clone, Copy, Debug, IntoStaticStr, VariantArray)]
#[strum(serialize_all = "snake_case")]
pub enum CommandResult {
    /// Carried out.
    Followed,
    /// There is no such release, or its phase does not allow the command.
    Refused,
    /// It could not be stored, or the release loop is not running.
    Failed,
}

/// The result of sending an event to a webhook.
#[derive(Clone, Copy, Debug, IntoStaticStr, VariantArray)]
#[strum(serialize_all = "snake_case")]
pub enum DeliveryResult {
    /// The webhook accepted it.
    Taken,
    /// Every try failed.
    GivenUp,
    /// Never sent: the webhook was too slow.
    Missed,
}

impl Default for Metrics {
    fn default() -> Self {
        let mut registry = Registry::with_prefix("ombre");
        let policy_load_seconds = Histogram::new(exponential_buckets(0.001, 4.0, 8));
        registry.register_with_unit(
            "policy_load",
            "Time spent reading, validating and compiling the policy files",
            Unit::Seconds,
            policy_load_seconds.clone(),
        );
        let tick_seconds = Histogram::new(exponential_buckets(0.001, 10.0, 5));
        let help = "Time to evaluate all releases and store the results; near evidence.interval, the controller is too slow";
        registry.register_with_unit("tick", help, Unit::Seconds, tick_seconds.clone());
        let all = &mut registry;
        let metrics = Self {
            policy_load_seconds,
            tick_seconds,
            policy_revision: register(
                all,
                "policy_revision",
                "Revision of the active policy, in Unix milliseconds",
            ),
            stable_builds_failing: register(
                all,
                "stable_builds_failing",
                "Services with slots whose stable build is failing between releases",
            ),
            decisions_revision: register(
                all,
                "decisions_revision",
                "Revision of the current decisions, in Unix milliseconds",
            ),
            xds_streams: register(all, "xds_streams", "Open xDS streams"),
            xds_streams_refused: register(
                all,
                "xds_streams_refused",
                "xDS streams closed because the client violated the protocol or a limit",
            ),
            store_errors: register(
                all,
                "store_errors",
                "Failed reads and writes of the database",
            ),
            store_writes: register(
                all,
                "store_writes",
                "Database writes, by whether they succeeded (ok: true or false)",
            ),
            store_healthy: register(
                all,
                "store_healthy",
                "1 if the store (releases or experiments) is readable and writable, otherwise 0",
            ),
            sync_log_ahead: register(
                all,
                "sync_log_ahead",
                "Sync log entries whose ts was too far ahead of the controller's clock, which means that a writer's clock is wrong",
            ),
            policy_loads: register(
                all,
                "policy_loads",
                "Loads of changed policy files, by result: accepted, unchanged or refused",
            ),
            polls: register(
                all,
                "polls",
                "Completed long polls, by kind (policy or decisions) and result: delivered, nothing_new, refused (the certificate does not allow the node.id) or ahead (the Envoy is too far ahead of the controller)",
            ),
            reports: register(
                all,
                "outcome_reports",
                "Reports of request outcomes from filters, by result: accepted or refused",
            ),
            events: register(
                all,
                "experiment_events",
                "Experiment events posted by applications, by result: accepted, duplicate, replaced, deleted, rejected (invalid) or ignored (no running experiment has a goal for it)",
            ),
            xds_messages: register(
                all,
                "xds_messages",
                "xDS messages, by resource (cds, eds, ecds, lds or rds) and message: push, ack or nack",
            ),
            breaker_updates: register(
                all,
                "breaker_updates",
                "Cluster configuration updates, by their effect on the breaker: begun (new breaker), removed or dropped (stale update)",
            ),
            commands: register(
                all,
                "commands",
                "Release commands received over the API, by command and result: followed (executed), refused or failed (not stored)",
            ),
            webhooks: register(
                all,
                "webhook_deliveries",
                "Webhook events, by webhook and result: taken (delivered), given_up (after six attempts) or missed (the webhook was too slow)",
            ),
            registry,
        };
        metrics.create_counters();
        metrics
    }
}

impl Metrics {
    /// Writes to the store that succeeded, or that failed.
    pub(crate) fn store_writes(&self, ok: bool) -> Counter {
        let labels = [("ok", if ok { "true" } else { "false" })];
        self.store_writes.get_or_create_owned(&labels)
    }

    /// Loads of the policy files with this result.
    pub fn loads(&self, result: LoadResult) -> Counter {
        let labels = [("result", result.into())];
        self.policy_loads.get_or_create_owned(&labels)
    }

    /// Long polls for this document that ended so.
    pub fn polls(&self, kind: Kind, result: PollResult) -> Counter {
        let labels = [("kind", kind.name()), ("result", result.into())];
        self.polls.get_or_create_owned(&labels)
    }

    /// Reports of outcomes with this result.
    pub fn reports(&self, result: ReportResult) -> Counter {
        let labels = [("result", result.into())];
        self.reports.get_or_create_owned(&labels)
    }

    /// Counts posted events.
    pub fn events(&self, result: EventResult) -> Counter {
        self.events
            .get_or_create_owned(&[("result", result.into())])
    }

    /// Messages on xDS streams about resources of this type.
    pub fn xds_messages(&self, kind: Type, message: XdsMessage) -> Counter {
        let labels = [("resource", kind.short()), ("message", message.into())];
        self.xds_messages.get_or_create_owned(&labels)
    }

    /// Configuration updates of clusters with this effect on the breaker.
    pub fn breaker_updates(&self, effect: Refreshed) -> Counter {
        let labels = [("result", effect.into())];
        self.breaker_updates.get_or_create_owned(&labels)
    }

    /// People's commands with this name and result.
    pub fn commands(&self, command: &'static str, result: CommandResult) -> Counter {
        let labels = [("command", command), ("result", result.into())];
        self.commands.get_or_create_owned(&labels)
    }

    /// Events for a webhook with this result. `webhook` must not contain secrets.
    pub fn deliveries(&self, webhook: &str, result: DeliveryResult) -> Counter {
        let result: &str = result.into();
        let labels = [("webhook", webhook), ("result", result)];
        let labels = labels.map(|(name, word)| (name, word.to_owned()));
        self.webhooks.get_or_create_owned(&labels)
    }

    /// Creates the counters of a webhook.
    pub fn webhook(&self, webhook: &str) {
        for result in DeliveryResult::VARIANTS {
            self.deliveries(webhook, *result);
        }
    }

    /// Creates every counter with the value 0. Prometheus sees no increase when a counter appears with the value 1.
    fn create_counters(&self) {
        for ok in [true, false] {
            self.store_writes(ok);
        }
        for result in LoadResult::VARIANTS {
            self.loads(*result);
        }
        for result in PollResult::VARIANTS {
            for kind in [Kind::Policy, Kind::Decisions] {
                self.polls(kind, *result);
            }
        }
        for result in ReportResult::VARIANTS {
            self.reports(*result);
        }
        for result in EventResult::VARIANTS {
            self.events(*result);
        }
        for message in XdsMessage::VARIANTS {
            for kind in Type::ALL {
                self.xds_messages(kind, *message);
            }
        }
        for effect in Refreshed::VARIANTS {
            self.breaker_updates(*effect);
        }
        for result in CommandResult::VARIANTS {
            for command in Command::VARIANTS {
                self.commands(command, *result);
            }
        }
    }
}

fn register<M: Metric + Clone + Default>(registry: &mut Registry, name: &str, help: &str) -> M {
    let metric = M::default();
    registry.register(name, help, metric.clone());
    metric
}
