//! Ranges of IP addresses. An IPv4 address that is mapped into IPv6, as a dual-stack listener reports it, counts as IPv4.

use core::net::{IpAddr, SocketAddr};

use serde::{Deserialize, Serialize};

/// An address in an order that puts all of IPv4 before all of IPv6: whether it is IPv6, and its bits.
type Key = (bool, u128);

/// The addresses from a first to a last one.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct AddressRange {
    first: Key,
    last: Key,
}

/// Ranges that are sorted and do not overlap.
#[derive(Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct AddressSet(Vec<AddressRange>);

impl AddressRange {
    /// The range with these ends, which are of one family.
    pub fn new(first: IpAddr, last: IpAddr) -> Self {
        let (first, last) = match (first.to_canonical(), last.to_canonical()) {
            mapped @ (IpAddr::V4(_), IpAddr::V4(_)) => mapped,
            _ => (first, last),
        };
        Self {
            first: key(first),
            last: key(last),
        }
    }
}

impl AddressSet {
    /// The union of these ranges.
    pub fn new(mut ranges: Vec<AddressRange>) -> Self {
        ranges.sort_unstable();
        ranges.dedup_by(|next, kept| {
            let touches = next.first <= (kept.last.0, kept.last.1.saturating_add(1));
            if touches {
                kept.last = kept.last.max(next.last);
            }
            touches
        });
        Self(ranges)
    }

    /// Whether an address is in a range.
    pub fn contains(&self, address: IpAddr) -> bool {
        let address = key(address.to_canonical());
        self.covers(&AddressRange {
            first: address,
            last: address,
        })
    }

    /// Whether all addresses of a range are in the set.
    pub fn covers(&self, range: &AddressRange) -> bool {
        let at = self.0.partition_point(|it| it.last < range.last);
        self.0.get(at).is_some_and(|it| it.first <= range.first)
    }

    /// The ranges in ascending order.
    pub fn ranges(&self) -> &[AddressRange] {
        &self.0
    }
}

/// Reads an address with or without a port. The client of a Unix socket has none.
pub fn client_address(text: &[u8]) -> Option<IpAddr> {
    let text = str::from_utf8(text).ok()?;
    let socket = text.parse::<SocketAddr>().map(|socket| socket.ip());
    socket.or_else(|_| text.parse()).ok()
}

const fn key(address: IpAddr) -> Key {
    match address {
        IpAddr::V4(address) => (false, address.to_bits() as u128),
        IpAddr::V6(address) => (true, address.to_bits()),
    }
}

#[cfg(test)]
mod tests {
    #[cfg(target_arch = "wasm32")]
    use wasm_bindgen_test::wasm_bindgen_test as test;

    use super::*;

    fn set(ends: &[(&str, &str)]) -> AddressSet {
        let range = |(first, last): &(&str, &str)| {
            AddressRange::new(first.parse().unwrap(), last.parse().unwrap())
        };
        AddressSet::new(ends.iter().map(range).collect())
    }

    #[test]
    fn address_is_found_in_every_form() {
        let office = set(&[
            ("203.0.113.0", "203.0.113.255"),
            ("203.0.113.8", "203.0.113.15"),
            ("::ffff:198.51.100.0", "::ffff:198.51.100.255"),
            ("2001:db8::", "2001:db8::ffff"),
        ]);
        for (text, is_member) in [
            ("203.0.113.0:443", true),
            ("203.0.113.255", true),
            ("203.0.114.0:0", false),
            ("203.0.112.255", false),
            ("[::ffff:203.0.113.200]:80", true),
            ("198.51.100.7:80", true),
            ("[2001:db8::ffff]:80", true),
            ("2001:db8::1:0", false),
            ("::203.0.113.7", false),
            ("/run/envoy.sock", false),
            ("", false),
        ] {
            let found = client_address(text.as_bytes()).is_some_and(|it| office.contains(it));
            assert_eq!(found, is_member, "{text}");
        }
    }

    #[test]
    fn whole_family_has_no_address_of_the_other() {
        let v4 = ("0.0.0.0", "255.255.255.255");
        let v6 = ("::", "ffff:ffff:ffff:ffff:ffff:ffff:ffff:ffff");
        let has = |ends: &[_], text: &str| set(ends).contains(text.parse().unwrap());
        assert!(has(&[v4], "10.0.0.1") && !has(&[v4], "::1"));
        assert!(has(&[v6], "::1") && !has(&[v6], "::ffff:10.0.0.1"));
        assert_eq!(set(&[v6, v4]).ranges().len(), 2);
    }
}
