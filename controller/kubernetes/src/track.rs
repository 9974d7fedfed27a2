//! Follows a stable and a candidate Deployment, and decides whether the policy has a rollout. The release loop decides
//! its share.

use ombre_release::samples::Sum;
use serde::{Deserialize, Serialize};
use sha2::{Digest, Sha256};

use crate::deployment::{Deployment, Rollout};

/// Where a pair of Deployments stands. It is stored with the policy that follows from it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Track {
    /// The stable Deployment serves all. A candidate with this revision is no new build, also after the stable
    /// Deployment has moved on. For a workload, this is the stable build's ID.
    Settled(Option<String>),
    /// The candidate has a new build, and not all of its pods run it yet.
    Waiting(Build),
    /// The policy releases this build.
    Releasing(Build),
}

/// One attempt to release a pod template.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Build {
    pub(crate) revision: String,
    pub(crate) image: String,
    /// The start of the Release's uid, and the candidate's generation when the template appeared.
    pub(crate) attempt: String,
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(crate) is_urgent: bool,
    /// The changes that the template of a workload declares.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(crate) changes: Vec<String>,
    /// For a workload, the ID of the stable build.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) stable: Option<String>,
    /// The stable pods' recent requests when its first pod started. A pod opens its connections before its first request.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) stable_at_start: Option<Sum>,
    /// Whether it has the default safeguards. A release that began without them keeps its settings.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(crate) has_safeguards: bool,
}

/// The Deployments of a Release, if they exist.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Pair<'d> {
    pub(crate) stable: Option<&'d Deployment>,
    pub(crate) candidate: Option<&'d Deployment>,
}

impl Build {
    fn of(candidate: &Deployment, uid: &str) -> Self {
        Self {
            revision: candidate.revision.clone(),
            image: candidate.image.clone(),
            attempt: format!("{uid:.4}{}", candidate.generation),
            is_urgent: false,
            changes: Vec::new(),
            stable: None,
            stable_at_start: None,
            has_safeguards: false,
        }
    }

    /// Its id as a number that JSON keeps exact.
    pub(crate) fn serial(&self) -> u64 {
        Sha256::digest(self.id())
            .into_iter()
            .take(6)
            .fold(0, |number, byte| number << 8 | u64::from(byte))
    }

    /// Its `build_id`. A template that comes back is another build, or it would resume with the share that it once had.
    pub(crate) fn id(&self) -> String {
        format!("{}-{}", self.revision, self.attempt)
    }
}

impl Default for Track {
    fn default() -> Self {
        Self::Settled(None)
    }
}

impl Track {
    /// One step. A build never follows another directly: the policy between them returns all users to stable.
    pub(crate) fn next(&self, pair: Pair<'_>, uid: &str) -> Self {
        let Some(candidate) = pair.candidate else {
            return self.withdrawn();
        };
        let is_known = self.revision() == Some(&candidate.revision);
        let equal = pair.stable.filter(|it| it.revision == candidate.revision);
        match self {
            Self::Releasing(_) if pair.is_stranded() => self.clone(),
            Self::Releasing(_) if is_known => match equal {
                Some(stable) if stable.rollout == Rollout::Complete => pair.settled(),
                _ if candidate.rollout == Rollout::ScaledToZero => self.withdrawn(),
                _ => self.clone(),
            },
            _ if equal.is_some() => pair.settled(),
            _ if !is_known => Self::Waiting(Build::of(candidate, uid)),
            Self::Waiting(build)
                if candidate.rollout == Rollout::Complete && !pair.is_stranded() =>
            {
                Self::Releasing(build.clone())
            }
            _ => self.clone(),
        }
    }

    fn withdrawn(&self) -> Self {
        match self {
            Self::Releasing(build) => Self::Waiting(build.clone()),
            Self::Settled(_) | Self::Waiting(_) => self.clone(),
        }
    }

    fn revision(&self) -> Option<&String> {
        match self {
            Self::Settled(revision) => revision.as_ref(),
            Self::Waiting(build) | Self::Releasing(build) => Some(&build.revision),
        }
    }
}

impl Pair<'_> {
    /// Whether the candidate's users have nowhere to go.
    pub(crate) fn is_stranded(self) -> bool {
        !self.stable.is_some_and(|it| it.has_available_pods)
    }

    fn settled(self) -> Track {
        Track::Settled(self.candidate.map(|it| it.revision.clone()))
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;
    use crate::testing::deployment;

    /// The track after each pair of Deployments, which are written as for [`deployment`].
    fn follow(steps: &[[&str; 2]]) -> Vec<Track> {
        let mut track = Track::default();
        let tracks = (1..).zip(steps).map(|(generation, pair)| {
            let [stable, candidate] = pair.map(|it| deployment(it, generation));
            let (stable, candidate) = (stable.as_ref(), candidate.as_ref());
            track = track.next(Pair { stable, candidate }, "");
            track.clone()
        });
        tracks.collect()
    }

    fn shown(track: &Track) -> String {
        match track {
            Track::Settled(_) => "-".to_owned(),
            Track::Waiting(build) => format!("({}{})", build.image, build.attempt),
            Track::Releasing(build) => format!("{}{}", build.image, build.attempt),
        }
    }

    #[test]
    fn deployments_begin_and_finish_a_release() {
        for (name, steps, expected) in [
            ("whole life", "a,a a,b~ a,b b~,b b,b", "- (b2) b2 b2 -"),
            ("adopted with a candidate", "a,b a,b", "(b1) b1"),
            ("candidate scales", "a,b a,b a,b~ a,b!", "(b1) b1 b1 b1"),
            (
                "candidate scales to zero",
                "a,b a,b a,b0 a,b",
                "(b1) b1 (b1) b1",
            ),
            ("candidate is deleted", "a,b a,b a, a,b", "(b1) b1 (b1) b1"),
            ("next build", "a,b a,b a,c a,c", "(b1) b1 (c3) c3"),
            (
                "next build while finishing",
                "a,b a,b b~,b b~,c~ b,c",
                "(b1) b1 b1 (c4) c4",
            ),
            (
                "stable cannot serve the users",
                "a,b a,b a0,c! a!,c a~,c",
                "(b1) b1 b1 b1 (c5)",
            ),
            ("reverted", "a,b a,b a,a~", "(b1) b1 -"),
            (
                "build comes back",
                "a,b b,b b,c c,c c,b c,b",
                "(b1) - (c3) - (b5) b5",
            ),
            ("hotfix of stable", "a,a b~,a b,a", "- - -"),
            ("both change", "a,a a,b~ b~,b~ b,b", "- (b2) - -"),
            ("stable is not there yet", ",b a!,b a,b", "(b1) (b1) b1"),
        ] {
            let steps = steps
                .split(' ')
                .map(|it| it.split_once(',').unwrap().into());
            let tracks = follow(&Vec::from_iter(steps));
            let found = Vec::from_iter(tracks.iter().map(shown)).join(" ");
            assert_eq!(found, expected, "{name}");
        }
    }

    proptest! {
        #[test]
        fn only_complete_builds_get_users(steps in prop::collection::vec(["([abc][~!0]?)?"; 2], 1..30)) {
            let steps = Vec::from_iter(steps.iter().map(|pair| pair.each_ref().map(String::as_str)));
            let tracks = follow(&steps);
            let before = [Track::default()].into_iter().chain(tracks.clone());
            for ((before, track), [stable, candidate]) in before.zip(&tracks).zip(steps) {
                let Track::Releasing(build) = track else { continue };
                if before != *track {
                    prop_assert_eq!(before, Track::Waiting(build.clone()));
                    prop_assert_eq!(candidate, &build.image);
                }
                let cannot_serve = stable.is_empty() || stable.ends_with(['!', '0']);
                prop_assert!(candidate.starts_with(&build.image) || cannot_serve);
            }
        }
    }
}
