//! The operator and the reconciler between a cluster, a release loop and proxies, each of which lags behind the others.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use ombre_plan::document::Revision;
use ombre_plan::share::Share;
use ombre_release::fleet::{PodState, WayBack};
use serde_json::json;

use super::cluster::{CANDIDATE, Cluster, STABLE};
use crate::deployment::Deployment;
use crate::document::Origin;
use crate::json::count;
use crate::mesh::MeshObjects;
use crate::record::RECORD;
use crate::settings::Hold;
use crate::testing::{World, key, settings};
use crate::track::{Build, Track};
use crate::workload::resources::{DEPLOYMENT, annotation};
use crate::workload::{Claims, Inputs, Operator, Pass, Provisional, StablePods, Traffic, Verdict};

pub(super) const WORKLOAD: &str = "workload: { deployment: checkout, service: { name: checkout, port: 80 }, drain: 2s }, versions: ~, default: ~, rollout: { weight: 25 }";
pub(super) const ROUND: [Event; 6] = [
    Event::Kubernetes,
    Event::Watch,
    Event::Operate(Write::Done),
    Event::Publish,
    Event::Judge,
    Event::Deliver,
];

#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) enum Event {
    Commit(&'static str),
    Revert,
    Scale(u64),
    KillPods(&'static str),
    RollBack,
    Kubernetes,
    Watch,
    Operate(Write),
    Publish,
    Judge,
    Deliver,
}

#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) enum Write {
    Done,
    Conflict,
    CrashBefore,
    CrashAfter,
}

pub(super) struct Simulation {
    pub(super) cluster: Cluster,
    pub(super) world: World,
    pub(super) pass: Pass,
    pub(super) traffic: Option<(Build, Traffic)>,
    /// The images that the user's Deployment may run.
    pub(super) promoted: BTreeSet<String>,
    /// The candidate's share in the proxies.
    pub(super) served: Share,
    pub(super) writes: usize,
    /// Whether a candidate may end while no stable pod is ready.
    pub(super) may_strand_users: bool,
    pub(super) provisional: Option<Provisional>,
    pub(super) stable_pods: StablePods,
    /// What a trial finds of the replaced stable pods.
    pub(super) way_home: WayBack,
    seen: MeshObjects,
    operator: Operator,
    claims: Claims,
    /// The published revision, and the applied one.
    revisions: [u64; 2],
    now: Duration,
}

impl Simulation {
    pub(super) fn new(hold: Hold) -> Self {
        let mut this = Self {
            cluster: Cluster::new(hold),
            world: World::new("istio"),
            pass: Pass::default(),
            traffic: None,
            promoted: ["v0".to_owned()].into(),
            served: Share::ZERO,
            writes: 0,
            provisional: None,
            stable_pods: StablePods::default(),
            way_home: WayBack::Safe,
            may_strand_users: false,
            seen: MeshObjects::new(),
            operator: operator(hold),
            claims: Claims::default(),
            revisions: [1; 2],
            now: Duration::ZERO,
        };
        this.world.apply(WORKLOAD);
        this.until("Stable Stable");
        this
    }

    /// The phase, the reason and the message of the last report.
    pub(super) fn state(&self) -> String {
        let report = self.pass.reports.get(&key()).cloned().unwrap_or_default();
        let (_, reason, message) = report
            .verdict
            .map_or_else(Default::default, |(_, reason, message)| {
                ((), reason, message)
            });
        format!(
            "{} {reason}: {message}",
            json!(report.phase).as_str().unwrap_or("Progressing")
        )
    }

    pub(super) fn rounds(&mut self, count: usize) {
        ROUND
            .repeat(count)
            .into_iter()
            .for_each(|event| self.apply(event));
    }

    pub(super) fn rounds_without(&mut self, left_out: Event, count: usize) {
        ROUND
            .repeat(count)
            .into_iter()
            .filter(|event| *event != left_out)
            .for_each(|event| self.apply(event));
    }

    pub(super) fn until(&mut self, state: &str) {
        let is_reached = (0..100).any(|_| {
            self.rounds(1);
            self.state().starts_with(state)
        });
        assert!(is_reached, "not {state}, but {}", self.state());
    }

    pub(super) fn apply(&mut self, event: Event) {
        let before = self.traffic.clone();
        match event {
            Event::Commit(image) => self.cluster.commit(image),
            Event::Revert => self.cluster.commit(&self.cluster.pods[STABLE][0].0.clone()),
            Event::Scale(replicas) => self.cluster.patch(
                DEPLOYMENT,
                STABLE,
                &json!({ "spec": { "replicas": replicas } }),
            ),
            Event::KillPods(name) => {
                self.cluster
                    .pods
                    .get_mut(name)
                    .unwrap()
                    .iter_mut()
                    .for_each(|(_, is_ready)| *is_ready = false);
                self.cluster.report();
            }
            Event::RollBack => self.fail_back(),
            Event::Kubernetes => self.cluster.run(),
            Event::Watch => self.seen = self.cluster.objects.clone(),
            Event::Operate(write) => self.operate(write),
            Event::Publish => self.publish(),
            Event::Judge => self.judge(),
            Event::Deliver => (self.served, self.revisions[1]) = (self.share(), self.revisions[0]),
        }
        self.revisions[0] += u64::from(self.traffic != before);
        for (image, _) in &self.cluster.pods[STABLE] {
            assert!(
                self.promoted.contains(image),
                "the user's Deployment has rolled to {image}"
            );
        }
        let has_users = self.served.max(self.share()) > Share::ZERO;
        assert!(
            !has_users || !self.cluster.pods[CANDIDATE].is_empty(),
            "a candidate without pods has users"
        );
    }

    fn share(&self) -> Share {
        self.traffic
            .as_ref()
            .map_or(Share::ZERO, |(_, traffic)| traffic.share)
    }

    fn operate(&mut self, write: Write) {
        self.now += Duration::from_secs(3);
        let traffic = self
            .traffic
            .iter()
            .map(|(_, traffic)| (key().service(), traffic.clone()))
            .collect();
        let [published, applied] = self.revisions.map(|number| [Revision::new(number); 2]);
        let provisional = self.provisional.clone().map(|it| (key().service(), it));
        let inputs = Inputs {
            provisional: &BTreeMap::from_iter(provisional),
            objects: &self.seen,
            claims: &self.claims,
            traffic: &traffic,
            stable: &|_| Some(self.stable_pods),
            published,
            applied,
            now: self.now,
        };
        self.pass = self.operator.pass(&inputs);
        let seen = |name, field| {
            self.seen[&DEPLOYMENT]
                .get(&key().sibling(name))
                .map_or(0, |object| count(object, field)) as f64
        };
        let ([stable, candidate], whole) = (
            [STABLE, CANDIDATE].map(|name| seen(name, "/status/availableReplicas")),
            seen(STABLE, "/spec/replicas"),
        );
        assert!(
            self.pass
                .capacities
                .values()
                .all(|capacity| capacity.fraction() <= candidate / whole + 1e-9)
        );
        let Some((_, request)) = self.pass.requests.pop() else {
            return;
        };
        let had_canary = self.has_canary();
        self.writes += 1;
        if matches!(write, Write::Done | Write::CrashAfter) {
            self.cluster.write(&request);
        }
        match (had_canary, self.has_canary()) {
            (false, true) => assert!(candidate >= whole / 4.0, "the first step precedes its pods"),
            (true, false) => assert!(
                stable > 0.0
                    || whole == 0.0
                    || candidate == 0.0
                    || self.share() == Share::ZERO
                    || self.may_strand_users,
                "users return to no ready pod"
            ),
            _ => {}
        }
        if matches!(write, Write::CrashBefore | Write::CrashAfter) {
            self.restart();
        }
    }

    /// Replaces the operator with one that knows only the cluster's objects.
    pub(super) fn restart(&mut self) {
        self.operator = operator(self.cluster.hold);
        self.seen = self.cluster.objects.clone();
        self.pass.capacities.clear();
    }

    fn record(&self) -> Option<&str> {
        annotation(self.cluster.get(DEPLOYMENT, CANDIDATE), RECORD)
    }

    pub(super) fn has_canary(&self) -> bool {
        self.record()
            .and_then(crate::record::Record::parse)
            .is_some_and(|record| record.stage.canary().is_some())
    }

    fn publish(&mut self) {
        let record = self.record().map(str::to_owned);
        let candidate = Deployment { record };
        self.world.objects.deployments.items = Some(BTreeMap::from([(
            key().sibling(CANDIDATE),
            Arc::new(candidate),
        )]));
        let desired = self.world.desired();
        self.world.in_force = desired.documents.unwrap();
        let documents = self
            .world
            .in_force
            .iter()
            .map(|file| (file.name.as_str(), file.text.as_str()));
        self.claims = Claims::of(documents, |key| desired.standings.contains_key(key));
        let track = self
            .world
            .in_force
            .get(1)
            .and_then(|file| Origin::of(&file.text)?.track);
        let Some(Track::Releasing(build)) = track else {
            return self.traffic = None;
        };
        if self
            .traffic
            .as_ref()
            .is_none_or(|(known, _)| known.id() != build.id())
        {
            let traffic = Traffic {
                build: build.id(),
                share: Share::whole_percent(25),
                upcoming: Share::whole_percent(50),
                on_trial: None,
                way_home: None,
                verdict: Verdict::Open,
            };
            self.traffic = Some((build, traffic));
        }
    }

    /// Judges what the candidate's pods run, whatever the build is called.
    fn judge(&mut self) {
        let is_replaced = self.pass.pods.get(&key().service()) == Some(&PodState::Replaced);
        if let Some((_, traffic)) = &mut self.traffic {
            traffic.way_home = is_replaced.then_some(self.way_home);
        }
        let Some((_, traffic)) = self
            .traffic
            .as_mut()
            .filter(|(_, traffic)| traffic.verdict == Verdict::Open)
        else {
            return;
        };
        let Some((image, _)) = self.cluster.pods[CANDIDATE].first() else {
            return;
        };
        if image == "broken" {
            self.fail_back();
        } else if traffic.share == Share::FULL {
            traffic.verdict = Verdict::Promoted;
            self.promoted.insert(image.clone());
        } else if self.pass.capacities.get(&key().service()) >= Some(&traffic.upcoming) {
            (traffic.share, traffic.upcoming) = (traffic.upcoming, Share::FULL);
        }
    }

    fn fail_back(&mut self) {
        if let Some((_, traffic)) = &mut self.traffic {
            (traffic.share, traffic.verdict) =
                (Share::ZERO, Verdict::Failed("it fails".to_owned()));
        }
    }
}

fn operator(hold: Hold) -> Operator {
    let mut settings = settings("proxy: istio\nnamespaces: { shop: { workloads: true } }");
    settings.hold = hold;
    Operator::new(settings)
}
