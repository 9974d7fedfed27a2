//! What needs a person, over the whole controller: in sentences that say what to do, the same for `ombre status`, the API and
//! its readers.

mod envoys;
mod installation;
mod traffic;

use ombre_access::Principal;
pub(super) use ombre_api::messages::Attention;
use ombre_api::sources::SourceKind;
use ombre_api::timestamp;
use ombre_delivery::envoys::route_versions::RouteVersions;
use ombre_delivery::policies::publish::{ActivePolicy, RejectedFile};
use ombre_engine::ReleaseSnapshot;
use ombre_kubernetes::names::DOCUMENTS;
use ombre_language::decisions::Lane;
use ombre_language::policy::SyncTarget;
use ombre_release::duration::Millis;
use ombre_status::slots::slots_need;
use ombre_store::StoreKind;
use strum::VariantArray;

use super::App;
use super::auth::scoped::Scoped;
use super::auth::scoped::service_of;
use super::envoy_views::ComparedEnvoy;
pub(super) use traffic::ServiceRequests;

/// Everything that needs a person, the most urgent first.
pub(super) fn all(app: &App, principal: &Principal, envoys: &[ComparedEnvoy]) -> Vec<Attention> {
    let (status, snapshot) = (app.publisher.status(), app.releases.snapshot());
    let stores = StoreKind::VARIANTS
        .iter()
        .filter_map(|store| app.store_problem(*store));
    let mut found = Vec::from_iter(stores.map(of_controller));
    found.extend(app.releases.lag().map(behind));
    found.extend(experiments(app, principal));
    found.extend(releases(&snapshot, principal));
    let slots = status
        .active
        .iter()
        .flat_map(|it| &it.compiled.slots.builds);
    for (service, slots) in slots.filter(|(service, _)| principal.services.contain(service)) {
        let trial = app.releases.stable_trial(service);
        let need = slots_need(
            service,
            slots,
            snapshot.release(service),
            trial,
            app.releases.blame(service).as_ref(),
            app.releases.now(),
        );
        found.extend(of_service(service, need.as_slice()));
    }
    let unreached = status
        .active
        .iter()
        .flat_map(|it| app.releases.unreached(&it.compiled));
    for (service, text) in unreached.filter(|(it, _)| principal.services.contain(it)) {
        found.extend(of_service(&service, &[text]));
    }
    found.extend(late_stores(app, principal));
    let refused = status.rejected.iter();
    found.extend(refused.flat_map(|file| refusal(file, principal)));
    found.extend(envoys::all(envoys));
    found.extend(sources(&snapshot));
    let active = status.active.as_ref();
    found.extend(
        active
            .iter()
            .flat_map(|it| skipped(app, it, &snapshot, principal)),
    );
    if !envoys.is_empty() && !snapshot.has_statistics() {
        found.extend(active.iter().flat_map(|it| blind_lanes(it, principal)));
    }
    // These name files and clusters of any service.
    if principal.services.are_all() {
        found.extend(installation::all(app, active));
    }
    found.extend(active.iter().flat_map(|it| warnings(it, principal)));
    found
}

fn of_controller(text: String) -> Attention {
    Attention { about: None, text }
}

fn behind(lag: Millis) -> Attention {
    of_controller(format!(
        "the controller is {}s behind, so deadlines stand still and rollbacks are late: give it more CPU, or check its database",
        lag.get() / 1000
    ))
}

fn of_service(service: &str, needs: &[String]) -> impl Iterator<Item = Attention> {
    let needs = needs.iter();
    needs.map(move |text| Attention::new(service, format!("{service}: {text}")))
}

fn releases(snapshot: &ReleaseSnapshot, principal: &Principal) -> Vec<Attention> {
    let services = snapshot.services.iter();
    let own = services.filter(|view| principal.services.contain(&view.service));
    let needs = own.flat_map(|view| of_service(&view.service, &view.needs_person));
    needs.collect()
}

fn experiments(app: &App, principal: &Principal) -> Vec<Attention> {
    let own = app.experiments_of(principal);
    let needs = own
        .iter()
        .flat_map(|it| of_service(&it.service, &it.needs_person));
    needs.collect()
}

fn late_stores(app: &App, principal: &Principal) -> Vec<Attention> {
    let late = app.releases.late_stores.read();
    let own = late
        .iter()
        .filter(|it| principal.services.contain(&it.service));
    let needs = own.map(|SyncTarget { service, version, .. }| {
        let store = version.as_deref().unwrap_or("the stable version");
        Attention::new(service, format!("{service}: {store} has not applied the sync log for over a minute: fix it before the log is full; the controller's log has the error"))
    });
    needs.collect()
}

fn refusal(file: &RejectedFile, principal: &Principal) -> Vec<Attention> {
    let since = timestamp::short_time(file.since);
    let active = match file.has_last_good {
        _ if file.path == DOCUMENTS => "cannot watch Releases",
        true => "its last good version is active",
        false => "it has no good version yet, so its requests go to Envoy's default cluster",
    };
    let problems = principal.problems(file.problems.iter()).into_iter();
    let problems = problems.map(|problem| {
        let mut text = format!("{problem} (refused since {since}; {active})");
        if file.has_last_good && problem.file != file.path {
            text += &format!(". Until this is fixed, no edit of {} applies", file.path);
        }
        Attention::new(&file.path, text)
    });
    problems.collect()
}

fn sources(snapshot: &ReleaseSnapshot) -> impl Iterator<Item = Attention> {
    let failed = snapshot
        .sources
        .iter()
        .filter_map(|source| Some((source, source.error.as_ref()?)));
    failed.map(|(source, error)| {
        let text = match source.kind() {
            SourceKind::Pushed => format!("statistics that Envoys push: {error}"),
            SourceKind::Filter | SourceKind::Polled(_) => {
                format!("evidence from {}: {error}", source.url)
            }
        };
        Attention::new(&source.url, text)
    })
}

fn skipped(
    app: &App,
    active: &ActivePolicy,
    snapshot: &ReleaseSnapshot,
    principal: &Principal,
) -> Vec<Attention> {
    let policy = &active.compiled.policy;
    let requests = ServiceRequests::new(policy, snapshot);
    let route_versions = RouteVersions::of(&app.envoys);
    let traffic = policy.switched_traffic(
        &active.decided.decisions,
        &active.compiled.slots.health,
        route_versions.common(),
    );
    // With audiences, the shares do not say how many requests a version should get.
    let traffic = traffic
        .zip(policy.audiences())
        .filter_map(|(it, audiences)| audiences.is_empty().then_some(it));
    let own = traffic.filter(|(service, _)| principal.services.contain(service));
    let skipped = own.filter_map(|(service, traffic)| requests.skipped(service, &traffic));
    skipped.collect()
}

fn blind_lanes(active: &ActivePolicy, principal: &Principal) -> Vec<Attention> {
    let lanes = active.compiled.policy.lanes();
    let own = lanes.filter(|lane| principal.services.contain(lane.service));
    let needs = own.map(|Lane { service, version, .. }| {
  let text = format!("{service}: `on_no_hosts` has no effect for {version}, because no Envoy's statistics are read: run `ombre init --statistics`, or `ombre serve --envoy-admin`");
  Attention::new(service, text) });
    needs.collect()
}

/// Warnings stand here until they are gone: the log has them only once.
fn warnings(active: &ActivePolicy, principal: &Principal) -> Vec<Attention> {
    let warnings = principal.problems(&active.compiled.warnings);
    let warnings = warnings
        .into_iter()
        .map(|problem| Attention::new(&problem.file, format!("warning: {problem}")));
    let overrides = principal.without_effect(&active.decided).into_iter();
    let overrides = overrides.map(|problem| {
        let service = service_of(&problem, &active.decided);
        let about = service.unwrap_or(&problem.file);
        Attention::new(about, format!("without effect: {problem}"))
    });
    let conflicts = active
        .compiled
        .policy
        .conflicts()
        .filter(|(service, _)| principal.services.contain(service))
        .flat_map(|(service, texts)| of_service(service, texts));
    warnings.chain(overrides).chain(conflicts).collect()
}
