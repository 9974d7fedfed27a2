//! Events in JSON: an object with the list `events`, a list, or objects one after another.

use std::collections::BTreeMap;
use std::fmt;
use std::io::BufRead;

use serde::de::{self, DeserializeSeed, Deserializer, MapAccess, SeqAccess, Visitor};
use serde_json::Value;
use serde_json::value::RawValue;

use super::row::{Dialect, Field, FileError, Place, Row, RowError, is_remark};

/// The keys of a list of events.
const LISTS: [&str; 2] = ["events", "batch"];

type Object = BTreeMap<String, Box<RawValue>>;

/// Hands over the events of documents while they are parsed.
struct Stream<'a> {
    dialect: &'a Dialect,
    take: &'a mut dyn FnMut(Place, Row) -> bool,
    items: u64,
    is_stopped: bool,
}

/// With an event on one of the first lines, each line is read by itself, so that a damaged one costs no other.
pub(super) fn read(
    head: &[u8],
    input: impl BufRead,
    dialect: &Dialect,
    take: &mut dyn FnMut(Place, Row) -> bool,
) -> Result<(), FileError> {
    let lines = head
        .split(|byte| *byte == b'\n')
        .take_while(|line| line.starts_with(b"{") && line.trim_ascii().ends_with(b"}"));
    if lines
        .flat_map(serde_json::from_slice)
        .any(|object| is_event(&object, dialect))
    {
        for (number, line) in (1..).zip(input.split(b'\n')) {
            let line = line?;
            let line = line
                .strip_prefix("\u{feff}".as_bytes())
                .unwrap_or(&line)
                .trim_ascii();
            if !line.is_empty()
                && !is_remark(line)
                && !take(Place::Line(number), parse(line, dialect))
            {
                break;
            }
        }
        return Ok(());
    }
    let mut documents = serde_json::Deserializer::from_reader(input);
    let mut stream = Stream {
        dialect,
        take,
        items: 0,
        is_stopped: false,
    };
    while documents.end().is_err() {
        if let Err(error) = documents.deserialize_any(&mut stream) {
            return if stream.is_stopped {
                Ok(())
            } else {
                Err(error.into())
            };
        }
    }
    Ok(())
}

fn parse(text: &[u8], dialect: &Dialect) -> Row {
    if !text.starts_with(b"{") {
        return Err(RowError::NoObject.into());
    }
    let object = serde_json::from_slice(text).map_err(RowError::Json)?;
    row(&object, dialect)
}

fn row(object: &Object, dialect: &Dialect) -> Row {
    let parsed = dialect.row(|field| get(object, field, dialect))?;
    if !dialect.is_export {
        return Ok(parsed);
    }
    dialect.check_time(parsed, || {
        let all = object
            .clone()
            .into_iter()
            .chain(properties(object).unwrap_or_default());
        all.map(|(key, value)| (key, value.get().trim_matches('"').replace("null", "")))
    })
}

fn properties(object: &Object) -> Option<Object> {
    serde_json::from_str(object.get("properties")?.get()).ok()
}

/// The best key that is not null. Analytics tools keep an event's own fields in `properties`.
fn get(object: &Object, field: Field, dialect: &Dialect) -> Result<Value, RowError> {
    let find = |object: &Object| {
        let present = object.iter().filter(|(_, value)| value.get() != "null");
        let (_, text) = present
            .filter_map(|(key, value)| Some((dialect.rank(field, key)?, value.get())))
            .min()?;
        Some(serde_json::from_str(text))
    };
    let nested = || find(&properties(object)?);
    Ok(find(object)
        .or_else(nested)
        .transpose()?
        .unwrap_or_default())
}

fn is_event(object: &Object, dialect: &Dialect) -> bool {
    let has = |field| {
        get(object, field, dialect).is_ok_and(|value| value.is_string() || value.is_number())
    };
    let has_list = LISTS.iter().any(|key| {
        object
            .get(*key)
            .is_some_and(|value| value.get().starts_with('['))
    });
    !has_list && [Field::Id, Field::Event, Field::Unit].into_iter().any(has)
}

impl Stream<'_> {
    fn emit<E: de::Error>(&mut self, row: Row) -> Result<(), E> {
        self.items += 1;
        self.is_stopped = !(self.take)(Place::Item(self.items), row);
        if self.is_stopped {
            Err(E::custom("stopped"))
        } else {
            Ok(())
        }
    }
}

impl<'de> Visitor<'de> for &mut Stream<'_> {
    type Value = ();

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a list of events")
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut list: A) -> Result<(), A::Error> {
        while let Some(item) = list.next_element::<Box<RawValue>>()? {
            self.emit(parse(item.get().as_bytes(), self.dialect))?;
        }
        Ok(())
    }

    fn visit_map<A: MapAccess<'de>>(self, mut map: A) -> Result<(), A::Error> {
        let (mut object, mut has_list, dialect) = (Object::new(), false, self.dialect);
        while let Some(key) = map.next_key::<String>()? {
            if LISTS.contains(&key.as_str()) {
                has_list = true;
                map.next_value_seed(&mut *self)?;
            } else {
                object.insert(key, map.next_value()?);
            }
        }
        if has_list {
            Ok(())
        } else if is_event(&object, dialect) {
            self.emit(row(&object, dialect))
        } else {
            Err(de::Error::custom(FileError::NoEvents))
        }
    }
}

impl<'de> DeserializeSeed<'de> for &mut Stream<'_> {
    type Value = ();

    fn deserialize<D: Deserializer<'de>>(self, list: D) -> Result<(), D::Error> {
        list.deserialize_seq(self)
    }
}
