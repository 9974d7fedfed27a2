//! A set of texts whose lookup costs the same at any size.

use serde::{Deserialize, Serialize};

use crate::plan::table::{LabelTable, TextSpan};

/// The set. It keeps the texts, not only their hashes: a client could choose a value with the hash of a member.
#[derive(Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ValueSet {
    /// The members in ascending order, each followed by a line break.
    text: String,
    table: LabelTable,
}

impl ValueSet {
    /// The set of these values, which have no line break and take less than 4 GiB together.
    pub fn new(mut values: Vec<&str>) -> Self {
        values.sort_unstable();
        values.dedup();
        let mut text = String::new();
        let mut entries = Vec::with_capacity(values.len());
        for value in values {
            let (start, length) = (text.len() as u32, value.len() as u32);
            entries.push((0, TextSpan { start, length }, 1));
            text.extend([value, "\n"]);
        }
        let table = LabelTable::new(&text, &entries);
        Self { text, table }
    }

    /// Whether a value is a member.
    pub fn contains(&self, value: &[u8]) -> bool {
        self.table.find(&self.text, 0, value).is_some()
    }

    /// The members in ascending order.
    pub fn iter(&self) -> impl Iterator<Item = &str> {
        self.text.split_terminator('\n')
    }
}
