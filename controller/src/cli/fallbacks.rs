//! The addresses after the first in `--controller A,B,C`.

use clap::{ArgMatches, Command, FromArgMatches};
use reqwest::Url;

/// The controllers to try when the first does not answer. Flatten it before the field `controller`, which takes the first
/// address and removes the others.
#[derive(Clone, Debug, Default)]
pub(crate) struct Fallbacks(pub Vec<Url>);

impl FromArgMatches for Fallbacks {
    fn from_arg_matches(matches: &ArgMatches) -> Result<Self, clap::Error> {
        let all = matches.get_many::<Url>("controller").into_iter().flatten();
        Ok(Self(all.skip(1).cloned().collect()))
    }

    fn update_from_arg_matches(&mut self, matches: &ArgMatches) -> Result<(), clap::Error> {
        *self = Self::from_arg_matches(matches)?;
        Ok(())
    }
}

impl clap::Args for Fallbacks {
    fn augment_args(command: Command) -> Command {
        command
    }

    fn augment_args_for_update(command: Command) -> Command {
        command
    }
}
