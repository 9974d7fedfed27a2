//! Fills an experiment with units, by the reports that filters would send.

use std::sync::Arc;

use anyhow::{Context, Result, anyhow};
use ombre_language::load::load_text;
use ombre_plan::experiments::{ObservationReport, Observations, Sighted, Sighting};
use ombre_plan::outcomes::{Report, ReportHead};
use ombre_store::Store;
use ombre_store::clock::wall;
use ombre_tests::http;
use ombre_tests::stack::Stack;

const DAY_MS: u64 = 86_400_000;
const AT_ONCE: usize = 10_000;

/// Exposes the users from 0 on over the last day. One in nine converts.
pub(super) async fn store(stack: &Stack, units: u64) -> Result<()> {
    let loaded =
        load_text(&std::fs::read_to_string(stack.policy_path())?).map_err(|it| anyhow!("{it}"))?;
    let slots = Store::open_read_only(&stack.controller.state_dir())?
        .load()?
        .slots;
    let spec = loaded
        .policy
        .experiments(&slots)
        .pop()
        .context("no experiment")?;
    let (measured, goal) = spec
        .measured
        .zip(spec.evaluation.goals.first())
        .context("not measured")?;
    let (client, since) = (http::client()?, wall().unix_millis() - DAY_MS);
    let url = format!(
        "http://{}{}",
        stack.controller.address(),
        ObservationReport::PATH
    );
    for (sequence, first) in (1..).zip((0..units).step_by(AT_ONCE)) {
        let mut observed = Observations::new(Arc::clone(&measured.stratum), since);
        for user in (first..units).take(AT_ONCE) {
            let (unit, at_ms) = (
                measured.key.hash(user.to_string().as_bytes()),
                since + user * DAY_MS / units,
            );
            let conversion = (user % 9 == 0).then(|| Sighted::Conversion(goal.source()));
            let sighted = [Sighted::Exposure((user % 2) as u8)]
                .into_iter()
                .chain(conversion);
            observed
                .sightings
                .extend(sighted.map(|what| Sighting { unit, at_ms, what }));
        }
        let head = ReportHead {
            sequence,
            ..ReportHead::default()
        };
        let report = ObservationReport {
            head,
            observed: vec![observed],
        };
        let request = client.post(&url).bearer_auth(stack.controller.token());
        let request = request
            .header("content-type", Report::MEDIA_TYPE)
            .body(report.encode());
        request.send().await?.error_for_status()?;
    }
    Ok(())
}
