//! `OMBRE_EXPECT`: a pipeline's command line is fixed, so a commit declares its changes through the environment.

use std::env::{self, VarError};

use anyhow::{Context, ensure};
use ombre_plan::outcomes::ExpectedChange;

use super::args::ReleaseArgs;
use crate::cli::output::OutputFormat;

const VARIABLE: &str = "OMBRE_EXPECT";

impl ReleaseArgs {
    /// These arguments with the variable's changes, if they release a build. A way back never depends on the variable.
    pub(super) fn with_declared_changes(&self, output: OutputFormat) -> anyhow::Result<Self> {
        let mut args = self.clone();
        if self.step.undo || self.step.stable.is_some() {
            return Ok(args);
        }
        let text = match env::var(VARIABLE) {
            Err(VarError::NotPresent) => return Ok(args),
            text => text.context(VARIABLE)?,
        };
        let changes = ExpectedChange::parse_lines(&text).context(VARIABLE)?;
        // A script learns of a mistake before it deploys, and declares the changes with its next command.
        if self.step.idle {
            return Ok(args);
        }

        let expect = &mut args.step.expect;
        for change in changes {
            if self.supervise.is_none() {
                output.remark(format_args!(
                    "{}: {VARIABLE} declares `{change}`",
                    self.service
                ));
            }
            if !expect.iter().any(|it| it.parse().as_ref() == Ok(&change)) {
                expect.push(change.to_string());
            }
        }
        ensure!(
            expect.len() <= ExpectedChange::MOST,
            "`--expect` and {VARIABLE} declare {} changes, and the limit is {}: combine them, like `GET /legacy/** 404`",
            expect.len(),
            ExpectedChange::MOST
        );
        Ok(args)
    }
}
