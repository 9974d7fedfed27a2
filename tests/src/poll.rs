//! Waits until a condition is true, with a deadline instead of a fixed sleep.

use std::time::{Duration, Instant};

use anyhow::{Context, Result};

/// The deadline for steps that take milliseconds on an idle machine. It is long, because a build may run
/// on the same two cores.
pub const SOON: Duration = Duration::from_secs(20);
/// How long Envoy, a framework or Chromium may take to start on a busy machine.
pub const START: Duration = Duration::from_secs(90);

/// The pause between attempts grows with the time waited, so that long waits leave the processors to other tests.
const SHORTEST_PAUSE: Duration = Duration::from_millis(5);
const LONGEST_PAUSE: Duration = Duration::from_millis(50);

/// A limit on elapsed time that applies only under `bench/failover`, which runs its tests alone. Elsewhere it is a minute.
pub fn benchmark_limit(limit: Duration) -> Duration {
    std::env::var_os("OMBRE_BENCH_FAILOVER").map_or(Duration::from_secs(60), |_| limit)
}

/// Calls `attempt` until it succeeds, and returns its value.
///
/// # Errors
/// After `deadline`, with the last error of `attempt` and the condition `what`.
pub async fn eventually<T>(
    deadline: Duration,
    what: &str,
    mut attempt: impl AsyncFnMut() -> Result<T>,
) -> Result<T> {
    let start = Instant::now();
    loop {
        match attempt().await {
            Ok(value) => return Ok(value),
            Err(error) if start.elapsed() >= deadline => {
                return Err(error)
                    .with_context(|| format!("not within {} s: {what}", deadline.as_secs()));
            }
            Err(_) => {
                tokio::time::sleep((start.elapsed() / 10).clamp(SHORTEST_PAUSE, LONGEST_PAUSE))
                    .await
            }
        }
    }
}
