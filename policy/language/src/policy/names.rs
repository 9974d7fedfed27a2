//! Checks of names and addresses. Names are short, and safe in headers, statistics and URLs.

use std::collections::{BTreeMap, HashSet};
use std::net::{IpAddr, SocketAddr};

use ipnet::IpNet;
use ombre_plan::vocabulary::Methods;
use ombre_release::duration::Millis;

use crate::report::{Field, Place};

const MAX_NAME: usize = 64;
const MAX_CLUSTER: usize = 256;
const MAX_TEXT: usize = 1024;
pub(crate) const DAY: Millis = Millis::from_secs(24 * 60 * 60);

/// Headers that Envoy reads, writes or removes for each connection. `host` is `:authority` there.
const OF_CONNECTIONS: [&str; 9] = [
    "host",
    "connection",
    "keep-alive",
    "proxy-connection",
    "transfer-encoding",
    "content-length",
    "te",
    "trailer",
    "upgrade",
];

/// Whether a byte may be in a name.
pub(crate) const fn is_name_byte(byte: u8) -> bool {
    byte.is_ascii_alphanumeric() || matches!(byte, b'-' | b'_' | b'.')
}

/// Whether a byte may be in the name of a header or of a method.
pub(crate) fn is_token_byte(byte: u8) -> bool {
    byte.is_ascii_alphanumeric() || b"!#$%&'*+-.^_`|~".contains(&byte)
}

/// Whether this can be the name of a service, route, version, audience, experiment, group or feature.
pub fn is_name(name: &str) -> bool {
    (1..=MAX_NAME).contains(&name.len()) && name.bytes().all(is_name_byte)
}

/// Checks the name of a service, route, version, audience, experiment, group or feature.
pub(crate) fn check_name(at: &Field<'_>, name: &str) {
    if !is_name(name) {
        at.error(format!(
            "`{name}` is not a name: use 1 to {MAX_NAME} letters, digits, `-`, `_` and `.`"
        ));
    }
}

/// The same, and returns the name.
pub(crate) fn checked_name(at: &Field<'_>, name: &str) -> String {
    check_name(at, name);
    name.to_owned()
}

/// Checks the name of an Envoy cluster, which allows more characters than other names.
pub(crate) fn check_cluster(at: &Field<'_>, name: &str) {
    if !(1..=MAX_CLUSTER).contains(&name.len()) || !name.bytes().all(|b| b.is_ascii_graphic()) {
        at.error(format!(
            "`{name}` is not a cluster name: use 1 to {MAX_CLUSTER} visible ASCII characters"
        ));
    }
}

/// Checks a text that is sent as a header value.
pub(crate) fn check_header_text(at: &Field<'_>, text: &str) {
    if text.len() > MAX_TEXT || !text.bytes().all(|b| matches!(b, b' '..=b'~')) {
        at.error(format!(
            "is sent as a header: use at most {MAX_TEXT} printable ASCII characters"
        ));
    }
}

/// Checks the name of a request header and returns it in lower case.
pub(crate) fn header_name(at: &Field<'_>, name: &str) -> String {
    check_header(at, name, |message| at.error(message))
}

/// The same for units and tokens. Release 2df4c3a accepted unreliable headers there, so they get only a warning.
pub(crate) fn lenient_header_name(at: &Field<'_>, name: &str) -> String {
    check_header(at, name, |message| at.warning(message))
}

fn check_header(at: &Field<'_>, name: &str, unreliable: impl Fn(&str)) -> String {
    let lower = name.to_ascii_lowercase();
    if lower.is_empty() || lower.len() > MAX_NAME || !lower.bytes().all(is_token_byte) {
        at.error(format!(
            "`{name}` is not a header name: use letters, digits and `-`"
        ));
    } else if lower.starts_with("x-ombre-") {
        at.error(format!("`{name}` belongs to ombre: choose another header"));
    } else if lower == "cookie" {
        unreliable(
            "`cookie` has all cookies of a client at once, and changes with each: write the name of one, like `{ cookie: uid }`",
        );
    } else if OF_CONNECTIONS.contains(&lower.as_str()) {
        unreliable(&format!(
            "`{name}` is for Envoy and its connection, filters cannot rely on it: choose another header"
        ));
    }
    lower
}

/// Names that must be unique, each with its first place.
#[derive(Debug, Default)]
pub(crate) struct Unique(pub(crate) BTreeMap<String, Place>);

/// The names of all files and services so far.
#[derive(Debug, Default)]
pub(crate) struct KnownNames {
    pub(crate) services: Unique,
    pub(crate) routes: Unique,
    /// Critical routes, by their names in statistics.
    pub(crate) critical: Unique,
    pub(crate) clusters: Unique,
    pub(crate) listeners: Unique,
    /// The methods that routes name, by their numbers in [`Methods`].
    pub(crate) methods: Vec<String>,
    /// Regexes that are known to compile. Thousands of routes may share a few, and compiling is slow.
    pub(crate) patterns: HashSet<String>,
}

impl KnownNames {
    /// The set of this one method. `None` when too many have a number.
    pub(crate) fn method(&mut self, name: &str) -> Option<Methods> {
        let number = self.methods.iter().position(|known| known == name);
        let number = number.unwrap_or_else(|| {
            self.methods.push(name.to_owned());
            self.methods.len().saturating_sub(1)
        });
        Some(Methods::numbered(number)).filter(|method| *method != Methods::NONE)
    }
}

impl Unique {
    /// Checks the characters of a name, and that it is new.
    pub(crate) fn check_name(&mut self, at: &Field<'_>, name: &str) {
        check_name(at, name);
        self.check(at, name);
    }

    pub(crate) fn check(&mut self, at: &Field<'_>, name: &str) {
        if let Some(Place { file, path, .. }) = self.0.get(name) {
            at.error(format!(
                "`{name}` is already the name of {path} in {file}: names are unique"
            ));
        } else {
            self.0.insert(name.to_owned(), at.place.clone());
        }
    }
}

/// The text is not the address of a host.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum AddressError {
    /// Not an IP address and a port.
    #[error("`{0}` is not an IP address and a port: write it like `10.0.0.1:8080` or `[::1]:8080`")]
    Socket(String),
    /// Not a name and a port.
    #[error("`{0}` is not a host name and a port: write it like `checkout.internal:8080`")]
    Host(String),
    /// An address where a name belongs.
    #[error("`{0}` is an address: list it in `endpoints`")]
    Ip(String),
}

/// Parses an IP address with a port that is not 0.
///
/// # Errors
/// When the text is something else.
pub fn socket_address(text: &str) -> Result<SocketAddr, AddressError> {
    let address = text.parse::<SocketAddr>().ok();
    // Envoy does not support zones of IPv6.
    let is_plain = |address: &SocketAddr| match address {
        SocketAddr::V4(_) => true,
        SocketAddr::V6(address) => address.scope_id() == 0,
    };
    address
        .filter(|address| address.port() != 0 && is_plain(address))
        .ok_or_else(|| AddressError::Socket(text.to_owned()))
}

/// Parses a DNS name with a port that is not 0.
///
/// # Errors
/// When the text is something else, or an address.
pub fn host_and_port(text: &str) -> Result<(String, u16), AddressError> {
    if text.parse::<SocketAddr>().is_ok() {
        return Err(AddressError::Ip(text.to_owned()));
    }
    let error = || AddressError::Host(text.to_owned());
    let (host, port) = text.rsplit_once(':').ok_or_else(error)?;
    let port = port.parse::<u16>().ok().filter(|port| *port != 0);
    let label = |label: &str| {
        let word = |b: u8| b.is_ascii_alphanumeric() || matches!(b, b'-' | b'_');
        (1..=63).contains(&label.len()) && label.bytes().all(word)
    };
    let name = host.strip_suffix('.').unwrap_or(host);
    if host.len() > 255 || !name.split('.').all(label) {
        return Err(error());
    }
    Ok((host.to_owned(), port.ok_or_else(error)?))
}

/// Checks the path of a file on Envoy's machine.
pub(crate) fn check_file(at: &Field<'_>, path: &str) {
    if !(1..=4096).contains(&path.len()) || path.chars().any(char::is_control) {
        at.error("is not the path of a file: use 1 to 4096 bytes without control characters");
    }
}

/// Checks a duration for Envoy: not zero, and not so long that it overflows there.
pub(crate) fn check_span(at: &Field<'_>, span: Millis) {
    if span == Millis::ZERO || span > DAY {
        at.error(format!("`{span}` is not between `1ms` and `{DAY}`"));
    }
}

impl Field<'_> {
    /// The given number, or the default. It must be at least 1.
    pub(crate) fn count<N: Copy + Default + PartialEq>(
        &self,
        key: &str,
        given: Option<N>,
        fill: N,
    ) -> N {
        let number = given.unwrap_or(fill);
        if number == N::default() {
            self.key(key).error("`0` has no effect: write at least 1");
        }
        number
    }
}

/// An IP address, or a range in CIDR notation.
pub(super) fn network(text: &str) -> Result<IpNet, String> {
    let network = text.parse::<IpNet>().ok();
    // Some parsers read `010` as octal and others as decimal. The standard library refuses it.
    let address = text
        .split('/')
        .next()
        .and_then(|it| it.parse::<IpAddr>().ok());
    let network = address.and_then(|address| match text.contains('/') {
        true => network,
        false => Some(address.into()),
    });
    match network {
        None => Err(format!(
            "`{text}` is not an address or a range: write it like `203.0.113.7`, `203.0.113.0/24` or `2001:db8::/32`"
        )),
        Some(network) if network.trunc() != network => Err(format!(
            "`{text}` has bits beyond its prefix: write `{}` for the range, or `{}` for the one address",
            network.trunc(),
            network.addr()
        )),
        Some(network) => Ok(network),
    }
}

#[cfg(test)]
mod tests {
    #[cfg(target_arch = "wasm32")]
    use wasm_bindgen_test::wasm_bindgen_test as test;

    use super::*;

    #[test]
    fn addresses_need_an_ip_and_a_port() {
        for (text, sound) in [
            ("10.0.0.1:8080", true),
            ("[::1]:8080", true),
            ("[fe80::1%2]:8080", false),
            ("10.0.0.1", false),
            ("10.0.0.1:0", false),
            ("10.0.0.1:65536", false),
            ("::1:8080", false),
            ("localhost:8080", false),
            ("", false),
        ] {
            assert_eq!(socket_address(text).is_ok(), sound, "{text}");
        }
    }

    #[test]
    fn hosts_need_a_name_and_a_port() {
        for (text, expected) in [
            ("checkout.internal:8080", Some(("checkout.internal", 8080))),
            ("localhost:1", Some(("localhost", 1))),
            ("_http.a-b.c.:80", Some(("_http.a-b.c.", 80))),
            ("checkout", None),
            ("checkout:", None),
            ("checkout:0", None),
            ("checkout:70000", None),
            (":80", None),
            (".:80", None),
            ("a..b:80", None),
            ("a b:80", None),
            ("a/b:80", None),
            ("10.0.0.1:80", None),
            ("[::1]:80", None),
        ] {
            let expected = expected.map(|(host, port)| (host.to_owned(), port));
            assert_eq!(host_and_port(text).ok(), expected, "{text}");
        }
    }

    #[cfg(not(target_arch = "wasm32"))]
    mod properties {
        use proptest::prelude::*;

        use super::*;

        proptest! {
            #[test]
            fn any_text_is_parsed_without_panic(text in ".{0,40}") {
                if let Ok(address) = socket_address(&text) {
                    prop_assert_eq!(address.to_string().parse(), Ok(address));
                }
                let _ = host_and_port(&text);
            }

            #[test]
            fn addresses_are_not_hosts(ip in any::<IpAddr>(), port in any::<u16>()) {
                prop_assert!(host_and_port(&SocketAddr::new(ip, port).to_string()).is_err());
            }
        }
    }
}
