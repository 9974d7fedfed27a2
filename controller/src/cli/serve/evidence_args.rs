//! The credentials for the store of `--evidence-promql`.

use std::path::PathBuf;

use ombre_evidence::guardrails::StoreFiles;

/// What the store of the evidence wants to see.
#[derive(Clone, Debug, Default, clap::Args)]
pub(crate) struct EvidenceFileArgs {
    /// A file containing the bearer token for `--evidence-promql`. Reread for every query.
    #[arg(long, value_name = "FILE", env = "OMBRE_EVIDENCE_TOKEN_FILE")]
    #[arg(
        requires = "evidence_promql",
        conflicts_with = "evidence_password_file"
    )]
    evidence_token_file: Option<PathBuf>,
    /// A file containing `user:password` for `--evidence-promql`. Reread for every query.
    #[arg(long, value_name = "FILE", env = "OMBRE_EVIDENCE_PASSWORD_FILE")]
    #[arg(requires = "evidence_promql")]
    evidence_password_file: Option<PathBuf>,
    /// A file of extra headers for `--evidence-promql`, one per line, such as `X-Scope-OrgID: shop`. Reread for every
    /// query.
    #[arg(long, value_name = "FILE", env = "OMBRE_EVIDENCE_HEADERS_FILE")]
    #[arg(requires = "evidence_promql")]
    evidence_headers_file: Option<PathBuf>,
}

impl From<EvidenceFileArgs> for StoreFiles {
    fn from(args: EvidenceFileArgs) -> Self {
        Self {
            token: args.evidence_token_file,
            password: args.evidence_password_file,
            headers: args.evidence_headers_file,
        }
    }
}
