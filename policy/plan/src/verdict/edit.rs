//! What a decision changes in a request and its response.

use crate::life_cycle::{RESPONSE_PREFIX, UPSTREAM_PATH};
use crate::page::Pin;

/// One change. Names are in lower case.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Edit<'a> {
    /// The request goes to this cluster.
    Cluster(&'a [u8]),
    /// The request gets this path and query.
    Path(&'a [u8]),
    /// The upstream gets this path and query, and the request keeps its route.
    UpstreamPath(&'a [u8]),
    /// The decision in one line, for the upstream and the client.
    Decision(&'a [u8]),
    /// A header of the request gets this value, whatever it had.
    Set(&'a str, &'a [u8]),
    /// A header of the request goes away.
    Remove(&'a str),
    /// The response sets this cookie.
    Cookie(&'a [u8]),
    /// The response sets this cookie if [it is such a page](crate::page::sets_pin).
    Pin(Pin, &'a [u8]),
    /// The response varies by these headers too.
    Vary(&'a [u8]),
    /// No shared cache may store the response.
    Private,
    /// No cache may store it.
    NoStore,
    /// The response gets this header.
    Response(ResponseName<'a>, &'a [u8]),
}

/// The name of a response's header, as a plan has it: after [`RESPONSE_PREFIX`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ResponseName<'a>(pub(crate) &'a str);

/// An [`Edit`] as a change of the request's headers. Traces show this form, and the listeners of xDS read it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum HeaderEdit<'a> {
    /// The header gets this value, whatever it had.
    Set(&'a str, &'a [u8]),
    /// The header goes away.
    Remove(&'a str),
}

impl<'a> ResponseName<'a> {
    /// The name that the client sees.
    pub fn get(self) -> &'a str {
        self.0.strip_prefix(RESPONSE_PREFIX).unwrap_or(self.0)
    }
}

impl<'a> From<Edit<'a>> for HeaderEdit<'a> {
    fn from(edit: Edit<'a>) -> Self {
        match edit {
            Edit::Cluster(cluster) => Self::Set("x-ombre-cluster", cluster),
            Edit::Path(target) => Self::Set(":path", target),
            Edit::UpstreamPath(target) => Self::Set(UPSTREAM_PATH, target),
            Edit::Decision(line) => Self::Set("x-ombre-decision", line),
            Edit::Set(name, value) | Edit::Response(ResponseName(name), value) => {
                Self::Set(name, value)
            }
            Edit::Remove(name) => Self::Remove(name),
            // A reader of this form cannot see the response.
            Edit::Cookie(cookie) | Edit::Pin(_, cookie) => Self::Set("x-ombre-set-cookie", cookie),
            Edit::Vary(names) => Self::Set("x-ombre-vary", names),
            Edit::Private => Self::Set("x-ombre-cache-control", b"private"),
            Edit::NoStore => Self::Set("x-ombre-cache-control", b"no-store"),
        }
    }
}
