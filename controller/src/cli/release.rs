//! `ombre release`: the whole life cycle of a build around a deploy command, or one step of it.

mod args;
mod cancel;
mod command;
mod declared;
mod job;
mod pipeline;
mod readiness;
mod rerun;
mod sender;
mod smoke;
mod supervisor;

use std::process;

use super::exit::Ended;
use super::interrupts::{Interrupted, exit_code};
use super::output::OutputFormat;
pub(crate) use args::ReleaseArgs;
use pipeline::Pipeline;
use sender::{TimedOut, is_dismissed};

pub(super) fn run(args: &ReleaseArgs, output: OutputFormat) -> anyhow::Result<Ended> {
    if args.step.cancel {
        return cancel::run(args, output);
    }
    let args = &args.with_declared_changes(output)?;
    let pipeline = Pipeline::new(args, output)?;
    if let Some(supervision) = &args.supervise {
        process::exit(supervisor::run(pipeline.sender, supervision, output)?);
    }
    let result = match args.step.deploy.is_empty() {
        true => pipeline.run_step(),
        false => job::run(pipeline),
    };
    result.or_else(|error| {
        if let Some(Interrupted(signal)) = error.downcast_ref() {
            output.warn(format_args!(
                "interrupted: a build that has users keeps them, but nothing deploys it further. See `ombre status {}`, and run this command again to finish it",
                args.service
            ));
            process::exit(exit_code(signal.as_raw()));
        }
        let ended = if error.is::<TimedOut>() {
            Ended::TimeUp
        } else if is_dismissed(&error) {
            Ended::Otherwise
        } else {
            return Err(error);
        };
        OutputFormat::Text.remark(output.error(&error));
        Ok(ended)
    })
}
