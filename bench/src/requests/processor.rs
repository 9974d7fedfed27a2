//! The external processor of the case `ext_proc`. It decides with ombre's own code, run natively. It has
//! its own process, so that its CPU time is known and does not count as Envoy's. One thread is enough for
//! the few concurrent requests, and costs least.

use std::future::{Ready, ready};
use std::net::SocketAddr;
use std::path::Path;
use std::process::Command;
use std::sync::{Mutex, PoisonError};

use anyhow::Result;
use envoy_types::pb::envoy::config::core::v3::header_value_option::HeaderAppendAction;
use envoy_types::pb::envoy::config::core::v3::{HeaderValue, HeaderValueOption};
use envoy_types::pb::envoy::service::ext_proc::v3::external_processor_server::{
    ExternalProcessor, ExternalProcessorServer,
};
use envoy_types::pb::envoy::service::ext_proc::v3::{
    CommonResponse, HeaderMutation, HeadersResponse, HttpHeaders, ProcessingRequest,
    ProcessingResponse, processing_request, processing_response,
};
use futures_util::stream::{Once, once};
use ombre_plan::active::ActivePlan;
use ombre_plan::headers::HeaderMap;
use ombre_plan::verdict::{HeaderEdit, Verdict};
use ombre_tests::ports::Port;
use ombre_tests::process::{Group, Process};
use ombre_xds::proto;
use tokio::runtime;
use tonic::{Request, Response, Status, Streaming};

use super::{delivery, policies};

/// The subcommand that starts the processor.
const COMMAND: &str = "processor";

/// Decides by the demo policy.
struct Processor(Mutex<ActivePlan>);

/// One answer, because Envoy sends only request headers. It ends the stream, so Envoy gets everything at
/// once.
type Answer = Once<Ready<Result<ProcessingResponse, Status>>>;

/// Starts a processor. It is ready when it accepts connections.
pub(crate) fn start(dir: &Path) -> Result<(Process, Port)> {
    let port = Port::free()?;
    // A build during the run replaces the program at its path.
    let mut command = Command::new("/proc/self/exe");
    command.args([COMMAND, &port.address().to_string()]);
    let log = dir.join("processor.log");
    let process = Process::start("the processor", command, &log, Group::Shared)?;
    Ok((process, port))
}

/// Serves until the process is ended.
pub(crate) fn serve(address: SocketAddr) -> Result<()> {
    let mut active = ActivePlan::default();
    active.apply(&delivery::sealed(policies::demo()?)?)?;
    let service = ExternalProcessorServer::new(Processor(Mutex::new(active)));
    let server = tonic::transport::Server::builder().add_service(service);
    let runtime = runtime::Builder::new_current_thread()
        .enable_all()
        .build()?;
    runtime.block_on(server.serve(address))?;
    Ok(())
}

#[tonic::async_trait]
impl ExternalProcessor for Processor {
    type ProcessStream = Answer;

    async fn process(
        &self,
        request: Request<Streaming<ProcessingRequest>>,
    ) -> Result<Response<Answer>, Status> {
        let message = request.into_inner().message().await?;
        let Some(processing_request::Request::RequestHeaders(headers)) =
            message.and_then(|message| message.request)
        else {
            return Err(Status::invalid_argument("not the headers of a request"));
        };
        Ok(Response::new(once(ready(self.answer(&headers)))))
    }
}

impl Processor {
    fn answer(&self, headers: &HttpHeaders) -> Result<ProcessingResponse, Status> {
        let all = headers.headers.iter().flat_map(|map| &map.headers);
        let pairs: Vec<(&str, &[u8])> = all
            .map(|header| (header.key.as_str(), header.raw_value.as_slice()))
            .collect();
        let request = HeaderMap::encode(&pairs);
        let mut active = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        // Every user in the mix has an id, so no unit is minted.
        let verdict = active.decide(HeaderMap::new(&request), || [0; 16]);
        let mut response = CommonResponse::default();
        match verdict {
            Verdict::Pass => {}
            Verdict::Route(mut routed) => {
                let mutation = response.header_mutation.get_or_insert_default();
                // The cluster is set only where it differs from the listener's.
                let mut rerouted = false;
                routed.write(|edit| {
                    rerouted |= matches!(edit, HeaderEdit::Set("x-ombre-cluster", _));
                    perform(edit, mutation);
                });
                response.clear_route_cache = rerouted;
            }
            Verdict::Refuse(_) => {
                return Err(Status::unimplemented("the demo policy refuses nothing"));
            }
        }
        let response = Some(response);
        let response =
            processing_response::Response::RequestHeaders(proto!(HeadersResponse { response }));
        Ok(proto!(ProcessingResponse {
            response: Some(response),
        }))
    }
}

fn perform(edit: HeaderEdit<'_>, mutation: &mut HeaderMutation) {
    match edit {
        HeaderEdit::Set(name, value) => mutation.set_headers.push(proto!(HeaderValueOption {
            header: Some(proto!(HeaderValue {
                key: name.to_owned(),
                raw_value: value.to_vec(),
            })),
            append_action: HeaderAppendAction::OverwriteIfExistsOrAdd.into(),
        })),
        HeaderEdit::Remove(name) => mutation.remove_headers.push(name.to_owned()),
    }
}
