//! How long a command waits for what it decided, and who does not do it by then. Envoys need milliseconds.

use std::thread::sleep;
use std::time::{Duration, Instant};

use ombre_api::envoys::{EnvoyList, EnvoyView, Presence};
use ombre_runtime::terminal::escaped;
use serde_json::Value;

use super::ControllerClient;

/// The longest time, for everything that one command line does together.
const PATIENCE: Duration = Duration::from_secs(3);
/// The time between two looks.
const PAUSE: Duration = Duration::from_millis(50);

/// Looks again and again until it is done, or the time is up.
pub(crate) fn wait_until(mut is_done: impl FnMut() -> bool) {
    let started = Instant::now();
    while !is_done() && started.elapsed() < PATIENCE {
        sleep(PAUSE);
    }
}

/// What Envoys do with the newest decisions.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Followers {
    /// None is connected.
    None,
    /// All run them.
    All,
    /// These do not, in part because they are cut off.
    AllBut(Vec<String>),
    /// The controller does not answer any more.
    Unknown,
}

impl Followers {
    /// Waits a moment for the Envoys that are connected.
    pub(crate) fn wait(client: &ControllerClient) -> Self {
        let mut found = Self::Unknown;
        wait_until(|| {
            let answer = client.envoys();
            let is_done;
            (found, is_done) = answer.map_or((Self::Unknown, false), |it| Self::of(&it));
            is_done
        });
        found
    }

    /// Those in an answer, and whether there is nobody to wait for.
    fn of(answer: &EnvoyList) -> (Self, bool) {
        let of_presence = |presence| {
            answer
                .envoys
                .iter()
                .filter(move |it| it.envoy.presence == presence)
        };
        let is_behind = |view: &&EnvoyView| view.behind_since.is_some();
        let names = |view: &EnvoyView| escaped(&view.envoy.id.name).into_owned();
        let late: Vec<String> = of_presence(Presence::Serving)
            .filter(is_behind)
            .map(names)
            .collect();
        let cut_off = of_presence(Presence::Silent).filter(is_behind).map(names);
        let is_done = late.is_empty();
        let behind: Vec<String> = late.into_iter().chain(cut_off).collect();
        let followers = match behind.is_empty() {
            false => Self::AllBut(behind),
            true if of_presence(Presence::Serving).next().is_none() => Self::None,
            true => Self::All,
        };
        (followers, is_done)
    }

    /// The names of those that do not follow. `null` when that is not known.
    pub(crate) fn behind(&self) -> Value {
        match self {
            Self::AllBut(names) => names.as_slice().into(),
            Self::None | Self::All => Value::Array(Vec::new()),
            Self::Unknown => Value::Null,
        }
    }

    /// The same for people.
    pub(crate) fn text(&self) -> String {
        match self {
            Self::None => "no Envoy is connected".to_owned(),
            Self::All => "all Envoys updated".to_owned(),
            Self::AllBut(names) => format!(
                "Envoys not updated yet: {}; see `ombre envoys`",
                names.join(", ")
            ),
            Self::Unknown => "propagation status unknown, see `ombre envoys`".to_owned(),
        }
    }
}

#[cfg(test)]
mod tests {
    use ombre_delivery::testing::envoy_view;

    use super::*;

    #[test]
    fn envoys_that_do_not_follow_are_named() {
        let envoy = |name, presence, is_behind: bool| EnvoyView {
            behind_since: is_behind.then(|| "2026-01-01T00:00:00Z".to_owned()),
            ..envoy_view(name, presence)
        };
        let fine = envoy("a", Presence::Serving, false);
        let behind =
            |names: &[&str]| Followers::AllBut(names.iter().map(|it| (*it).to_owned()).collect());
        for (name, envoys, expected) in [
            ("none", vec![], (Followers::None, true)),
            (
                "gone",
                vec![envoy("b", Presence::Left, true)],
                (Followers::None, true),
            ),
            ("all", vec![fine.clone()], (Followers::All, true)),
            (
                "late",
                vec![fine.clone(), envoy("b", Presence::Serving, true)],
                (behind(&["b"]), false),
            ),
            (
                "cut off",
                vec![fine, envoy("b", Presence::Silent, true)],
                (behind(&["b"]), true),
            ),
        ] {
            assert_eq!(Followers::of(&EnvoyList { envoys }), expected, "{name}");
        }
    }
}
