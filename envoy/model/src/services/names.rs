//! What the names of clusters say about services and versions.

/// Leaves room for the numbers in the names of routes.
const LONGEST_NAME: usize = 52;
/// Words that name a slot or a stage, and not a service.
const ROLES: [&str; 14] = [
    "baseline",
    "beta",
    "blue",
    "canary",
    "candidate",
    "current",
    "green",
    "main",
    "new",
    "next",
    "preview",
    "primary",
    "prod",
    "stable",
];

/// The words of a name without its number and its role: `shop` of `shop_v2` and of `shop-canary`.
pub(crate) fn stem(cluster: &str) -> Vec<String> {
    let name = numbered(cluster)
        .map_or_else(|| cluster.to_owned(), |(base, _)| base)
        .to_ascii_lowercase();
    let words = name
        .split(is_separator)
        .filter(|word| !word.is_empty() && !ROLES.contains(word));
    words.map(str::to_owned).collect()
}

/// `checkout_v2` is number 2 of `checkout`. A mesh has the number in the middle: `outbound|80|v2|checkout`.
pub(crate) fn numbered(cluster: &str) -> Option<(String, u16)> {
    let mut words = Vec::from_iter(cluster.split_inclusive(is_separator));
    let number = |word: &str| {
        word.trim_end_matches(is_separator)
            .strip_prefix('v')?
            .parse::<u16>()
            .ok()
    };
    let at = words
        .iter()
        .rposition(|word| number(word).is_some_and(|it| (1..1000).contains(&it)))?;
    let number = number(words.remove(at))?;
    Some((
        words.concat().trim_end_matches(is_separator).to_owned(),
        number,
    ))
}

/// `web` of `web-primary` and `web-canary`.
pub(super) fn shared_words<'t>(name: &'t str, other: &str) -> &'t str {
    let other = numbered(other).map_or_else(|| other.to_owned(), |(base, _)| base);
    let words = name.split(is_separator).zip(other.split(is_separator));
    let length: usize = words
        .take_while(|(a, b)| a == b)
        .map(|(word, _)| word.len() + 1)
        .sum();
    name.get(..length.saturating_sub(1)).unwrap_or(name)
}

const fn is_separator(character: char) -> bool {
    !character.is_ascii_alphanumeric()
}

/// A long name keeps its end, where meshes have the service.
pub(super) fn as_name(text: &str) -> String {
    let text = text.trim_suffix(".svc.cluster.local");
    let end = text.chars().skip(text.len().saturating_sub(LONGEST_NAME));
    let name = end.map(|it| {
        if is_separator(it) && !"_.".contains(it) {
            '-'
        } else {
            it
        }
    });
    name.collect::<String>()
        .trim_matches(is_separator)
        .to_owned()
}
