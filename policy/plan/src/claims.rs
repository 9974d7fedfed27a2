//! The JWT claims that Envoy has verified. `jwt_authn` puts them into the request's dynamic metadata, which no client can
//! write. This reads that metadata in place, in protobuf's encoding of `envoy.config.core.v3.Metadata`: a generated decoder
//! would allocate for every claim.

mod json;

pub use json::from_json;

/// The namespace of `jwt_authn` in dynamic metadata.
pub const NAMESPACE: &str = "envoy.filters.http.jwt_authn";

// The field numbers of `google.protobuf.Value`.
const NUMBER: u64 = 2;
const STRING: u64 = 3;
const BOOL: u64 = 4;
const STRUCT: u64 = 5;
const LIST: u64 = 6;

/// Deeper objects and lists are not read, which bounds the stack.
const MAX_DEPTH: u8 = 16;
/// Above this, a double does not hold every whole number.
const LARGEST_EXACT: f64 = (1_u64 << 53) as f64;

type Test<'t> = &'t mut dyn FnMut(&[u8]) -> bool;

/// Whether any value of a claim passes a test. A dot in `path` is part of a name or leads into an object. Each member of
/// a list is a value. Whole numbers and booleans are tested as text, objects and fractions as an empty text.
pub fn any(metadata: &[u8], path: &[u8], test: Test<'_>) -> bool {
    let mut namespaces = entries(metadata);
    namespaces.any(|(name, object)| name == NAMESPACE.as_bytes() && inside(object, path, 0, test))
}

fn inside(object: &[u8], path: &[u8], depth: u8, test: Test<'_>) -> bool {
    entries(object).any(|(name, value)| match path.strip_prefix(name) {
        Some([]) => passes(value, None, depth, test),
        Some([b'.', rest @ ..]) => passes(value, Some(rest), depth, test),
        _ => false,
    })
}

/// Tests a `Value`, or what `path` names inside it.
fn passes(value: &[u8], path: Option<&[u8]>, depth: u8, test: Test<'_>) -> bool {
    let Some(kind) = Fields(value).next().filter(|_| depth < MAX_DEPTH) else {
        return false;
    };
    match (kind, path) {
        ((LIST, list), _) => Fields(list).any(|(_, it)| passes(it, path, depth + 1, test)),
        ((STRUCT, object), Some(path)) => inside(object, path, depth + 1, test),
        ((STRUCT, _), None) => test(b""),
        ((STRING, text), None) => test(text),
        ((BOOL, [0]), None) => test(b"false"),
        ((BOOL, _), None) => test(b"true"),
        ((NUMBER, bits), None) => test(whole_number(bits).unwrap_or_default().as_bytes()),
        _ => false,
    }
}

fn whole_number(bits: &[u8]) -> Option<String> {
    let number = f64::from_le_bytes(bits.try_into().ok()?);
    let is_whole = number.fract() == 0.0 && number.abs() < LARGEST_EXACT;
    is_whole.then(|| (number as i64).to_string())
}

/// The keys and values of the map in field 1 of a message.
fn entries(message: &[u8]) -> impl Iterator<Item = (&[u8], &[u8])> {
    let entries = Fields(message).filter(|(number, _)| *number == 1);
    entries.map(|(_, entry)| {
        let field = |wanted| Fields(entry).find(|(number, _)| *number == wanted);
        let [key, value] = [1, 2].map(|wanted| field(wanted).unwrap_or_default().1);
        (key, value)
    })
}

/// The fields of a message, each with its number and its bytes. A damaged message is read up to the damage.
struct Fields<'a>(&'a [u8]);

impl<'a> Iterator for Fields<'a> {
    type Item = (u64, &'a [u8]);

    fn next(&mut self) -> Option<Self::Item> {
        let tag = self.varint()?;
        let length = match tag & 7 {
            0 => self.0.iter().position(|byte| *byte < 128)? + 1,
            1 => 8,
            2 => self.varint()?.try_into().ok()?,
            _ => return None,
        };
        Some((tag >> 3, self.0.split_off(..length)?))
    }
}

impl Fields<'_> {
    fn varint(&mut self) -> Option<u64> {
        let mut number = 0;
        for shift in (0..64).step_by(7) {
            let byte = self.0.split_off_first()?;
            number |= u64::from(byte & 127) << shift;
            if *byte < 128 {
                return Some(number);
            }
        }
        None
    }
}

#[cfg(test)]
mod tests;
