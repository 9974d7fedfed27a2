//! The hooks that Envoy calls. They rely on the contract at the top of `abi.rs`.

use std::ffi::c_char;
use std::ptr;
use std::sync::LazyLock;

use ombre_filter::stream::Flow;

use super::closer::Scheduler;
use super::logger::EnvoyLog;
use super::{
    Buffer, Header, Host, MainThread, Opaque, SUCCESS, bootstrap_extension_config_define_counter,
    bootstrap_extension_config_define_histogram, bootstrap_extension_config_increment_counter,
    bootstrap_extension_config_record_histogram_value, bootstrap_extension_timer_new, bytes,
    http_filter_config_define_counter, http_filter_config_define_histogram, items, later,
};
use crate::bootstrap::Bootstrap;
use crate::config::ModuleConfigError;
use crate::filter::ModuleFilter;
use crate::host::RequestHost;
use crate::{outcomes, panics};

type Extension = Bootstrap<Host<MainThread>>;

static LOGGER: LazyLock<Option<EnvoyLog>> = LazyLock::new(EnvoyLog::find);

/// Null rejects the configuration.
fn accept<T>(configured: Result<T, ModuleConfigError>) -> Option<Box<T>> {
    let configured = configured.inspect_err(|error| log::error!("{error}"));
    configured.ok().map(Box::new)
}

/// Exports hooks, with the prefix of their names. After a panic a hook returns null or zero, which means "continue".
macro_rules! hooks {
    ($(fn $name:ident($($argument:tt: $type:ty),*) $(-> $result:ty)? $body:block)*) => {$(
        #[unsafe(export_name = concat!("envoy_dynamic_module_on_", stringify!($name)))]
        unsafe extern "C" fn $name($($argument: $type),*) $(-> $result)? {
            panics::catch(|| $body).unwrap_or_default()
        }
    )*};
    // The C ABIs of x86-64 and arm64 let a function ignore its arguments, and a caller its result.
    (unused: $($name:ident)*) => { hooks! { $(fn $name() -> u32 { 0 })* } };
}

/// All workers get the same filter.
const _: fn(&ModuleFilter) -> &(dyn Send + Sync) = |filter| filter;

hooks! {
    fn program_init() -> *const c_char {
        if LOGGER.as_ref().is_some_and(|logger| log::set_logger(logger).is_ok()) {
            log::set_max_level(log::LevelFilter::Debug);
            panics::log_all();
        }
        c"v0.1.0".as_ptr()
    }

    fn http_filter_config_new(envoy: Opaque, _: Buffer<'_>, config: Buffer<'_>) -> Option<Box<ModuleFilter>> {
        let define = [http_filter_config_define_counter, http_filter_config_define_histogram].map(Some);
        accept(ModuleFilter::new(&Host { envoy, define, record: later(), kind: () }, bytes(config)))
    }

    fn http_filter_config_destroy(filter: Option<Box<ModuleFilter>>) { drop(filter) }

    // Envoy keeps a configuration as long as one of its requests lives.
    fn http_filter_new(filter: Opaque, _: Opaque) -> Opaque { filter }

    fn http_filter_request_headers(envoy: Opaque, filter: Option<&ModuleFilter>, _: bool) -> u32 {
        let host = Host::of_request(envoy);
        // One means "stop".
        u32::from(filter.is_some_and(|filter| filter.on_request_headers(&host) == Flow::Answered))
    }

    fn http_filter_response_headers(envoy: Opaque, _: Opaque, is_last: bool) -> u32 {
        let host = Host::of_request(envoy);
        outcomes::record(|recorder| {
            recorder.on_response_headers(&host, host.id());
            recorder.keep_closer(&host, host.id(), || host.closer());
            if is_last {
                recorder.on_response_body(&host, host.id(), 0, true);
            }
        });
        ModuleFilter::with_responses(|responses| responses.on_response_headers(&host, host.id()));
        outcomes::record(|recorder| recorder.mark_rescued(&host));
        0
    }

    fn http_filter_response_body(envoy: Opaque, _: Opaque, is_last: bool) -> u32 {
        let host = Host::of_request(envoy);
        outcomes::record(|recorder| recorder.on_response_body(&host, host.id(), host.received_bytes(), is_last));
        0
    }

    fn http_filter_response_trailers(envoy: Opaque, _: Opaque) -> u32 {
        let host = Host::of_request(envoy);
        outcomes::record(|recorder| recorder.on_response_trailers(&host, host.id()));
        0
    }

    fn http_filter_scheduled(envoy: Opaque, _: Opaque, _: u64) { unsafe { Scheduler::on_scheduled(envoy) } }

    fn http_filter_stream_complete(envoy: Opaque, _: Opaque) {
        let host = Host::of_request(envoy);
        outcomes::record(|recorder| recorder.on_end(&host, host.id()));
        ModuleFilter::with_responses(|responses| responses.on_end(host.id()));
    }

    fn bootstrap_extension_config_new(envoy: Opaque, _: Buffer<'_>, config: Buffer<'_>) -> Option<Box<Extension>> {
        let timer = ptr::NonNull::new(unsafe { bootstrap_extension_timer_new(envoy) })?.as_ptr();
        let define = [bootstrap_extension_config_define_counter, bootstrap_extension_config_define_histogram];
        let record = [bootstrap_extension_config_increment_counter, bootstrap_extension_config_record_histogram_value];
        // A test program exports no symbols that could be looked up.
        let kind = MainThread { timer, is_later: cfg!(test) || later().iter().all(Option::is_some) };
        let host = Host { envoy, define: define.map(Some), record: record.map(Some), kind };
        accept(Bootstrap::new(host, bytes(config)))
    }

    fn bootstrap_extension_config_destroy(extension: Option<Box<Extension>>) { drop(extension) }

    fn bootstrap_extension_new(extension: Opaque, _: Opaque) -> Opaque { extension }

    fn bootstrap_extension_timer_fired(_: Opaque, extension: &Extension, _: Opaque) { extension.on_timer() }

    fn bootstrap_extension_http_callout_done(
        _: Opaque, extension: &Extension, id: u64, result: u32,
        headers: *const Header<'_>, header_count: usize, chunks: *const Buffer<'_>, chunk_count: usize
    ) {
        // SAFETY: both are null, or valid until this hook returns.
        let (headers, chunks) = unsafe { (items(headers, header_count), items(chunks, chunk_count)) };
        let status = headers.iter().find(|[name, _]| result == SUCCESS && bytes(*name) == b":status");
        let status = status.map(|[_, value]| bytes(*value)).unwrap_or_default();
        extension.on_response(id as u32, status, || Vec::from_iter(chunks.iter().copied().map(bytes)).concat());
    }

    fn bootstrap_extension_shutdown(_: Opaque, extension: &Extension, done: unsafe extern "C" fn(Opaque), context: Opaque) {
        // Envoy waits for `done`, also after a panic.
        panics::catch(|| extension.on_shutdown());
        unsafe { done(context) };
    }
}

// Envoy refuses a module that lacks one of these.
hooks! { unused:
    http_filter_request_body http_filter_request_trailers
    http_filter_local_reply http_filter_destroy
    http_filter_config_scheduled http_filter_http_callout_done http_filter_http_stream_headers
    http_filter_http_stream_data http_filter_http_stream_trailers http_filter_http_stream_complete
    http_filter_http_stream_reset http_filter_downstream_above_write_buffer_high_watermark
    http_filter_downstream_below_write_buffer_low_watermark
    bootstrap_extension_server_initialized bootstrap_extension_worker_thread_initialized bootstrap_extension_destroy
    bootstrap_extension_drain_started bootstrap_extension_config_scheduled bootstrap_extension_file_changed
    bootstrap_extension_admin_request bootstrap_extension_cluster_add_or_update bootstrap_extension_cluster_removal
    bootstrap_extension_listener_add_or_update bootstrap_extension_listener_removal
}
