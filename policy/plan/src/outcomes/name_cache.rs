//! Remembers the endpoints of recent request lines, because deriving one scans the path several times.

use xxhash_rust::xxh64::xxh64;

use super::endpoint::write_name;

const ENTRIES: usize = 256;

/// A direct-mapped cache. It compares whole keys, so a client that makes hashes collide only causes misses.
#[derive(Debug, Default)]
pub(super) struct NameCache {
    entries: Vec<Entry>,
    key: Vec<u8>,
}

#[derive(Debug, Default)]
struct Entry {
    key: Vec<u8>,
    name: String,
}

impl NameCache {
    /// The name of a request's endpoint.
    pub(super) fn get(&mut self, method: &[u8], target: &[u8], is_grpc: bool) -> &str {
        self.write_key(method, target, is_grpc);
        self.entries.resize_with(ENTRIES, Entry::default);
        let Some(entry) = self.entries.get_mut(xxh64(&self.key, 0) as usize % ENTRIES) else {
            return "";
        };
        if entry.key != self.key {
            std::mem::swap(&mut entry.key, &mut self.key);
            entry.name.clear();
            write_name(&mut entry.name, method, target, is_grpc);
        }
        &entry.name
    }

    /// No name has the digits that start a segment, so `/orders/17` and `/orders/42` share a key.
    fn write_key(&mut self, method: &[u8], target: &[u8], is_grpc: bool) {
        self.key.clear();
        self.key.extend_from_slice(method);
        self.key.push(is_grpc.into());
        let mut is_leading = false;
        self.key.extend(target.iter().map(|&byte| {
            let is_number = is_leading && byte.is_ascii_digit();
            is_leading = is_number || byte == b'/';
            if is_number { b'0' } else { byte }
        }));
    }
}

#[cfg(all(test, not(target_arch = "wasm32")))]
mod tests {
    use proptest::collection::vec;
    use proptest::prelude::*;

    use super::*;

    const TARGET: &str = r"(/(v|cart|a\.B|%4|main-aaaaaaa)?[0-2]{0,2}(\.js|\.mp[34])?){1,2}";

    #[test]
    fn ids_of_one_length_share_an_entry() {
        let mut cache = NameCache::default();
        for id in 100..1000 {
            let target = format!("/v2/orders/{id}");
            assert_eq!(
                cache.get(b"GET", target.as_bytes(), false),
                "GET /v2/orders/*"
            );
        }
        let used = cache.entries.iter().filter(|it| !it.name.is_empty());
        assert_eq!(used.count(), 1);
    }

    proptest! {
        #[test]
        fn cache_changes_no_name(requests in vec(("GET|PUT", TARGET, any::<bool>()), 200)) {
            let mut cache = NameCache::default();
            for (method, target, is_grpc) in requests {
                let mut name = String::new();
                write_name(&mut name, method.as_bytes(), target.as_bytes(), is_grpc);
                prop_assert_eq!(cache.get(method.as_bytes(), target.as_bytes(), is_grpc), name);
            }
        }
    }
}
