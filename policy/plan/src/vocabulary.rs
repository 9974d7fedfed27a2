//! Types that the validated policy and the plan share.

use serde::{Deserialize, Serialize};

/// Where a request asked for a version.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Detector {
    /// `Accept`.
    Accept,
    /// The route's `{version}` segment.
    Path,
    /// A request header.
    Header,
    /// A query parameter.
    Query,
    /// `Content-Type`.
    ContentType,
}

/// Where a request may ask for a version.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum VersionSource {
    /// Media types in `Accept`.
    Accept(MediaTypes),
    /// The media type of the body.
    ContentType(MediaTypes),
    /// The route's `{version}` segment.
    Path,
    /// The header of this name, in lower case.
    Header(String),
    /// The query parameter of this name. It may be the application's own: only values that begin with `v` count.
    SharedQuery(String),
    /// The query parameter of this name.
    Query(String),
}

/// Which media types name a version.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct MediaTypes {
    /// The names after `application/vnd.`; `*` for any.
    pub vendors: Vec<String>,
    /// The parameter of any media type that names a version.
    pub parameter: Option<String>,
}

/// What happens to a request for a version that does not serve it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum OnUnknown {
    /// The service's default version serves it.
    #[default]
    Default,
    /// The filter refuses it: 406 for `Accept`, 415 for `Content-Type`, 404 for the path, 400 for header and query.
    Reject,
}

/// Which requests for a major reach the candidate, when no other version has that major.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum NewMajor {
    /// All of them, at any share.
    #[default]
    OnRequest,
    /// Those whose unit is in the candidate's share.
    ByShare,
}

/// Where a request may carry its color. Services pass it on in `Baggage`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum ColorSource {
    /// The header of this name, in lower case.
    Header(String),
    /// The member `traffic-color` of W3C `baggage`.
    Baggage,
    /// A cookie.
    Cookie(String),
    /// A query parameter.
    Query(String),
    /// `x-traffic-tag`, which a filter in front of ombre sets.
    Tag,
}

/// Where the unit of bucketing comes from.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum UnitSource {
    /// A request header; the name in lower case.
    Header(String),
    /// A cookie.
    Cookie(String),
    /// The service's own cookie, which is set when it is missing.
    Mint,
    /// A query parameter, decoded.
    Query(String),
    /// The request's host.
    Host,
}

impl UnitSource {
    /// The pseudo-header that stands for the client's IP address.
    pub const ADDRESS: &str = ":address";

    /// Whether it is that header.
    pub fn is_address(&self) -> bool {
        matches!(self, Self::Header(name) if name == Self::ADDRESS)
    }
}

/// When the cookie of a minted unit gets the attribute `Secure`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum Secure {
    /// When the client uses https.
    #[default]
    Https,
    /// Always.
    Always,
    /// Never.
    Never,
}

/// How caches are kept from mixing versions, while users get different ones.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Caching {
    /// Responses name in `Vary` what the version depends on.
    #[default]
    Vary,
    /// Only the browser may store responses.
    Private,
    /// Nothing is added to responses, no cookie either.
    Untouched,
}

/// Which headers the filter writes to the requests of a service.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum SentHeaders {
    /// Also the decision, the color, the version's metadata, groups and features.
    #[default]
    All,
    /// Only those that Envoy needs to route the request.
    Routing,
}

/// A set of request methods. The plan numbers the methods that its routes name.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Methods(u64);

/// Which requests of a route may change data. A frozen version refuses them.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum Writes {
    /// Those whose method is not safe, and those that open a socket.
    #[default]
    Unsafe,
    /// All.
    Always,
    /// None.
    Never,
    /// Those with one of these methods, and those that open a socket.
    Methods(Methods),
}

impl VersionSource {
    /// The request header that it reads; `None` for a part of the URL.
    pub fn header(&self) -> Option<&str> {
        match self {
            Self::Accept(_) => Some("accept"),
            Self::ContentType(_) => Some("content-type"),
            Self::Header(name) => Some(name),
            Self::Path | Self::SharedQuery(_) | Self::Query(_) => None,
        }
    }

    /// Its kind.
    pub const fn detector(&self) -> Detector {
        match self {
            Self::Accept(_) => Detector::Accept,
            Self::ContentType(_) => Detector::ContentType,
            Self::Path => Detector::Path,
            Self::Header(_) => Detector::Header,
            Self::SharedQuery(_) | Self::Query(_) => Detector::Query,
        }
    }
}

impl Detector {
    /// All of them.
    pub const ALL: [Self; 5] = [
        Self::Accept,
        Self::Path,
        Self::Header,
        Self::Query,
        Self::ContentType,
    ];

    /// The word in policy files and decisions.
    pub const fn name(self) -> &'static str {
        match self {
            Self::Accept => "accept",
            Self::Path => "path",
            Self::Header => "header",
            Self::Query => "query",
            Self::ContentType => "content_type",
        }
    }
}

impl ColorSource {
    /// The request header that it reads; `None` for a part of the URL.
    pub fn header(&self) -> Option<&str> {
        match self {
            Self::Header(name) => Some(name),
            Self::Baggage => Some("baggage"),
            Self::Cookie(_) => Some("cookie"),
            Self::Tag => Some("x-traffic-tag"),
            Self::Query(_) => None,
        }
    }

    /// The word in policy files.
    pub const fn name(&self) -> &'static str {
        match self {
            Self::Header(_) => "header",
            Self::Baggage => "baggage",
            Self::Cookie(_) => "cookie",
            Self::Query(_) => "query",
            Self::Tag => "tag",
        }
    }
}

impl Methods {
    /// Every method, also those without a number.
    pub const ANY: Self = Self(u64::MAX);
    /// None.
    pub const NONE: Self = Self(0);
    /// The most methods that have a number.
    pub const MOST: usize = 63;

    /// The method with this number; none from [`Methods::MOST`] on.
    #[must_use]
    pub const fn numbered(number: usize) -> Self {
        if number < Self::MOST {
            Self(1 << number)
        } else {
            Self::NONE
        }
    }

    /// The methods of both sets.
    #[must_use]
    pub const fn union(self, other: Self) -> Self {
        Self(self.0 | other.0)
    }

    /// Whether a method is in both sets.
    pub const fn overlaps(self, other: Self) -> bool {
        self.0 & other.0 != 0
    }
}

/// Whether requests with this method may change data. The safe ones are those of IANA's registry of methods.
pub fn is_unsafe_method(method: &[u8]) -> bool {
    !matches!(
        method,
        b"GET" | b"HEAD" | b"OPTIONS" | b"TRACE" | b"PROPFIND" | b"REPORT" | b"SEARCH" | b"QUERY"
    )
}
