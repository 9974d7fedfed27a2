//! Notes that apply to several places.

use std::collections::BTreeMap;

const MOST_NAMED: usize = 3;

/// Collects notes so that each is printed once, with its places.
#[derive(Debug, Default)]
pub struct Notes(BTreeMap<String, Vec<String>>);

impl Notes {
    /// Adds a note about one place.
    pub fn add(&mut self, place: String, text: String) {
        self.0.entry(text).or_default().push(place);
    }

    /// One line for each note: `PLACE; PLACE: TEXT`.
    pub fn lines(self) -> impl Iterator<Item = String> {
        self.0.into_iter().map(|(text, mut places)| {
            if places.len() > MOST_NAMED {
                let others = places.split_off(MOST_NAMED);
                places.push(format!("and {} more", others.len()));
            }
            format!("{}: {text}", places.join("; "))
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn repeated_note_is_one_line() {
        let mut notes = Notes::default();
        for route in 1..=15 {
            notes.add(format!("route {route}"), "common".to_owned());
        }
        notes.add("route 2".to_owned(), "rare".to_owned());
        assert_eq!(
            Vec::from_iter(notes.lines()),
            [
                "route 1; route 2; route 3; and 12 more: common",
                "route 2: rare"
            ]
        );
    }
}
