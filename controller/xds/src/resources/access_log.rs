//! A listener's access log, on Envoy's standard output.

use envoy_types::pb::envoy::config::accesslog::v3::access_log::ConfigType as LogConfig;
use envoy_types::pb::envoy::config::accesslog::v3::access_log_filter::FilterSpecifier;
use envoy_types::pb::envoy::config::accesslog::v3::comparison_filter::Op;
use envoy_types::pb::envoy::config::accesslog::v3::{
    AccessLog, AccessLogFilter, ComparisonFilter, StatusCodeFilter,
};
use envoy_types::pb::envoy::config::core::v3::substitution_format_string::Format;
use envoy_types::pb::envoy::config::core::v3::{
    RuntimeUInt32, SubstitutionFormatString, data_source,
};
use envoy_types::pb::envoy::extensions::access_loggers::stream::v3::StdoutAccessLog;
use envoy_types::pb::envoy::extensions::access_loggers::stream::v3::stdout_access_log::AccessLogFormat;
use envoy_types::util::pack_any;
use ombre_language::policy;

use super::proto::source;
use crate::proto;

const LINE: &str = "%START_TIME% %REQ(:METHOD)% %REQ(X-ENVOY-ORIGINAL-PATH?:PATH)% %RESPONSE_CODE% %RESPONSE_FLAGS% %RESPONSE_CODE_DETAILS% %DURATION%ms cluster=%UPSTREAM_CLUSTER% decision=\"%REQ(X-OMBRE-DECISION)%\" id=%REQ(X-REQUEST-ID)%";
const CLIENT: &str =
    " client=%DOWNSTREAM_REMOTE_ADDRESS_WITHOUT_PORT% agent=\"%REQ(USER-AGENT):200%\"";

pub(super) fn message(logged: policy::AccessLog) -> AccessLog {
    let (lowest_status, client) = match logged {
        policy::AccessLog::Errors => (500, ""),
        policy::AccessLog::All => (0, CLIENT),
    };
    let from = proto!(ComparisonFilter {
        op: Op::Ge.into(),
        value: Some(proto!(RuntimeUInt32 {
            default_value: lowest_status,
            runtime_key: "ombre.log_from".to_owned(),
        })),
    });
    let line = source(data_source::Specifier::InlineString(
        [LINE, client, "\n"].concat(),
    ));
    let format = proto!(SubstitutionFormatString {
        format: Some(Format::TextFormatSource(line)),
    });
    proto!(AccessLog {
        name: "envoy.access_loggers.stdout".to_owned(),
        filter: Some(proto!(AccessLogFilter {
            filter_specifier: Some(FilterSpecifier::StatusCodeFilter(proto!(
                StatusCodeFilter {
                    comparison: Some(from),
                }
            ))),
        })),
        config_type: Some(LogConfig::TypedConfig(pack_any(proto!(StdoutAccessLog {
            access_log_format: Some(AccessLogFormat::LogFormat(format)),
        })))),
    })
}
