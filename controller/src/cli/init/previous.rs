//! Decides what becomes of an earlier run's output. No hand edit is lost silently.

use std::fs;

use anyhow::ensure;
use ombre_envoy::flags::Flags;
use ombre_envoy::installation::{Form, Installation};
use ombre_envoy::model::Model;

use super::draft::{Draft, Generator};
use crate::envoy_files::checksums::Checksums;
use crate::envoy_files::directory::Directory;
use crate::envoy_files::source::Source;
use crate::envoy_files::{NewFile, secret};

pub(super) struct Previous {
    /// The output that stems from the given configuration, unless it is that configuration.
    copy: Option<Source>,
    sums: Checksums,
    /// Whether the original or the flags have changed since.
    is_outdated: bool,
}

impl Previous {
    /// Also adds the typed flags to those of the directory.
    pub(super) fn find(directory: &mut Directory, given: &Source, typed: &Flags) -> Self {
        let mut sums = Checksums::read(directory);
        let output = directory.output();
        let is_known = given
            .files
            .first()
            .is_some_and(|it| sums.has_original(directory, it));
        let original = Model::of(&given.configuration);
        let envoy_dir = directory
            .flags
            .envoy_dir
            .as_ref()
            .or(typed.envoy_dir.as_ref());
        let copy = Source::read(&output, envoy_dir.map(AsRef::as_ref)).ok();
        let copy =
            copy.filter(|it| is_known || Model::of(&it.configuration).may_stem_from(&original));
        let mut is_outdated = !is_known || !sums.outdated(directory).is_empty();
        if let Some(copy) = &copy
            && sums.is_empty()
        {
            recover_flags(directory, copy, typed);
            is_outdated = given.edited(copy) >= copy.edited(given);
        } else if copy.is_none() && !is_known {
            sums = Checksums::default();
        }
        // A policy can be applied to an edited copy.
        if !typed.policy.is_empty() {
            directory.flags.policy.clone_from(&typed.policy);
        }
        let flags = typed.over(&directory.flags);
        is_outdated |= flags != directory.flags;
        directory.flags = flags;
        Self {
            copy: if given.has(&output) { None } else { copy },
            sums,
            is_outdated,
        }
    }

    /// That of the copy, or else a new one.
    pub(super) fn secret(&self) -> anyhow::Result<String> {
        let kept = self.copy.as_ref().map(|copy| installation(copy).secret);
        kept.filter(|it| !it.is_empty()).map_or_else(secret, Ok)
    }

    /// Regenerates the output. If that would lose something, it updates the copy in place or refuses.
    pub(super) fn choose<'p>(
        &'p self,
        generator: &Generator<'p>,
        given: &'p Source,
    ) -> anyhow::Result<Draft<'p>> {
        let Generator {
            args, directory, ..
        } = generator;
        let has_ombre = Model::of(&given.configuration)
            .own_filters()
            .next()
            .is_some();
        let copy = if given.files.is_empty() {
            None
        } else {
            self.copy.as_ref()
        };
        let installed = if has_ombre {
            given
        } else {
            copy.unwrap_or(given)
        };
        if args.remove {
            return generator.remove(installed);
        } else if args.convert && !has_ombre {
            return generator.adopt(installed, &directory.flags);
        }
        let fresh = generator.adopt(given, &directory.flags)?;
        let edited = self.sums.edited(directory);
        let is_intact = edited.is_none() && !self.sums.is_empty();
        let is_replaceable = generator.options.force || is_intact && self.is_outdated;
        let (Some(copy), false) = (copy, is_replaceable) else {
            return Ok(fresh);
        };
        let mut kept = generator.adopt(copy, &Flags::default())?;
        let lost = kept
            .routes
            .iter()
            .find(|(name, count)| fresh.routes.get(*name) < Some(count));
        let original = &given.name;
        let output = &copy.name;
        let problem = match (edited, lost) {
            _ if fresh.result.is_equivalent(&kept.result) => return Ok(fresh),
            (Some(path), _) => format!(
                "`{}` was edited by hand: move the edit to the original or to a flag",
                path.display()
            ),
            (None, Some((service, _))) if is_intact => format!(
                "routes of `{original}` no longer lead to the default cluster of {service}: update them"
            ),
            _ if is_intact || self.is_outdated && delivery(&fresh) >= delivery(&kept) => {
                return Ok(fresh);
            }
            _ => format!(
                "`{output}` differs from what `{original}` gives: move any hand edit to the original or to a flag"
            ),
        };
        let advice = format!("{problem}, and regenerate the output with --force");
        ensure!(!self.is_outdated, "nothing was written, because {advice}");
        kept.warnings.push(format!(
            "{advice}. This run starts from `{output}`, and ignores `{original}`"
        ));
        Ok(kept)
    }

    /// Lets the draft replace earlier copies, with a backup of those that may have edits, and records its checksums.
    pub(super) fn protect(
        &self,
        generator: &Generator<'_>,
        draft: &mut Draft<'_>,
    ) -> anyhow::Result<()> {
        let directory = generator.directory;
        let source = draft.copies.source;
        let is_in_place = source.has(&directory.output());
        let mut sums = Checksums::default();
        if is_in_place {
            sums.clone_from(&self.sums);
            draft.warnings.extend(sums.outdated(directory));
        }
        for file in &mut draft.copies.files {
            let is_intact = self.sums.is_intact(directory, &file.path);
            let is_earlier = is_intact || self.copy.as_ref().is_some_and(|it| it.has(&file.path));
            // A running Envoy does not show comments and secrets.
            file.may_exist |= generator.options.force || is_earlier && !source.files.is_empty();
            if is_intact || !is_in_place {
                sums.add_copy(directory, file);
            }
            if let Ok(bytes) = fs::read(&file.path)
                && !is_intact
                && bytes != file.bytes
            {
                let mut backup = NewFile::replacing(file.path.clone(), bytes);
                backup.path.add_extension("bak");
                draft.warnings.push(format!(
                    "`{}` may have had hand edits, and is kept as `{}`",
                    file.path.display(),
                    backup.path.display()
                ));
                draft.others.push(backup);
            }
        }
        for path in &draft.copies.originals {
            sums.add_original(directory, path);
        }
        if !generator.args.remove {
            draft.others.extend(directory.flags_file()?);
            draft.others.push(sums.file(directory)?);
        }
        Ok(())
    }
}

fn installation(source: &Source) -> Installation {
    Installation::default().keeping(&Model::of(&source.configuration))
}

/// Up to 5e5d1f5, the socket and the form were remembered only by the output.
fn recover_flags(directory: &mut Directory, copy: &Source, typed: &Flags) {
    let Installation { socket, form, .. } = installation(copy);
    directory.flags.twins |= form == Form::Twins;
    if socket.is_empty() {
        directory.flags.local_socket.clone_from(&typed.local_socket);
    } else {
        directory.flags.local_socket = Some(directory.relative(&copy.locate(&socket)));
    }
}

/// Whether it has a remote controller, and a poller. Up to 5e5d1f5, the manual asked for these as hand edits.
fn delivery(draft: &Draft<'_>) -> (bool, bool) {
    let model = Model::of(&draft.result);
    (
        Installation::default().keeping(&model).socket.is_empty(),
        model.poller.is_some(),
    )
}
