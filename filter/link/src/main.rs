//! `ombre-filter-link IN OUT`.

use std::env::args_os;

use anyhow::{Context, Result};

fn main() -> Result<()> {
    let mut paths = args_os().skip(1);
    let input = paths.next().context("no input named")?;
    let output = paths.next().context("no output named")?;
    ombre_filter_link::link(input.as_ref(), output.as_ref())
}
