//! What a filter checks in the response to a request, beside its status.

use xxhash_rust::xxh64::xxh64;

use super::CountedRequest;
use crate::outcomes::Remark;
use crate::outcomes::graphql_hint::GraphqlHint;

impl CountedRequest {
    /// Whether the errors in its response are read, because it is a GraphQL call.
    pub const fn is_graphql(&self) -> bool {
        let details = &self.details;
        details.summary.is_graphql() && details.remarks.has(Remark::GraphqlErrors)
    }

    /// Whether its response may be the miss of a persisted query, even if its errors are not read.
    pub fn may_be_graphql(&self) -> bool {
        let details = &self.details;
        details.summary.graphql >= GraphqlHint::Possible
            && details.remarks.has(Remark::GraphqlErrors)
    }

    /// A hash of its service, version and build, if a release counts it.
    pub fn build_key(&self) -> Option<u64> {
        self.service.as_ref()?.build_key(self.version)
    }

    /// The same, if a rollback would have to close its stream.
    pub fn candidate_key(&self) -> Option<u64> {
        self.build_key()
            .filter(|_| self.details.closes == Some(self.version))
    }

    /// Whether its method is `GET`.
    pub fn is_get(&self) -> bool {
        matches!(self.details.summary.request_line(), [b"GET", _])
    }

    /// A hash of its service, or zero if no release counts it.
    pub fn service_key(&self) -> u64 {
        let service = self.service.as_ref();
        service.map_or(0, |it| xxh64(it.name.as_bytes(), 0))
    }

    /// Whether its response is checked for `Access-Control-Allow-Origin`.
    pub const fn is_cross_origin(&self) -> bool {
        self.details.summary.cross_origin.is_some() && self.details.remarks.has(Remark::NoCors)
    }

    /// Whether a browser accepts the CORS headers of its response. `read` puts the value of a header into the buffer.
    pub fn passes_cors(
        &self,
        read: impl Fn(&'static str, &mut Vec<u8>),
        buffer: &mut Vec<u8>,
    ) -> bool {
        let request = self.details.summary.cross_origin.as_ref();
        request.is_none_or(|it| it.is_allowed(read, buffer))
    }

    /// A hash of its service and its origin, if it is a preflight.
    pub fn preflight_key(&self) -> Option<u64> {
        let origin = self
            .details
            .summary
            .cross_origin
            .as_ref()?
            .preflight_origin()?;
        Some(xxh64(self.service.as_ref()?.name.as_bytes(), origin))
    }

    /// If it is a preflight: a hash of the call that it prepares, and whether the response allows credentials for that.
    pub fn credentialed_call(
        &self,
        read: impl Fn(&'static str, &mut Vec<u8>),
        buffer: &mut Vec<u8>,
    ) -> Option<(u64, bool)> {
        let request = self.details.summary.cross_origin.as_ref()?;
        let key = xxh64(
            self.service.as_ref()?.name.as_bytes(),
            request.preflight_call()?,
        );
        Some((key, request.is_allowed_with_credentials(read, buffer)))
    }

    /// Whether its method is `OPTIONS`.
    pub fn is_options(&self) -> bool {
        matches!(self.details.summary.request_line(), [b"OPTIONS", _])
    }

    /// Whether the rollout has chosen its version, so that it is compared.
    pub const fn is_decided(&self) -> bool {
        self.decided
    }

    /// Keeps it out of the sample, because its response cannot be compared.
    pub const fn leave_unsampled(&mut self) {
        self.details.is_unsampled = true;
    }

    /// Takes the remark on its response, and returns the one that it is counted with.
    pub fn remark(&mut self, of_response: Option<Remark>) -> Option<Remark> {
        let details = &mut self.details;
        let remark = of_response.or(details.summary.is_probe.then_some(Remark::Probe));
        details.remark = remark.filter(|it| details.remarks.has(*it));
        details.remark
    }
}
