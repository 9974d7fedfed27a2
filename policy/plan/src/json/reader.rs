//! Collects the [`Structure`] of a body while it passes.

use std::sync::Arc;

use super::envelope::Envelope;
use super::{
    Field, JsonRules, JsonStream, Kind, Kinds, MOST_BYTES, Step, Structure, Visitor, is_field_name,
};

/// Deeper containers are not entered.
const DEEPEST: usize = 8;
/// So many objects at one path are entered, and as many lists. A limit in bytes would differ between builds.
const MOST_ENTERED: u32 = 32;
/// Nested paths leave some room for the keys at the top, which may follow a large map.
const MOST_NESTED: usize = Structure::MOST_FIELDS - 32;
/// Further keys of a body are not looked up.
const MOST_KEYS: usize = 8192;

/// Reads one body, in bounded memory.
#[derive(Debug)]
pub struct StructureReader {
    stream: JsonStream,
    collector: Collector,
    /// How many more bytes it may read. `None` once the body is longer.
    budget: Option<usize>,
}

#[derive(Debug)]
struct Collector {
    rules: Arc<JsonRules>,
    paths: Vec<Path>,
    /// The position and the type of each open container.
    open: Vec<(usize, Kind)>,
    /// The path of the last key, unless that is left out.
    keyed: Option<usize>,
    envelope: Envelope,
    /// The last path that was found. The next one usually follows it.
    last: usize,
    keys: usize,
    names: Vec<(u32, String)>,
}

#[derive(Debug)]
struct Path {
    parent: usize,
    step: Step,
    /// How often it has been of each [`Kind`].
    counts: [u32; 8],
    /// How often it was entered as an object, and as a list.
    entered: [u32; 2],
    /// Whether some of its content had no room.
    is_partial: bool,
}

impl StructureReader {
    /// A reader at the start of a body.
    pub fn new(rules: Arc<JsonRules>) -> Self {
        Self {
            stream: JsonStream::default(),
            collector: Collector {
                rules,
                paths: vec![Path::new(0, Step::Body)],
                open: Vec::new(),
                keyed: None,
                envelope: Envelope::default(),
                last: 0,
                keys: 0,
                names: Vec::new(),
            },
            budget: Some(MOST_BYTES),
        }
    }

    /// The body has the media type of a problem (RFC 9457), so it reports a failure whatever it contains.
    pub const fn note_problem(&mut self) {
        self.collector.envelope.note_problem();
    }

    /// Notes the length of the next part, and returns whether it needs that part.
    pub fn accepts(&mut self, length: usize) -> bool {
        self.budget = self.budget.and_then(|it| it.checked_sub(length));
        self.budget.is_some()
    }

    /// Takes a part that it has accepted.
    pub fn read(&mut self, part: &[u8]) {
        self.stream.read(part, &mut self.collector);
    }

    /// `None` if the body was too long. One that is [no JSON](Structure::is_json) has a structure too.
    pub fn conclude(mut self) -> Option<Structure> {
        self.budget?;
        if self.stream.finish(&mut self.collector) {
            let result = self.collector.envelope.result();
            self.collector.count(result);
        } else {
            self.collector.paths = vec![Path::new(0, Step::Body)];
            self.collector.names.clear();
        }
        Some(self.collector.into_structure())
    }
}

impl Collector {
    fn into_structure(self) -> Structure {
        let fields = self.paths.iter().map(|path| {
            let parent = self.paths.get(path.parent);
            let [objects, lists] = parent.map_or([0; 2], |it| it.entered);
            let containers = match path.step {
                Step::Body => 1,
                Step::Element => lists,
                Step::Entry | Step::Key(_) => objects,
            };
            let at_least = |least: u32| Kinds::of(path.counts.iter().map(|it| *it >= least));
            Field {
                parent: path.parent as u8,
                step: path.step,
                anywhere: at_least(1),
                everywhere: at_least(containers.max(1)),
                read: Kinds::of(path.entered.iter().map(|it| *it > 0 && !path.is_partial)),
            }
        });
        Structure {
            fields: fields.collect(),
            names: self.names,
        }
    }

    /// Counts the value that begins, and returns the position of its path.
    fn count(&mut self, kind: Kind) -> Option<usize> {
        let at = match self.open.last() {
            None => 0,
            Some(&(list, Kind::List)) => self.child(list, Step::Element)?,
            Some(_) => self.keyed?,
        };
        *self.paths.get_mut(at)?.counts.get_mut(kind as usize)? += 1;
        Some(at)
    }

    /// Finds or adds a path.
    fn child(&mut self, parent: usize, step: Step) -> Option<usize> {
        let is_it = |at: &usize| {
            let path = self.paths.get(*at);
            path.is_some_and(|it| it.parent == parent && it.step == step)
        };
        let room = if parent == 0 {
            Structure::MOST_FIELDS
        } else {
            MOST_NESTED
        };
        let length = self.paths.len();
        self.last = match (self.last..length).chain(0..self.last).find(is_it) {
            Some(at) => at,
            None if length < room => {
                self.paths.push(Path::new(parent, step));
                length
            }
            None => return self.leave_out(parent),
        };
        Some(self.last)
    }

    fn leave_out(&mut self, parent: usize) -> Option<usize> {
        self.paths.get_mut(parent)?.is_partial = true;
        None
    }

    fn path_of_key(&mut self, name: &[u8]) -> Option<usize> {
        let &(object, _) = self.open.last()?;
        self.keys += 1;
        if self.keys > MOST_KEYS {
            return self.leave_out(object);
        }
        if !is_field_name(name) {
            return self.child(object, Step::Entry);
        }
        let key = self.rules.key(name);
        if self.rules.is_declared(name, key) {
            return None;
        }
        if self.rules.asked.contains(&key) && self.names.iter().all(|(known, _)| *known != key) {
            let name = String::from_utf8_lossy(name).into_owned();
            self.names.push((key, name));
        }
        self.child(object, Step::Key(key))
    }
}

impl Visitor for Collector {
    fn on_open(&mut self, kind: Kind) -> bool {
        let Some(at) = self.count(kind).filter(|_| self.open.len() < DEEPEST) else {
            return false;
        };
        let path = self.paths.get_mut(at);
        let entered = path.and_then(|it| it.entered.get_mut(kind as usize));
        let Some(entered) = entered.filter(|it| **it < MOST_ENTERED) else {
            return false;
        };
        *entered += 1;
        self.open.push((at, kind));
        true
    }

    fn on_close(&mut self) {
        self.open.pop();
    }

    fn on_key(&mut self, key: &[u8]) {
        // Serializers differ in what they escape.
        let unescaped = key.contains(&b'\\').then(|| unescaped(key)).flatten();
        let key = unescaped.as_ref().map_or(key, String::as_bytes);
        self.keyed = self.path_of_key(key);
        if self.open.len() == 1 {
            // A declared key reports nothing.
            self.envelope.on_key(self.keyed.map_or(b"", |_| key));
        }
    }

    fn on_value(&mut self, kind: Kind, text: &[u8]) {
        self.count(if text.is_empty() { Kind::Null } else { kind });
        if let Some(result) = self.envelope.on_value(self.open.len(), kind, text) {
            self.count(result);
        }
    }
}

#[cold]
fn unescaped(key: &[u8]) -> Option<String> {
    serde_json::from_slice(&[b"\"", key, b"\""].concat()).ok()
}

impl Path {
    const fn new(parent: usize, step: Step) -> Self {
        Self {
            parent,
            step,
            counts: [0; 8],
            entered: [0; 2],
            is_partial: false,
        }
    }
}
