//! The credentials for the store of `--evidence-promql`.

use std::path::PathBuf;

use crate::evidence::guardrails::StoreFiles;

/// What the store of the evidence wants to see.
#[derive(Clone, Debug, Default, clap::Args)]
pub struct EvidenceFileArgs {
    /// The file with the bearer token for `--evidence-promql`. This and the next two are read for every query.
    #[arg(long, value_name = "FILE", env = "OMBRE_EVIDENCE_TOKEN_FILE")]
    #[arg(
        requires = "evidence_promql",
        conflicts_with = "evidence_password_file"
    )]
    evidence_token_file: Option<PathBuf>,
    /// The file with `user:password` for it.
    #[arg(long, value_name = "FILE", env = "OMBRE_EVIDENCE_PASSWORD_FILE")]
    #[arg(requires = "evidence_promql")]
    evidence_password_file: Option<PathBuf>,
    /// The file with more headers for it, one a line: `X-Scope-OrgID: shop`.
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
