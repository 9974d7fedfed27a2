//! A request, its sender, and the paths of the model shop.

pub const CHECKOUT: &str = "/checkout";
const CART: &str = "/cart/items";
pub const API_READ: &str = "/api/v2/cart";
pub const API_WRITE: &str = "/api/v2/orders";
pub const LONG_POLL: &str = "/api/v2/events";
/// A type-ahead search cancels its request after this time.
pub const KEYSTROKE_MS: u64 = 150;
/// Each has a tenth of the users' requests.
pub const PATHS: [&str; 10] = [
    "/", "/", "/items", "/items", "/items", "/search", "/search", "/cart", CART, CHECKOUT,
];

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Client {
    User(u64),
    OfV2(u64),
    Monitor,
    HealthCheck,
    /// Every build answers it with this status.
    Bot(u16),
}

#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Request {
    pub client: Client,
    pub path: &'static str,
    pub sent_ms: u64,
    /// Its client gives up after this time.
    pub patience_ms: u64,
    pub is_retry: bool,
    /// The position of the Envoy that gets it.
    pub envoy: usize,
    /// The number of its visit, if an application decides what it asks for. Its `path` then only selects faults.
    pub visit: Option<u64>,
}

impl Request {
    pub const fn new(client: Client, path: &'static str, sent_ms: u64) -> Self {
        Self {
            client,
            path,
            sent_ms,
            patience_ms: 60_000,
            is_retry: false,
            envoy: 0,
            visit: None,
        }
    }

    pub const fn is_cancelled(self) -> bool {
        self.patience_ms == KEYSTROKE_MS
    }

    /// A member's request as its front sees it after a failover.
    pub fn failed_over(self) -> Self {
        let Client::User(user) = self.client else {
            return self;
        };
        let path = match self.method() {
            "POST" => API_WRITE,
            _ => API_READ,
        };
        Self {
            client: Client::OfV2(user),
            path,
            ..self
        }
    }

    pub fn method(self) -> &'static str {
        match self.path {
            CART | CHECKOUT | API_WRITE => "POST",
            _ => "GET",
        }
    }
}
