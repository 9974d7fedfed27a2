//! Explains why a connection failed.

use std::error::Error;
use std::io;

use rustls::{AlertDescription, CertificateError};

use crate::KEY_TYPES;

/// The innermost cause of an error, with the fix if it is about TLS. The outer errors of HTTP and database clients only
/// name the step that failed.
pub fn cause(mut error: &(dyn Error + 'static)) -> String {
    while let Some(inner) = inner(error) {
        error = inner;
    }
    match error.downcast_ref().and_then(fix) {
        Some(fix) => format!("{error}: {fix}"),
        None => error.to_string(),
    }
}

fn inner<'a>(error: &'a (dyn Error + 'static)) -> Option<&'a (dyn Error + 'static)> {
    // `io::Error::source` skips the error that it wraps.
    match error.downcast_ref::<io::Error>() {
        Some(error) => error.get_ref().map(|inner| inner as &dyn Error),
        None => error.source(),
    }
}

fn fix(error: &rustls::Error) -> Option<String> {
    use CertificateError::{BadSignature, NotValidForNameContext, Other, UnknownIssuer};
    use rustls::Error::{AlertReceived, InvalidCertificate};
    Some(match error {
        InvalidCertificate(UnknownIssuer | BadSignature) => {
            "ombre always verifies the server: pass its certificate authority with --ca-file, unless a database URL sets `sslrootcert`".into()
        }
        InvalidCertificate(NotValidForNameContext { .. }) => {
            "ombre always verifies the host name, unless a database URL has `sslmode=verify-ca` and `sslrootcert`: connect to a subject alternative name of the certificate".into()
        }
        InvalidCertificate(Other(_)) => {
            "the server needs an X.509 version 3 certificate with a subject alternative name and `CA:FALSE`".into()
        }
        AlertReceived(AlertDescription::HandshakeFailure) => {
            format!("the server needs TLS 1.2 or later and a key of type {KEY_TYPES}")
        }
        _ => return None,
    })
}
