//! Compares the clocks of the controller and of Envoys with the one here.

use ombre_api::status::Status;
use ombre_api::timestamp::{moment, moment_of, span};
use ombre_release::duration::{Millis, Moment};
use ombre_runtime::clock::wall;
use ombre_runtime::http_clients::address::admin_endpoint;
use reqwest::header::DATE;
use reqwest::{Client, Url};

/// Clocks that differ by more move the ends of overrides.
const TOLERANCE: Millis = Millis::from_secs(5);

/// What to mend, by the controller's status.
pub(crate) fn of_controller(status: &Status) -> Option<String> {
    let started = moment(&status.started_at)?;
    compare(
        "the clock of the controller",
        started.after(Millis::from_secs(status.uptime_seconds)),
    )
}

/// What to mend, by the date of an answer of this Envoy.
pub(crate) async fn of_envoy(client: &Client, admin: &Url) -> Option<String> {
    let answer = client
        .get(admin_endpoint(admin, "/ready"))
        .send()
        .await
        .ok()?;
    let date = httpdate::parse_http_date(answer.headers().get(DATE)?.to_str().ok()?).ok()?;
    compare("its clock", moment_of(date)?)
}

fn compare(name: &str, theirs: Moment) -> Option<String> {
    let apart = theirs.since(wall()).max(wall().since(theirs));
    (apart > TOLERANCE).then(|| {
        format!(
            "{name} and the local clock are {} apart: synchronize them with NTP",
            span(apart)
        )
    })
}
