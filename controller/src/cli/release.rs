//! `ombre release`: the whole life cycle of a build around a deploy command, or one step of it.

mod args;
mod deployment;
mod pipeline;
mod readiness;
mod sender;

use super::exit::Ended;
use super::output::OutputFormat;
pub use args::ReleaseArgs;
use pipeline::Pipeline;
use sender::{TimedOut, is_overtaken};

pub(super) fn run(args: &ReleaseArgs, output: OutputFormat) -> anyhow::Result<Ended> {
    Pipeline::new(args, output)?.run().or_else(|error| {
        let ended = if error.is::<TimedOut>() {
            Ended::TimeUp
        } else if is_overtaken(&error) {
            Ended::Otherwise
        } else {
            return Err(error);
        };
        OutputFormat::Text.remark(output.error(&error));
        Ok(ended)
    })
}
