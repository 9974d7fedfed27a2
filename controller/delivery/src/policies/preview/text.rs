//! A preview for people.

use std::fmt::{self, Display, Formatter};

use ombre_language::changes::{ChangeKind, FieldChange, Shares, UserChanges};
use ombre_plan::share::Share;
use ombre_runtime::terminal::escaped;

use super::{Preview, ReleaseChange, ReleaseEffect, ServicePreview};

/// The most fields of one service that are listed.
const MOST_FIELDS: usize = 20;

impl Display for Preview {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        for service in &self.services {
            writeln!(f, "{service}")?;
        }
        if !self.other.is_empty() {
            writeln!(f, "shared settings")?;
            fields(f, &self.other)?;
            writeln!(f)?;
        }
        for file in &self.new_files {
            writeln!(
                f,
                "{file} is new: add it to `ombre serve --policy` to activate it"
            )?;
        }
        for warning in &self.warnings {
            writeln!(f, "warning: {warning}")?;
        }
        match self.services.len() {
            _ if !self.changes => write!(f, "no changes"),
            0 => write!(f, "no service changes, but shared settings do"),
            1 => write!(f, "1 service changes"),
            count => write!(f, "{count} services change"),
        }
    }
}

impl Display for ServicePreview {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        let Self {
            change,
            release,
            by_itself,
        } = self;
        let kind = match change.change {
            ChangeKind::Added => "is added",
            ChangeKind::Removed => "is removed: its requests go to Envoy's default cluster",
            ChangeKind::Changed => "changes",
        };
        writeln!(f, "{} {kind}", change.service)?;
        if change.change == ChangeKind::Changed {
            fields(f, &change.fields)?;
        }
        for audience in &change.audiences {
            writeln!(f, "  audience: {}", escaped(audience))?;
        }
        if let Some(release) = release {
            writeln!(f, "  release: {}", Sentence(&change.service, release))?;
        }
        if let Some(users) = &change.users {
            writeln!(f, "  users: {}", Moved(users))?;
        }
        if let Some(by_itself) = by_itself {
            writeln!(f, "  strategy: {by_itself}")?;
        }
        Ok(())
    }
}

fn fields(f: &mut Formatter<'_>, changes: &[FieldChange]) -> fmt::Result {
    for FieldChange {
        field,
        before,
        after,
    } in changes.iter().take(MOST_FIELDS)
    {
        let field = escaped(field);
        match (
            before.as_deref().map(escaped),
            after.as_deref().map(escaped),
        ) {
            (Some(before), Some(after)) => writeln!(f, "  ~ {field}: {before} -> {after}")?,
            (None, Some(after)) => writeln!(f, "  + {field}: {after}")?,
            (Some(before), None) => writeln!(f, "  - {field}: {before}")?,
            (None, None) => {}
        }
    }
    match changes.len().saturating_sub(MOST_FIELDS) {
        0 => Ok(()),
        1 => writeln!(f, "  and 1 more field"),
        more => writeln!(f, "  and {more} more fields"),
    }
}

/// What happens to the release of a service.
struct Sentence<'a>(&'a str, &'a ReleaseChange);

impl Display for Sentence<'_> {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        let Self(service, release) = self;
        let candidate = &release.candidate;
        let [before, after] =
            [release.share_before, release.share_after].map(Option::unwrap_or_default);
        match release.effect {
            ReleaseEffect::Waits | ReleaseEffect::FollowsEdit
                if release.no_host && after == Share::ZERO =>
            {
                write!(
                    f,
                    "{candidate} waits at {after} until it has a healthy host"
                )
            }
            ReleaseEffect::PendingEdit if release.no_host => {
                write!(f, "{candidate} stays at {after}, and has no healthy host")
            }
            ReleaseEffect::Begins => write!(f, "{candidate} starts at {after}"),
            ReleaseEffect::GoesOn => {
                write!(f, "{candidate} resumes at {after}")
            }
            ReleaseEffect::Waits => write!(
                f,
                "{candidate} waits at {after}, because the previous release is paused or locked: run `ombre resume {service}` or `ombre unlock {service}` to start it"
            ),
            ReleaseEffect::Ends => write!(f, "the release of {candidate} ends at {before}"),
            ReleaseEffect::FollowsEdit => write!(f, "{candidate} weight {before} -> {after}"),
            ReleaseEffect::PendingEdit => write!(
                f,
                "{candidate} stays at {after}, because its release controls the weight: run `ombre follow-policy {service}` to apply {}",
                release.pending_weight.unwrap_or_default()
            ),
            ReleaseEffect::AfterFailBack => write!(
                f,
                "{candidate} is rolling back; the policy applies afterwards"
            ),
            ReleaseEffect::Unchanged => write!(f, "{candidate} stays at {after}"),
        }
    }
}

/// Who gets something else, in a sentence.
pub(in crate::policies) struct Moved<'a>(pub(in crate::policies) &'a UserChanges);

impl Display for Moved<'_> {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        let Self(users) = self;
        if users.other_version == 0.0 && users.other_group == 0.0 {
            return write!(f, "no user changes version or group");
        }
        let version = About(users.other_version);
        write!(f, "{version} change version")?;
        changed(f, &users.versions)?;
        if users.other_group > 0.0 {
            write!(f, ", {} change group", About(users.other_group))?;
            changed(f, &users.groups)?;
        }
        Ok(())
    }
}

fn changed<'a>(
    f: &mut Formatter<'_>,
    shares: impl IntoIterator<Item = (&'a String, &'a Shares)>,
) -> fmt::Result {
    let shares = shares.into_iter();
    let shares = shares.map(|(name, Shares { before, after })| {
        format!("{name} {} -> {}", About(*before), About(*after))
    });
    write!(f, " ({})", shares.collect::<Vec<_>>().join(", "))
}

/// A share of a sample, as exact as it is.
struct About(f64);

impl Display for About {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        match self.0 {
            0.0 => write!(f, "0%"),
            small if small < 1.0 => write!(f, "{small:.1}%"),
            share => write!(f, "{share:.0}%"),
        }
    }
}
