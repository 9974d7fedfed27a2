//! Decides what becomes of an earlier run's output. No hand edit is lost silently.

use std::fs;
use std::path::Path;

use anyhow::ensure;
use ombre_delivery::envoy_files::checksums::Checksums;
use ombre_delivery::envoy_files::directory::{Directory, SOCKET};
use ombre_delivery::envoy_files::source::Source;
use ombre_delivery::envoy_files::{NewFile, secret};
use ombre_envoy::dropped;
use ombre_envoy::flags::{Flags, Unmanaged};
use ombre_envoy::installation::Installation;
use ombre_envoy::model::Model;
use ombre_envoy::removed_setup::RemovedSetup;

use super::draft::{Draft, Generator};

pub(super) struct Previous {
    /// The output that stems from the given configuration, unless it is that configuration.
    copy: Option<Source>,
    sums: Checksums,
    change: Change,
}

/// What has changed since the earlier run, apart from the policy.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Change {
    Nothing,
    Flags,
    Original,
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
        if directory.is_new() && !original.has_filter() && typed.policy.is_empty() {
            directory.flags.unmanaged = Some(Unmanaged::Skip);
        }
        // A policy can be applied to an edited copy.
        if !typed.policy.is_empty() {
            directory.flags.policy.clone_from(&typed.policy);
        }
        let flags = typed.over(&directory.flags);
        let change = if is_outdated {
            Change::Original
        } else if flags != directory.flags {
            Change::Flags
        } else {
            Change::Nothing
        };
        directory.flags = flags;
        Self {
            copy: if given.has(&output) { None } else { copy },
            sums,
            change,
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
        let original = Model::of(&given.configuration);
        let copy = if given.files.is_empty() {
            None
        } else {
            self.copy.as_ref()
        };
        // The output of 0.7.0's `--convert` stands in for its original, unless that has been edited since.
        let converted = copy
            .filter(|_| self.change != Change::Original && RemovedSetup::find(&original).is_some());
        if args.remove {
            let output = copy.filter(|_| !original.has_filter()).or(converted);
            return generator.remove(output.unwrap_or(given));
        }
        if let Some(converted) = converted {
            let mut draft = generator.adopt(converted, &directory.flags)?;
            draft.warnings.push(format!(
                "`{}` has a set-up that ombre no longer converts, so this run starts from `{}`: copy that over it before you edit it",
                given.name, converted.name
            ));
            return Ok(draft);
        }
        let fresh = generator.adopt(given, &directory.flags)?;
        let mut draft = match copy {
            Some(copy) if !generator.args.force => self.unless_lost(generator, fresh, copy)?,
            _ => fresh,
        };
        self.keep_adopted_routes(generator, &mut draft)?;
        Ok(draft)
    }

    /// Refuses a draft in which a route no longer follows the filter. With `--force`, it only warns.
    fn keep_adopted_routes(
        &self,
        generator: &Generator<'_>,
        draft: &mut Draft<'_>,
    ) -> anyhow::Result<()> {
        const EFFECT: &str =
            "releases, rollbacks and requested versions would no longer reach these routes";
        const FIX: &str = "undo that edit, or pass --force to leave them to Envoy";
        let earlier = self.copy.as_ref().map(|it| &it.configuration);
        let places = dropped::routes(earlier, &draft.result, &generator.directory.flags);
        let with_reason = |place: String| {
            let left = draft.left.iter().find(|it| it.starts_with(&place));
            left.cloned().unwrap_or(place)
        };
        let routes = Vec::from_iter(places.into_iter().map(with_reason));
        ensure!(
            routes.is_empty() || generator.args.force,
            "nothing was written, because {EFFECT}: {}; {FIX}",
            routes.join("; ")
        );
        draft
            .warnings
            .extend(routes.iter().map(|it| format!("no longer adopted: {it}")));
        Ok(())
    }

    fn unless_lost<'p>(
        &self,
        generator: &Generator<'p>,
        fresh: Draft<'p>,
        copy: &'p Source,
    ) -> anyhow::Result<Draft<'p>> {
        let kept = generator.adopt(copy, &Flags::default());
        let Some(problem) = self.loss(generator, &fresh, kept.as_ref().ok()) else {
            return Ok(fresh);
        };
        let advice = format!("{problem}, and regenerate the output with --force");
        ensure!(
            self.change == Change::Nothing,
            "nothing was written, because {advice}"
        );
        let mut kept = kept?;
        kept.warnings.push(format!(
            "{advice}. This run starts from `{}`, and ignores the original",
            copy.name
        ));
        Ok(kept)
    }

    /// What the `fresh` output would lose of the copy, which is `kept` after an update in place.
    fn loss(
        &self,
        generator: &Generator<'_>,
        fresh: &Draft<'_>,
        kept: Option<&Draft<'_>>,
    ) -> Option<String> {
        let is_kept =
            |draft: &Draft<'_>| kept.is_some_and(|it| it.result.is_equivalent(&draft.result));
        let original = fresh.copies.source;
        if is_kept(fresh) {
            return None;
        }
        if let Some(path) = self.sums.edited(generator.directory) {
            return Some(format!(
                "`{}` was edited by hand: move the edit to the original or to a flag",
                path.display()
            ));
        }
        if !self.sums.is_empty() {
            let (service, _) = kept?
                .routes
                .iter()
                .find(|(name, count)| fresh.routes.get(*name) < Some(count))?;
            return (self.change != Change::Original).then(|| format!("routes of `{}` no longer lead to the default cluster of {service}: update them", original.name));
        }
        // Without checksums, a difference is a hand edit unless the change explains it.
        let is_explained = match self.change {
            Change::Nothing => false,
            Change::Flags => generator
                .adopt(original, &Flags::default())
                .is_ok_and(|it| is_kept(&it)),
            Change::Original => kept.is_some_and(|kept| delivery(fresh) >= delivery(kept)),
        };
        (!is_explained).then(|| format!("the output differs from what `{}` gives: move any hand edit to the original or to a flag", original.name))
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
            file.may_exist |= generator.args.force || is_earlier && !source.files.is_empty();
            if is_intact || !is_in_place {
                sums.add_copy(directory, file);
            }
            if let Ok(bytes) = fs::read(&file.path)
                && !is_intact
                && bytes != file.bytes
            {
                let mut backup = NewFile::replacing(file.path.clone(), bytes);
                while backup.path.exists() {
                    backup.path.add_extension("bak");
                }
                draft.warnings.push(format!(
                    "`{}` may have had hand edits, and is kept as `{}`",
                    file.path.display(),
                    backup.path.display()
                ));
                draft.others.push(backup);
            }
        }
        // A canary or an API version follows its cluster, whose file may have no copy.
        let Flags {
            canary,
            api_version,
            ..
        } = &directory.flags;
        if !is_in_place && (!canary.is_empty() || !api_version.is_empty()) {
            draft.copies.originals.clone_from(&source.files);
        }
        for path in &draft.copies.originals {
            sums.add_original(directory, path);
        }
        if !generator.args.remove {
            let flags = directory.flags_file()?;
            sums.add_flags(directory, flags.as_ref());
            draft.others.extend(flags);
            draft.checksums = Some(sums.file(directory)?);
        }
        Ok(())
    }
}

fn installation(source: &Source) -> Installation {
    Installation::default().keeping(&Model::of(&source.configuration))
}

/// Up to 5e5d1f5, the socket was remembered only by the output.
fn recover_flags(directory: &mut Directory, copy: &Source, typed: &Flags) {
    let socket = installation(copy).socket;
    let filter = Model::of(&copy.configuration).filter_path().map(Path::new);
    if socket.is_empty() || filter.is_some_and(|it| it.with_file_name(SOCKET) == Path::new(&socket))
    {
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
