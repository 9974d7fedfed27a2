//! Learns which positions of a path hold names, as in `/*/*/issues`. A filter cannot tell a name from any other word, so
//! the users of such an endpoint arrive spread over many.

use std::collections::BTreeMap;

use ombre_plan::outcomes::{Endpoint, build_tag};

/// A position with this many different words is a parameter.
const MANY: usize = 3;
const MOST_FAMILIES: usize = 1024;

/// The endpoints of a family have the same method, depth and last word.
#[derive(Debug, Clone, Default)]
pub(super) struct Parameters {
    /// By family and position, the hashes of the first words.
    families: BTreeMap<u32, Vec<Vec<u32>>>,
}

/// The segments of an endpoint after its method.
struct Path<'a> {
    method: &'a str,
    inner: Vec<&'a str>,
    /// From the last word on.
    end: String,
}

impl Parameters {
    pub(super) fn learn(&mut self, endpoint: Endpoint<'_>) {
        let Some(path) = Path::of(endpoint) else {
            return;
        };
        if self.families.len() >= MOST_FAMILIES {
            self.families
                .retain(|_, positions| positions.iter().any(|words| words.len() >= MANY));
            while self.families.len() > MOST_FAMILIES * 3 / 4 {
                self.families.pop_last();
            }
        }
        let positions = self.families.entry(path.family()).or_default();
        positions.resize(path.inner.len(), Vec::new());
        for (words, word) in positions.iter_mut().zip(path.inner) {
            let hash = build_tag(Some(word));
            if words.len() < MANY && !words.contains(&hash) {
                words.push(hash);
            }
        }
    }

    /// The endpoint with `*` for its parameters, if that is another name.
    pub(super) fn pattern(&self, endpoint: Endpoint<'_>) -> Option<String> {
        let mut path = Path::of(endpoint)?;
        let positions = self.families.get(&path.family())?;
        for (word, words) in path.inner.iter_mut().zip(positions) {
            if words.len() >= MANY {
                *word = "*";
            }
        }
        let pattern = [path.method, &path.inner.join("/"), &path.end].join("/");
        (pattern != endpoint.name()).then_some(pattern)
    }
}

impl<'a> Path<'a> {
    fn of(endpoint: Endpoint<'a>) -> Option<Self> {
        let (method, path) = endpoint.name().split_once('/')?;
        let mut inner = Vec::from_iter(path.split('/'));
        let last = inner.iter().rposition(|it| !matches!(*it, "*" | ""))?;
        (last > 0 && !endpoint.is_grpc()).then(|| Self {
            method,
            end: inner.split_off(last).join("/"),
            inner,
        })
    }

    fn family(&self) -> u32 {
        build_tag(Some(&format!(
            "{}{}/{}",
            self.method,
            self.inner.len(),
            self.end
        )))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn position_with_many_words_is_a_parameter() {
        for (paths, expected) in [
            (
                "/ann/app/issues /bob/lib/issues /eve/web/issues",
                Some("GET /*/*/issues"),
            ),
            (
                "/en/shop/cart/* /de/shop/cart/* /fr/shop/cart/*",
                Some("GET /*/shop/cart/*"),
            ),
            (
                "/t/acme/bills/ /t/*/bills/ /t/initech/bills/",
                Some("GET /t/*/bills/"),
            ),
            ("/v1/orders /v2/orders", None),
            ("/cart /login /orders/* /search", None),
            ("/api/cart /api/login /api/search", None),
        ] {
            let names = Vec::from_iter(paths.split(' ').map(|path| format!("GET {path}")));
            let mut parameters = Parameters::default();
            names
                .iter()
                .flat_map(|it| Endpoint::parse(it))
                .for_each(|it| parameters.learn(it));
            let first = Endpoint::parse(&names[0]).unwrap();
            assert_eq!(parameters.pattern(first).as_deref(), expected, "{paths}");
            assert!(
                expected
                    .and_then(Endpoint::parse)
                    .is_none_or(|it| it.contains(first) && !first.contains(it))
            );
        }
    }
}
