//! Released names that ombre no longer uses.

use super::*;

/// `GET /readyz` for an anonymous client.
#[deprecated(note = "use `api::router`, which also tells principals the cause")]
pub async fn ready(app: State<App>) -> Result<&'static str, ApiError> {
    readiness(app, None).await
}
