//! `ombre record`: writes the input of a running release loop to a file, for `ombre simulate`.

use std::fs;
use std::io::Write;
use std::path::PathBuf;

use anyhow::Context;
use clap::builder::ArgPredicate::IsPresent;
use serde_json::json;

use super::controller_client::{ControllerArgs, ControllerClient};
use super::output::OutputFormat;
use crate::api::deprecated::evidence;

/// `ombre record`.
#[derive(Clone, Debug, clap::Args)]
pub(crate) struct RecordArgs {
    /// The controller.
    #[command(flatten)]
    pub at: ControllerArgs,
    /// The file to append to.
    #[arg(
        long,
        value_name = "FILE",
        required = false,
        required_unless_present = "evidence"
    )]
    #[arg(default_value_if("evidence", IsPresent, "-"))]
    pub recording: PathBuf,
    /// Deprecated: use `--recording`. Records only each release's statistics, without commands.
    #[arg(long, value_name = "FILE", conflicts_with = "recording")]
    pub evidence: Option<PathBuf>,
}

/// Appends the recording line by line until the controller stops or the command is interrupted.
pub(crate) fn run(args: &RecordArgs, output: OutputFormat) -> anyhow::Result<()> {
    let client = ControllerClient::new(&args.at)?;
    let target = args.evidence.as_ref().unwrap_or(&args.recording);
    let path = target.display().to_string();
    let mut file = fs::OpenOptions::new()
        .append(true)
        .create(true)
        .open(target)
        .with_context(|| format!("`{path}` cannot be written"))?;
    output.remark(format_args!("recording to `{path}`; press Ctrl-C to stop"));
    let mut events = RecordingEvents::default();
    let mut lines: u64 = 0;
    client.follow("/v1/events?recording=true", |part| {
        for recorded in events.read(part) {
            let converted = match args.evidence {
                Some(_) => evidence::lines(&recorded)?,
                None => vec![recorded],
            };
            for line in converted {
                writeln!(file, "{line}").with_context(|| format!("`{path}`"))?;
                lines += 1;
            }
        }
        Ok(())
    })?;
    let answer = json!({ "file": path, "lines": lines });
    output.print(
        &answer,
        format_args!("the controller has stopped: {lines} lines in `{path}`"),
    )
}

/// Reads server-sent events and keeps those of the recording.
#[derive(Default)]
struct RecordingEvents {
    unread: Vec<u8>,
    is_recording: bool,
}

impl RecordingEvents {
    /// The data of each line of the recording that ends in this chunk.
    fn read(&mut self, chunk: &[u8]) -> Vec<String> {
        self.unread.extend_from_slice(chunk);
        let mut found = Vec::new();
        while let Some(end) = self.unread.iter().position(|byte| *byte == b'\n') {
            let line: Vec<u8> = self.unread.drain(..=end).collect();
            let line = String::from_utf8_lossy(&line);
            let line = line.trim_end();
            if let Some(kind) = line.strip_prefix("event:") {
                self.is_recording = kind.trim() == "recording";
            } else if let Some(data) = line.strip_prefix("data:")
                && self.is_recording
            {
                found.push(data.trim().to_owned());
            } else if line.is_empty() {
                self.is_recording = false;
            }
        }
        found
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn chunks_are_joined_and_other_events_left_out() {
        let text = "event: transition\ndata: {\"a\":1}\n\nevent: recording\ndata: {\"b\":2}\n\n: keep-alive\n\n";
        for cut in 0..text.len() {
            let mut events = RecordingEvents::default();
            let (first, second) = text.as_bytes().split_at(cut);
            let mut found = events.read(first);
            found.extend(events.read(second));
            assert_eq!(found, ["{\"b\":2}"], "{cut}");
        }
    }
}
