//! A request as classification sees it: the headers that matter, found in one pass.

use crate::chain::context::{ClientKind, Context};
use crate::headers::{HeaderMap, Single};
use crate::{baggage, cookie, query};

/// The baggage member that carries the color.
pub(crate) const BAGGAGE_KEY: &[u8] = b"traffic-color";

/// The request, borrowed from the host's buffer.
#[derive(Clone, Copy, Debug)]
pub(crate) struct RequestView<'a> {
    pub(crate) headers: HeaderMap<'a>,
    /// `:path` up to the query.
    pub(crate) path: &'a [u8],
    pub(crate) query: &'a [u8],
    /// The context that its service has accepted.
    pub(crate) context: Option<&'a Context>,
    /// The first value of each field; empty when it was not sent.
    first: [&'a [u8]; FIELDS],
    /// A bit for each field that was sent, and for each that was sent more than once.
    sent: u16,
    sent_again: u16,
}

/// The headers that matter. One small table is faster than a search for each of them.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Field {
    Method,
    Authority,
    Target,
    Proto,
    Accept,
    ContentType,
    Cookie,
    Baggage,
    Stage,
    Version,
    Cluster,
    Color,
    Upgrade,
}

const FIELDS: usize = 13;

impl Field {
    #[inline(always)]
    const fn named(name: &[u8]) -> Option<Self> {
        Some(match name {
            b":method" => Self::Method,
            b":authority" => Self::Authority,
            b":path" => Self::Target,
            b"x-forwarded-proto" => Self::Proto,
            b"accept" => Self::Accept,
            b"content-type" => Self::ContentType,
            b"cookie" => Self::Cookie,
            b"baggage" => Self::Baggage,
            b"x-stage" => Self::Stage,
            b"x-api-version" => Self::Version,
            b"x-ombre-cluster" => Self::Cluster,
            b"x-envoy-traffic-color" => Self::Color,
            b"upgrade" => Self::Upgrade,
            _ => return None,
        })
    }

    const fn bit(self) -> u16 {
        1 << self as u16
    }
}

impl<'a> RequestView<'a> {
    pub(crate) fn read(headers: HeaderMap<'a>) -> Self {
        let mut request = Self {
            headers,
            path: b"",
            query: b"",
            context: None,
            first: [b""; FIELDS],
            sent: 0,
            sent_again: 0,
        };
        for (name, value) in headers.iter() {
            if let Some(field) = Field::named(name) {
                let bit = field.bit();
                if request.sent & bit != 0 {
                    request.sent_again |= bit;
                } else if let Some(place) = request.first.get_mut(field as usize) {
                    request.sent |= bit;
                    *place = value;
                }
            }
        }
        (request.path, request.query) = query::split(request.first(Field::Target));
        request
    }

    /// The first value; empty when it was not sent. For headers that Envoy keeps only once.
    pub(crate) fn first(&self, field: Field) -> &'a [u8] {
        self.first.get(field as usize).copied().unwrap_or_default()
    }

    /// Whether its context says that such a client has caused it.
    pub(crate) fn is_on_behalf_of(&self, client: ClientKind) -> bool {
        self.context
            .is_some_and(|context| context.facts.client == client)
    }

    pub(crate) fn authority(&self) -> &'a [u8] {
        self.first(Field::Authority)
    }

    pub(crate) const fn has(&self, field: Field) -> bool {
        self.sent & field.bit() != 0
    }

    /// The value of a header that may be sent only once.
    pub(crate) fn single(&self, field: Field) -> Single<'a> {
        match (self.has(field), self.sent_again & field.bit() != 0) {
            (false, _) => Single::Absent,
            (true, false) => Single::One(self.first(field)),
            (true, true) => self
                .repeated(field)
                .fold(Single::Absent, |found, value| found.and(value)),
        }
    }

    /// The value of any header that may be sent only once; `name` in lower case.
    pub(crate) fn named(&self, name: &str) -> Single<'a> {
        match name {
            // The names by default, which the table has.
            "x-envoy-traffic-color" => self.single(Field::Color),
            "x-api-version" => self.single(Field::Version),
            name => self.headers.single(name.as_bytes()),
        }
    }

    /// Every value of a header that may be sent several times.
    pub(crate) fn all(&self, field: Field) -> impl Iterator<Item = &'a [u8]> + use<'a> {
        let once = self.has(field).then(|| self.first(field));
        let more = self.sent_again & field.bit() != 0;
        let more = more.then(|| self.repeated(field).skip(1));
        once.into_iter().chain(more.into_iter().flatten())
    }

    /// Searches all headers again. Only needed for repeated ones, which are rare.
    fn repeated(&self, field: Field) -> impl Iterator<Item = &'a [u8]> + use<'a> {
        let own = move |(name, value)| (Field::named(name) == Some(field)).then_some(value);
        self.headers.iter().filter_map(own)
    }

    /// The first cookie of a name that `read` takes. HTTP/2 clients may spread cookies over several headers.
    pub(crate) fn cookie<T>(
        &self,
        name: &str,
        mut read: impl FnMut(&'a [u8]) -> Option<T>,
    ) -> Option<T> {
        let name = name.as_bytes();
        self.find(Field::Cookie, |header| {
            cookie::find(header, name, &mut read)
        })
    }

    /// The value of the first baggage member with this key.
    pub(crate) fn baggage_member(&self, key: &[u8]) -> Option<&'a [u8]> {
        self.find(Field::Baggage, |value| baggage::get(value, key))
    }

    /// Whether its caller asks Envoy for retries, whose meaning a rescue would change.
    pub(crate) fn sets_retries(&self) -> bool {
        let mut names = self.headers.iter().map(|(name, _)| name);
        names.any(|name| name.starts_with(b"x-envoy-retr") || name == b"x-envoy-max-retries")
    }

    /// The number of baggage members that could reach the next hop under this key.
    pub(crate) fn baggage_count(&self, key: &[u8]) -> usize {
        if !self.has(Field::Baggage) {
            return 0;
        }
        baggage::count_spellings(self.all(Field::Baggage), key)
    }

    fn find<T>(&self, field: Field, read: impl FnMut(&'a [u8]) -> Option<T>) -> Option<T> {
        // First, because most requests do not have the header.
        self.has(field).then(|| self.all(field).find_map(read))?
    }
}
