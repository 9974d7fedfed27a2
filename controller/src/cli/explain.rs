//! `ombre explain`: shows which version would serve a request, and why. The answer comes from the code that runs in
//! the filter, either here or in a running controller. For a request that went through Envoy with the debug token,
//! it comes from the filter itself, as a trace.

use std::path::PathBuf;

use ombre_api::whole::Described;
use ombre_delivery::policies::compiled::Compiled;
use ombre_language::explain::{explain_routed, read_trace};
use ombre_language::policy::SlotTables;
use ombre_plan::active::ActivePlan;
use ombre_plan::decisions::DecisionTable;
use ombre_plan::document::Revision;
use ombre_plan::experiments::UnitKey;
use ombre_release::duration::Moment;
use ombre_server::api::explain_request::ExplainRequest;
use ombre_store::Store;
use reqwest::Url;
use serde_json::{Map, Value};

use super::controller_client::{CONTROLLER, ControllerArgs, ControllerClient, TrustArgs, typed};
use super::fallbacks::Fallbacks;
use super::output::OutputFormat;
use super::values::{address, since};
use crate::client::credentials::CredentialArgs;

/// `ombre explain`.
#[derive(Clone, Debug, clap::Args)]
pub(crate) struct ExplainArgs {
    /// The other addresses of `--controller`.
    #[command(flatten)]
    pub fallbacks: Fallbacks,
    /// Evaluate this policy file offline, ignoring releases and overrides. May be repeated.
    #[arg(long = "policy", value_name = "FILE")]
    pub policies: Vec<PathBuf>,
    /// A controller's state directory. With `--policy`, users get the groups that this controller would assign after
    /// loading the files, instead of those of a first load. Otherwise it supplies the running controller's admin token.
    #[arg(long, value_name = "DIR")]
    pub state_dir: Option<PathBuf>,
    /// Use the policy, shares and overrides of this running controller. Defaults to `http://127.0.0.1:8600`. Ignored
    /// with `--policy`, because the environment variable may be set for other commands.
    #[arg(long, value_name = "URL", env = "OMBRE_CONTROLLER", value_delimiter = ',', value_parser = address)]
    pub controller: Option<Url>,
    /// What proves who asks.
    #[command(flatten)]
    pub credentials: CredentialArgs,
    /// Trusted certificate authorities.
    #[command(flatten)]
    pub trust: TrustArgs,
    /// Explain a past request, using the shares and overrides in the controller's history. Takes a duration ago (`2h`),
    /// a UTC time (`2026-12-01T10:03:00Z`) or a time with an offset (`10:03+01:00`).
    #[arg(long, value_name = "TIME", value_parser = since, conflicts_with_all = ["policies", "trace"])]
    pub at: Option<Moment>,
    /// The request method.
    #[arg(short = 'X', long = "method", default_value = "GET")]
    pub method: String,
    /// A request header, as `name: value`. May be repeated.
    #[arg(short = 'H', long = "header", value_name = "NAME: VALUE")]
    pub headers: Vec<String>,
    /// The cluster that Envoy's route leads to. Required when several services have `bind`.
    #[arg(long, value_name = "NAME", conflicts_with = "trace")]
    pub cluster: Option<String>,
    /// The client's IP address, for audiences that match on it. If omitted, the request matches no address range.
    #[arg(long, value_name = "IP", conflicts_with = "trace")]
    pub address: Option<String>,
    /// The claims of a verified JWT, for audiences and units that read them, such as `{"groups": ["staff"]}`.
    #[arg(long, value_name = "JSON", value_parser = claims, conflicts_with = "trace")]
    pub claims: Option<Map<String, Value>>,
    /// The JWT provider's `payload_in_metadata`, if conditions use a name other than `payload`.
    #[arg(long, value_name = "NAME", requires = "claims")]
    pub payload: Option<String>,
    /// Decode an `x-ombre-trace` response header to show how a real request was routed.
    #[arg(long, value_name = "VALUE", conflicts_with_all = ["url", "policies", "headers", "method"])]
    pub trace: Option<String>,
    /// The request URL, such as `http://shop.example.com/checkout?color=blue`, or just its path.
    #[arg(required_unless_present = "trace")]
    pub url: Option<String>,
}

/// Prints the explanation of one request.
pub(crate) fn run(args: &ExplainArgs, output: OutputFormat) -> anyhow::Result<()> {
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
        cluster: args.cluster.clone(),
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
            fallbacks: args.fallbacks.clone(),
            controller: controller.map_err(anyhow::Error::msg)?,
            state_dir: args.state_dir.clone(),
            credentials: args.credentials.clone(),
            trust: args.trust.clone(),
        })?;
        let answer: Described<Value> = typed(answer.post("/v1/explain", &request))?;
        return output.print(&answer.subject, answer.text);
    }
    let mut slots = match &args.state_dir {
        Some(dir) => Store::open_read_only(dir)?.load()?.slots,
        None => SlotTables::default(),
    };
    // Any key carries the user along a call chain, since no Envoy gets this plan.
    slots.secret.get_or_insert(UnitKey::new([0; 16]));
    let compiled = Compiled::from_files(&args.policies, &slots)?;
    let mut active = ActivePlan::default();
    active.replace(compiled.plan, Revision::default(), DecisionTable::default());
    let explanation = explain_routed(
        active.snapshot(),
        &question,
        &client,
        args.cluster.as_deref(),
    );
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
