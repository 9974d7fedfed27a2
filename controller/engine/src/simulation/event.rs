//! What a simulation prints.

use std::fmt;
use std::time::{Duration, UNIX_EPOCH};

use ombre_api::timestamp;
use ombre_plan::share::Share;
use ombre_release::duration::Moment;
use ombre_release::judge::{Assessment, Judgement};
use ombre_release::machine::{Alert, PhaseName, Transition};
use ombre_release::triggers::sustained::RatioCheck;
use serde::Serialize;

/// Something that would have happened.
#[derive(Clone, Debug, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum SimulatedEvent {
    /// The samples were judged.
    Judged {
        /// The service.
        service: String,
        /// Its phase when it was judged.
        phase: PhaseName,
        /// Its candidate's share at that time.
        share: Share,
        /// The judgement, with everything that led to it.
        judgement: Box<Judgement>,
    },
    /// The release moved.
    Moved {
        /// The service.
        service: String,
        /// The move.
        transition: Transition,
    },
    /// An alert.
    Alerted {
        /// The service.
        service: String,
        /// When.
        at: Moment,
        /// Why.
        alert: Alert,
    },
}

impl fmt::Display for SimulatedEvent {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Judged {
                service,
                phase,
                share,
                judgement,
            } => {
                write!(f, "{} {service} {phase} {share}: ", time(judgement.at))?;
                if let Some(route) = &judgement.route {
                    write!(f, "route {route} ")?;
                }
                match judgement.assessment {
                    Assessment::Unknown(gap) => write!(f, "unknown ({gap:?})")?,
                    Assessment::Idle => f.write_str("idle")?,
                    Assessment::Quiet(confidence) => write!(f, "quiet ({confidence:?})")?,
                    Assessment::Breached => f.write_str("breached")?,
                    Assessment::Fired(trigger) => write!(f, "FIRED by {trigger}")?,
                    Assessment::Held(trigger) => write!(f, "held, {trigger} fired")?,
                    Assessment::SharedFault(trigger) => write!(f, "shared fault, {trigger} fired")?,
                }
                if let Some(score) = &judgement.score {
                    write!(
                        f,
                        "; score {:.2}, threshold {:.2}",
                        score.score, score.threshold
                    )?;
                }
                if let Some(drift) = judgement.drift.filter(|drift| drift.differs) {
                    let [candidate, stable] = [drift.candidate, drift.stable].map(|it| it * 100.0);
                    write!(
                        f,
                        "; {} {candidate:.1}%, stable {stable:.1}%",
                        drift.answers
                    )?;
                }
                if let Some(breach) = &judgement.breach {
                    ratio(f, "errors", &breach.errors)?;
                    ratio(f, "slow", &breach.slow)?;
                }
                Ok(())
            }
            Self::Moved {
                service,
                transition,
            } => {
                let (from, to) = (transition.from, transition.to);
                let (from_share, to_share) = (transition.from_share, transition.to_share);
                let at = time(transition.at);
                write!(
                    f,
                    "{at} {service} MOVES {from} {from_share} -> {to} {to_share}"
                )
            }
            Self::Alerted { service, at, alert } => {
                write!(f, "{} {service} ALERT {alert:?}", time(*at))
            }
        }
    }
}

fn ratio(f: &mut fmt::Formatter<'_>, name: &str, check: &RatioCheck) -> fmt::Result {
    let percent = |ratio: f64| ratio * 100.0;
    match check.ratio {
        Some(ratio) => write!(
            f,
            "; {name} {:.2}% (lower bound {:.2}%), threshold {:.2}%",
            percent(ratio),
            percent(check.lower),
            percent(check.limit)
        ),
        None => write!(f, "; {name} none"),
    }
}

fn time(at: Moment) -> String {
    timestamp::text(UNIX_EPOCH + Duration::from_millis(at.unix_millis()))
}
