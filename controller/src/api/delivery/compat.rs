//! Released names that ombre no longer uses.

use super::*;

/// A poll without access control.
#[deprecated(note = "use `api::delivery_router`, which checks the client's access")]
pub fn poll(
    app: State<App>,
    kind: Path<String>,
    peer: Option<Extension<Peer>>,
    connection: Option<Extension<Hangup>>,
    headers: HeaderMap,
    body: Result<Bytes, BytesRejection>,
) -> impl Future<Output = Result<Response, ApiError>> + Send {
    let mut extensions = Extensions::new();
    extensions.insert(peer.map_or(Peer::ANONYMOUS, |Extension(peer)| peer));
    if let Some(Extension(connection)) = connection {
        extensions.insert(connection);
    }
    long_poll(app, kind, extensions, headers, body)
}
