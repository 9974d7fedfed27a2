//! `ombre release`: the whole life cycle of a build around a deploy command, or one step of it.

mod args;
mod deployment;
mod pipeline;
mod sender;

use super::exit::Ended;
use super::output::OutputFormat;
pub use args::ReleaseArgs;
use pipeline::Pipeline;
use sender::TimedOut;

pub(super) fn run(args: &ReleaseArgs, output: OutputFormat) -> anyhow::Result<Ended> {
    match Pipeline::new(args, output)?.run() {
        Err(error) if error.is::<TimedOut>() => {
            OutputFormat::Text.remark(output.error(&error));
            Ok(Ended::TimeUp)
        }
        ended => ended,
    }
}
