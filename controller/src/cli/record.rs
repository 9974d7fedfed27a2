//! `ombre record`: writes the input of a running release loop to a file, for `ombre simulate`.

use std::fs;
use std::io::Write;
use std::path::PathBuf;

use anyhow::Context;
use serde_json::json;

use super::controller_client::{ControllerArgs, ControllerClient};
use super::output::OutputFormat;

/// `ombre record`.
#[derive(Clone, Debug, clap::Args)]
pub(crate) struct RecordArgs {
    /// The controller.
    #[command(flatten)]
    pub at: ControllerArgs,
    /// The file to append to.
    #[arg(long, value_name = "FILE")]
    pub recording: PathBuf,
}

/// Appends the recording line by line until the controller stops or the command is interrupted.
pub(crate) fn run(args: &RecordArgs, output: OutputFormat) -> anyhow::Result<()> {
    let client = ControllerClient::new(&args.at)?;
    let path = args.recording.display().to_string();
    let mut file = fs::OpenOptions::new()
        .append(true)
        .create(true)
        .open(&args.recording)
        .with_context(|| format!("`{path}` cannot be written"))?;
    output.remark(format_args!("recording to `{path}`; press Ctrl-C to stop"));
    let mut events = RecordingEvents::default();
    let mut lines: u64 = 0;
    client.follow("/v1/events?recording=true", |part| {
        for line in events.read(part) {
            writeln!(file, "{line}").with_context(|| format!("`{path}`"))?;
            lines += 1;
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
