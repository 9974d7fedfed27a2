//! What a wait prints about a running release.

use ombre_api::services::ServiceDetail;
use ombre_plan::share::Share;
use ombre_release::machine::PhaseName;
use ombre_runtime::terminal::exemplar;

use crate::cli::controller_client::ControllerClient;
use crate::cli::progress::Waiting;
use crate::cli::screen::View;

/// Its last move and what it waits for, with the reasons for a hold and the requests behind them.
pub(in crate::cli) fn waiting_for(client: &ControllerClient, detail: &ServiceDetail) -> Waiting {
    let ServiceDetail {
        release, stages, ..
    } = detail;
    let (service, phase, share) = (&release.service, release.phase, release.share);
    let endpoints = client.endpoints(service);
    let has_findings = release.judgement.iter().any(|it| !it.findings.is_empty());
    let mut details = release.needs_person.clone();
    if has_findings && !stages.is_returning {
        details.extend(exemplar::lines(&endpoints.samples));
    }
    let goes_on = phase == PhaseName::Ramping || phase == PhaseName::Stable && share == Share::FULL;
    let advice = match stages.is_returning {
        true => format!(
            "they run the same build, so if its dependencies are healthy, run `ombre release {service} --undo -- DEPLOY`"
        ),
        false => format!("look for a shared cause, and see `ombre status {service}`"),
    };
    let is_shared = release.state.shared_fault.is_some() && phase == PhaseName::Suspect;
    let incident = is_shared.then(|| {
        format!(
            "{service}: the builds are both failing, so a rollback would not help; waiting at {share}: {advice}"
        )
    });
    Waiting {
        incident,
        event: format!("{service}: {}", release.why),
        status: format!("waiting at {share}; next: {}", release.next),
        is_routine: goes_on && !has_findings && release.held_by.is_empty() && details.is_empty(),
        details,
        view: (!stages.shares.is_empty()).then(|| View {
            service: service.clone(),
            stages: stages.clone(),
            share: share.as_percent(),
            is_promoted: release.state.promoted,
            endpoints,
        }),
    }
}
