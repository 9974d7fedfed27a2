//! The files that pages load. A bundler puts a hash of a file's content into its name, so only one build may have that
//! name, and any build that has it serves the same bytes.

use super::endpoint::{is_bundled, is_hashed, mask_of, segments, split_extension};

/// Separates a [`MissedFile`] from the route in a sample's label. Earlier controllers take both for the route's name.
const MARK: &str = "|missed=";
const MEDIA: &str = "png jpg jpeg gif svg webp avif ico woff woff2 ttf otf";

/// A script or a style sheet that a build has not served in a usable type.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct MissedFile {
    /// A hash of its name without the content hash, which is the same in every build.
    pub family: u16,
    /// A hash of its whole name.
    pub name: u16,
}

impl MissedFile {
    /// `None` if the target is no script or style sheet.
    pub fn at(target: &[u8]) -> Option<Self> {
        let (stem, extension) = file_name(target)?;
        let is_code =
            matches!(extension, b"js" | b"mjs" | b"css" | b"wasm") || is_hashed(stem, extension);
        let family = match is_chunk(target) {
            true => without_hash(stem),
            false => stem,
        };
        is_code.then(|| Self {
            family: mask_of(family) ^ mask_of(extension),
            name: mask_of(stem),
        })
    }

    /// The file in the label of a sampled request.
    pub fn in_label(label: &str) -> Option<Self> {
        let (route, _) = label.split_once(' ')?;
        let (_, number) = route.rsplit_once(MARK)?;
        let number: u32 = number.parse().ok()?;
        Some(Self {
            family: (number >> 16) as u16,
            name: number as u16,
        })
    }

    /// The first word of the label of a request for it.
    pub fn marked_route(self, route: &str) -> String {
        let number = u32::from(self.family) << 16 | u32::from(self.name);
        format!("{route}{MARK}{number}")
    }
}

/// The route's name in the first word of a label.
pub(super) fn unmarked_route(word: &str) -> &str {
    word.rsplit_once(MARK).map_or(word, |(route, _)| route)
}

/// Whether browsers accept the file with this `Content-Type`, which is in lower case. They refuse any other type for a
/// style sheet, a module, or a script with `nosniff`.
pub(super) fn is_usable_as(target: &[u8], content_type: &[u8]) -> bool {
    let mut parts = content_type.split(|byte| *byte == b';');
    let kind = parts.next().unwrap_or_default().trim_ascii();
    match file_name(target) {
        Some((_, b"js" | b"mjs")) => kind.ends_with(b"javascript") || kind.ends_with(b"ecmascript"),
        Some((_, b"css")) => kind == b"text/css",
        Some((_, b"wasm")) => kind == b"application/wasm",
        _ => true,
    }
}

/// Whether a target is any file with a content hash: a chunk, an image or a font.
pub(crate) fn is_hashed_asset(target: &[u8]) -> bool {
    let Some((stem, extension)) = file_name(target) else {
        return false;
    };
    if !MEDIA.split(' ').any(|it| it.as_bytes() == extension) {
        return is_chunk(target);
    }
    // An upload is often named by a hash alone. A bundler keeps the original name before it.
    let name = without_hash(stem);
    let hash = stem.get(name.len()..).unwrap_or_default();
    let is_random = |byte: &u8| byte.is_ascii_digit() || byte.is_ascii_uppercase();
    is_bundled(target)
        || !name.is_empty()
            && hash.iter().any(is_random)
            && hash.iter().any(u8::is_ascii_alphabetic)
}

/// Whether a target is a script or a style sheet with a content hash.
pub(super) fn is_chunk(target: &[u8]) -> bool {
    let Some((stem, extension)) = file_name(target) else {
        return false;
    };
    is_bundled(target) && matches!(extension, b"js" | b"mjs" | b"css")
        || is_hashed(stem, extension) && without_hash(stem) != stem
}

/// The stem and the extension.
fn file_name(target: &[u8]) -> Option<(&[u8], &[u8])> {
    if !target.contains(&b'.') {
        return None;
    }
    segments(target).last().and_then(split_extension)
}

/// What precedes the hash in `index-B3xk9aZq` or `main.3f2a1b4c.chunk`. The whole stem if it has no hash.
fn without_hash(stem: &[u8]) -> &[u8] {
    let mut start = 0_usize;
    for part in stem.split(|byte| b"-.".contains(byte)) {
        if part.len() >= 8 && part.iter().all(u8::is_ascii_hexdigit) {
            return stem.get(..start.saturating_sub(1)).unwrap_or_default();
        }
        start += part.len() + 1;
    }
    // Rollup's hash has eight characters, and may be the whole name.
    match stem.split_last_chunk::<8>() {
        Some(([name @ .., b'-' | b'.'] | name @ [], hash)) if !hash.contains(&b'.') => name,
        _ => stem,
    }
}

#[cfg(test)]
mod tests {
    #[cfg(target_arch = "wasm32")]
    use wasm_bindgen_test::wasm_bindgen_test as test;

    use super::*;

    #[test]
    fn file_keeps_its_family_when_its_hash_changes() {
        let family = |path: &str| MissedFile::at(path.as_bytes()).unwrap().family;
        for (one, other, is_same) in [
            ("/print-B-x3_aQz.css", "/print-Zk81xQpL.css", true),
            ("/7.3f2a9c1d.chunk.js", "/7.0b1c2d3e.chunk.js", true),
            ("/_nuxt/DlAUqK2U.js", "/_nuxt/BHs8FnOA.js", true),
            ("/print-Zk81xQpL.css", "/index-Zk81xQpL.css", false),
            ("/index-Zk81xQpL.css", "/index-Zk81xQpL.js", false),
            ("/css/print.css", "/css/main.css", false),
        ] {
            assert_eq!(family(one) == family(other), is_same, "{one}, {other}");
        }
        assert_eq!(MissedFile::at(b"/logo.png"), None);
    }

    #[test]
    fn label_carries_the_file_and_keeps_the_route() {
        let file = MissedFile::at(b"/index-Zk81xQpL.js").unwrap();
        let word = file.marked_route("shop");
        assert_eq!(MissedFile::in_label(&format!("{word} GET /")), Some(file));
        assert_eq!(unmarked_route(&word), "shop");
        assert_eq!(MissedFile::in_label("shop GET /"), None);
    }

    #[test]
    fn browsers_need_the_type_of_the_extension() {
        for (path, kind, is_usable) in [
            ("/a.js", "text/javascript; charset=utf-8", true),
            ("/a.mjs", "application/x-javascript", true),
            ("/a.js", "text/plain", false),
            ("/a.js", "", false),
            ("/a.css", "text/css", true),
            ("/a.css", "application/octet-stream", false),
            ("/a.js.map", "application/json", true),
        ] {
            let found = is_usable_as(path.as_bytes(), kind.as_bytes());
            assert_eq!(found, is_usable, "{path} as {kind}");
        }
    }

    #[test]
    fn images_and_fonts_are_hashed_only_by_a_bundler() {
        for (path, is_hashed) in [
            ("/assets/logo-B3xk9aZq.svg", true),
            ("/static/media/inter.3f2a9c1d7e.woff2", true),
            ("/_next/static/media/logo.png", true),
            ("/uploads/3f2a9c1d7e.png", false),
            ("/photos/IMG-20240101.jpg", false),
            ("/images/dark-mountain.png", false),
        ] {
            assert_eq!(is_hashed_asset(path.as_bytes()), is_hashed, "{path}");
        }
    }
}
