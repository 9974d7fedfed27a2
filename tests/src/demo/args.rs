//! The command line of the demo.

use std::path::PathBuf;

use clap::Parser;

use crate::binaries;

/// Starts a demo service behind Envoy, as `ombre init --canary` sets it up, with a second API version
/// and an experiment.
#[derive(Debug, Parser)]
pub struct Args {
    /// Where the policy to edit, the logs and the controller's state are put
    #[arg(long, default_value_os_t = binaries::workspace().join(".demo"))]
    pub(super) dir: PathBuf,
    /// Start with a copy of this policy instead, for a service `shop` on the clusters demo_v1 and demo_v2
    #[arg(long, value_name = "FILE")]
    pub(super) policy: Option<PathBuf>,
    /// Requests per second that the demo itself sends for different users, apart from its shoppers and the clients of v2; 0 for none at all
    #[arg(long, default_value_t = 100, value_parser = clap::value_parser!(u32).range(0..=1000))]
    pub(super) rate: u32,
    /// End after this many seconds
    #[arg(long, value_name = "N")]
    pub(super) seconds: Option<u64>,
    /// Run the five curl lines, and fail unless each shows what is printed beside it
    #[arg(long)]
    pub(super) check: bool,
    /// Start Envoy by `func-e run`
    #[arg(long, env = "FUNC_E", value_parser = clap::builder::FalseyValueParser::new())]
    pub(super) func_e: bool,
    /// Let Envoy get everything from the controller by xDS, instead of from a file
    #[arg(long, env = "XDS", value_parser = clap::builder::FalseyValueParser::new())]
    pub(super) xds: bool,
    /// Run the filter as a dynamic module
    #[arg(long, env = "NATIVE", value_parser = clap::builder::FalseyValueParser::new())]
    pub(super) native: bool,
    /// Start so many controllers, with one PostgreSQL and two Envoys
    #[arg(long, env = "HA", default_value_t = 1, value_parser = clap::value_parser!(u8).range(1..=5))]
    pub(super) controllers: u8,
}
