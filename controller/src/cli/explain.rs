//! `ombre explain`: shows which version would serve a request, and why. The answer comes from the code that runs in
//! the filter, either here or in a running controller. For a request that went through Envoy with the debug token,
//! it comes from the filter itself, as a trace.

use std::path::PathBuf;

use ombre_api::views::Described;
use ombre_language::explain::{explain_client, read_trace};
use ombre_language::policy::SlotTables;
use ombre_plan::active::ActivePlan;
use ombre_plan::decisions::DecisionTable;
use ombre_plan::document::Revision;
use ombre_release::duration::Moment;
use reqwest::Url;
use serde_json::{Map, Value};

use super::controller_client::{CONTROLLER, ControllerArgs, ControllerClient, TrustArgs, typed};
use super::credentials::CredentialArgs;
use super::output::OutputFormat;
use super::values::{address, since};
use crate::api::explain_request::ExplainRequest;
use crate::policies::compiled::Compiled;
use crate::store::Store;

/// `ombre explain`.
#[derive(Clone, Debug, clap::Args)]
pub struct ExplainArgs {
    /// Use this policy file, without releases and overrides. Repeat it for several files.
    #[arg(long = "policy", value_name = "FILE")]
    pub policies: Vec<PathBuf>,
    /// The state directory of a controller. With `--policy`, users are in the groups that the controller's next load of
    /// the files gives them; without it, in those of a first load. A running controller has its admin token there.
    #[arg(long, value_name = "DIR")]
    pub state_dir: Option<PathBuf>,
    /// Use the policy, shares and overrides of this running controller: <http://127.0.0.1:8600> unless given. Ignored when there is a `--policy`, because the
    /// environment variable may be set for other commands.
    #[arg(long, value_name = "URL", env = "OMBRE_CONTROLLER", value_parser = address)]
    pub controller: Option<Url>,
    /// What proves who asks.
    #[command(flatten)]
    pub credentials: CredentialArgs,
    /// Trusted certificate authorities.
    #[command(flatten)]
    pub trust: TrustArgs,
    /// Answer for a request of this time, by the shares and overrides that the controller's history has: a span before now,
    /// such as `2h`, or a time in UTC, such as `2026-12-01T10:03:00Z`, or with an offset, such as `10:03+01:00`.
    #[arg(long, value_name = "TIME", value_parser = since, conflicts_with_all = ["policies", "trace"])]
    pub at: Option<Moment>,
    /// The request's method.
    #[arg(short = 'X', long = "method", default_value = "GET")]
    pub method: String,
    /// A header of the request, `name: value`. Repeat it for several.
    #[arg(short = 'H', long = "header", value_name = "NAME: VALUE")]
    pub headers: Vec<String>,
    /// The client's address, for audiences that test it. Without it the request is in no range.
    #[arg(long, value_name = "IP", conflicts_with = "trace")]
    pub address: Option<String>,
    /// The claims of a verified JWT, for audiences that test them, such as '{"groups": ["staff"]}'.
    #[arg(long, value_name = "JSON", value_parser = claims, conflicts_with = "trace")]
    pub claims: Option<Map<String, Value>>,
    /// The `payload_in_metadata` of the JWT provider, if conditions name another one than `payload`.
    #[arg(long, value_name = "NAME", requires = "claims")]
    pub payload: Option<String>,
    /// Show the decision about a request that went through Envoy: the value of its response header `x-ombre-trace`.
    #[arg(long, value_name = "VALUE", conflicts_with_all = ["url", "policies", "headers", "method"])]
    pub trace: Option<String>,
    /// The request's URL, such as <http://shop.example.com/checkout?color=blue>, or only its path.
    #[arg(required_unless_present = "trace")]
    pub url: Option<String>,
}

/// Prints the explanation of one request.
pub fn run(args: &ExplainArgs, output: OutputFormat) -> anyhow::Result<()> {
    if let Some(trace) = &args.trace {
        let explanation = read_trace(trace)?;
        return output.print(&explanation, &explanation);
    }
    let url = args.url.as_deref().unwrap_or_default();
    let request = ExplainRequest {
        at: args.at,
        address: args.address.clone(),
        claims: args.claims.clone(),
        payload: args.payload.clone(),
        ..ExplainRequest::new(&args.method, url, &args.headers)?
    };
    // Also checked before a controller is asked, so that a mistake is reported without one.
    let (question, client) = (request.question()?, request.client()?);
    if args.policies.is_empty() {
        let controller = args
            .controller
            .clone()
            .map_or_else(|| address(CONTROLLER), Ok);
        let answer = ControllerClient::new(&ControllerArgs {
            controller: controller.map_err(anyhow::Error::msg)?,
            state_dir: args.state_dir.clone(),
            credentials: args.credentials.clone(),
            trust: args.trust.clone(),
        })?;
        let answer: Described<Value> = typed(answer.post("/v1/explain", &request))?;
        return output.print(&answer.subject, answer.text);
    }
    let slots = match &args.state_dir {
        Some(dir) => Store::open_read_only(dir)?.load()?.slots,
        None => SlotTables::default(),
    };
    let compiled = Compiled::from_files(&args.policies, &slots)?;
    let mut active = ActivePlan::default();
    active.replace(compiled.plan, Revision::default(), DecisionTable::default());
    let explanation = explain_client(active.snapshot(), &question, &client);
    output.print(&explanation, &explanation)
}

fn claims(text: &str) -> Result<Map<String, Value>, String> {
    serde_json::from_str(text)
        .map_err(|error| format!(r#"{error}: write a JSON object, like '{{"sub": "ann"}}'"#))
}

#[cfg(test)]
mod tests {
    use clap::Parser;

    use crate::cli::Cli;

    #[test]
    fn explain_needs_a_url_or_a_trace() {
        let parse = |args: &[&str]| Cli::try_parse_from([&["ombre", "explain"], args].concat());
        assert!(parse(&["/a"]).is_ok());
        assert!(parse(&["--policy", "p.yaml", "/a"]).is_ok());
        assert!(parse(&["--controller", "http://127.0.0.1:8600", "/a"]).is_ok());
        // The controller may come from the environment.
        assert!(parse(&["--controller", "http://h", "--policy", "p", "/a"]).is_ok());
        assert!(parse(&["--controller", "http://h", "--state-dir", "s", "/a"]).is_ok());
        assert!(parse(&["--at", "2h", "/a"]).is_ok());
        assert!(parse(&["--at", "2h", "--policy", "p", "/a"]).is_err());
        assert!(parse(&["--policy", "p.yaml"]).is_err());
        assert!(parse(&["--trace", "AQ"]).is_ok());
        assert!(parse(&["--trace", "AQ", "/a"]).is_err());
    }
}
