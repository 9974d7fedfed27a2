//! The default settings.

use ombre_plan::share::Share;

use super::{
    Drain, Drift, Evidence, EvidenceSource, FailBackSteps, Guards, IdleStable, Outage, RatioLimits,
    Relative, Score, ScorePart, Settings, Sustained, Verify,
};
use crate::duration::Millis;

impl Settings {
    /// The defaults of a `degrade` block: all triggers on, no sync log.
    #[must_use]
    pub fn all_triggers() -> Self {
        Self {
            score: Some(Score::default()),
            sustained: Some(Sustained::default()),
            outage: Some(Outage::default()),
            drift: Some(Drift::default()),
            ..Self::default()
        }
    }
}

impl Default for Score {
    fn default() -> Self {
        let part = |full, weight| ScorePart { full, weight };
        Self {
            threshold: 0.75,
            qps: part(1000.0, 0.3),
            p95: part(800.0, 0.4),
            errors: part(0.05, 0.3),
            ticks: 2,
        }
    }
}

impl Default for RatioLimits {
    fn default() -> Self {
        Self {
            latency: Millis::new(800),
            slow: 0.01,
            errors: 0.005,
        }
    }
}

impl Sustained {
    /// Five sixths of the judgements within the span `over`, so that one of the six in 30 s may disagree.
    #[must_use]
    pub fn over(over: Millis, judge: Millis) -> Self {
        let of = over
            .get()
            .checked_div(judge.get())
            .unwrap_or(1)
            .clamp(1, 720);
        let of = u32::try_from(of).unwrap_or(720);
        Self {
            need: (of * 5).div_ceil(6),
            of,
        }
    }
}

impl Default for Sustained {
    fn default() -> Self {
        Self::over(Millis::from_secs(30), Evidence::default().judge)
    }
}

impl Default for Outage {
    fn default() -> Self {
        Self {
            errors: 0.5,
            requests: 50,
            window_requests: 20,
            all_failed: 7,
            ticks: 2,
        }
    }
}

impl Default for Drift {
    fn default() -> Self {
        Self {
            difference: 0.25,
            ticks: 2,
        }
    }
}

impl Default for Guards {
    fn default() -> Self {
        Self {
            min_requests: 50,
            relative: Relative::default(),
            idle_stable: IdleStable::Move,
            cooldown: Millis::from_secs(300),
            max_cooldown: Millis::from_secs(3600),
            trips_per_day: 3,
            max_concurrent: Share::whole_percent(10),
            ask_after: Millis::from_secs(1800),
            warmup: Millis::from_secs(30),
        }
    }
}

impl Default for Relative {
    fn default() -> Self {
        Self {
            times: 1.5,
            errors: 0.0025,
            slow: 0.005,
        }
    }
}

impl Default for Evidence {
    fn default() -> Self {
        Self {
            interval: Millis::from_secs(1),
            judge: Millis::from_secs(5),
            window: Millis::from_secs(30),
            longest: Millis::from_secs(300),
            enough: 300,
            short: Millis::from_secs(10),
            stale: Millis::from_secs(15),
            coverage: Share::whole_percent(80),
            source: EvidenceSource::Filter,
        }
    }
}

impl Default for FailBackSteps {
    fn default() -> Self {
        Self {
            steps: vec![Share::whole_percent(50), Share::whole_percent(25)],
            every: Millis::from_secs(5),
        }
    }
}

impl Default for Verify {
    fn default() -> Self {
        Self {
            hold: Millis::from_secs(60),
            requests: 20,
        }
    }
}

impl Drain {
    /// Leaves a sixth of `timeout` for writes under way.
    #[must_use]
    pub const fn within(timeout: Millis) -> Self {
        Self {
            timeout,
            settle: Millis::new(timeout.get() / 6),
        }
    }
}

impl Default for Drain {
    fn default() -> Self {
        Self::within(Millis::from_secs(30))
    }
}
