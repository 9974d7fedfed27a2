//! Walks through JSON texts that arrive in parts. It goes on after a mistake, and skips what lies between the texts, such
//! as the boundaries of a multipart body. It decodes no escapes, and checks only the brackets of what it does not enter.

use arrayvec::ArrayVec;

use super::Kind;

/// Keys and values are cut to this length. The name of a field fits, also with every letter escaped.
const LONGEST: usize = 128;
/// A deeper text is malformed, as it is for most parsers.
const DEEPEST: usize = u128::BITS as usize;

/// Follows the parts of a text that it chooses.
pub trait Visitor {
    /// An object or a list begins. Returns whether it needs the content, and then [`Self::on_close`].
    fn on_open(&mut self, kind: Kind) -> bool;

    /// The last container that it has entered ends.
    fn on_close(&mut self);

    /// Takes the start of a key, without its quotes.
    fn on_key(&mut self, key: &[u8]);

    /// Takes the start of any other value, in the same way.
    fn on_value(&mut self, kind: Kind, text: &[u8]);
}

/// The position in a body, in constant memory.
#[derive(Debug, Default)]
pub struct JsonStream {
    position: Position,
    /// The open containers that the visitor has entered, and those within them that it has not.
    entered: usize,
    skipped: usize,
    /// A bit for each of them that is an object, the innermost lowest.
    objects: u128,
    /// The last punctuation in the innermost container, and what has followed it.
    mark: Mark,
    pending: Pending,
    /// The last scalar. Only the next punctuation tells a key from a value.
    scalar: ArrayVec<u8, LONGEST>,
    is_malformed: bool,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum Position {
    #[default]
    Structure,
    String,
    Escape,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum Mark {
    #[default]
    Open,
    Comma,
    Colon,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum Pending {
    #[default]
    Nothing,
    String,
    /// A number or a keyword, and one that white space has ended.
    Word,
    EndedWord,
    Container,
}

impl JsonStream {
    /// Takes the next part of the body.
    pub fn read(&mut self, mut part: &[u8], visitor: &mut dyn Visitor) {
        while let Some((&byte, rest)) = part.split_first() {
            match self.position {
                Position::String => {
                    part = self.read_string(part);
                    continue;
                }
                Position::Escape => {
                    self.position = Position::String;
                    self.keep(&[b'\\', byte]);
                }
                Position::Structure if self.skipped > 0 => self.skip(byte),
                Position::Structure => self.follow(byte, visitor),
            }
            part = rest;
        }
    }

    /// Ends the body, and returns whether it was one complete text.
    pub fn finish(mut self, visitor: &mut dyn Visitor) -> bool {
        if self.position != Position::Structure || self.entered + self.skipped > 0 {
            return false;
        }
        self.end_value(visitor);
        !self.is_malformed
    }

    /// Reads up to the end of a string or the next escape, and returns the rest.
    fn read_string<'p>(&mut self, part: &'p [u8]) -> &'p [u8] {
        let end = part.iter().position(|byte| matches!(byte, b'"' | b'\\'));
        let (text, rest) = part.split_at(end.unwrap_or(part.len()));
        self.keep(text);
        let Some((last, rest)) = rest.split_first() else {
            return rest;
        };
        self.position = match last {
            b'"' => Position::Structure,
            _ => Position::Escape,
        };
        rest
    }

    fn skip(&mut self, byte: u8) {
        match byte {
            b'"' => self.position = Position::String,
            b'{' | b'[' => {
                self.push(byte);
                self.skipped += 1;
            }
            b'}' | b']' => {
                self.pop(byte);
                self.skipped -= 1;
            }
            _ => {}
        }
    }

    fn follow(&mut self, byte: u8, visitor: &mut dyn Visitor) {
        let is_inside = self.entered > 0;
        match byte {
            b'{' | b'[' => self.open(byte, visitor),
            b'"' if is_inside || self.pending == Pending::Nothing => {
                self.begin(Pending::String);
                self.position = Position::String;
            }
            b':' if is_inside => {
                self.require(!self.expects_value() && self.pending == Pending::String);
                visitor.on_key(&self.scalar);
                (self.mark, self.pending) = (Mark::Colon, Pending::Nothing);
            }
            b',' if is_inside => {
                self.end_value(visitor);
                (self.mark, self.pending) = (Mark::Comma, Pending::Nothing);
            }
            b'}' | b']' if is_inside => {
                if (self.mark, self.pending) != (Mark::Open, Pending::Nothing) {
                    self.end_value(visitor);
                }
                self.pop(byte);
                self.entered -= 1;
                visitor.on_close();
            }
            // Browsers ignore a byte order mark.
            0xef | 0xbb | 0xbf if !is_inside && self.pending == Pending::Nothing => {}
            _ if byte.is_ascii_whitespace() => {
                if self.pending == Pending::Word {
                    self.pending = Pending::EndedWord;
                }
            }
            _ => {
                if self.pending != Pending::Word {
                    self.begin(Pending::Word);
                }
                self.keep(&[byte]);
            }
        }
    }

    fn open(&mut self, bracket: u8, visitor: &mut dyn Visitor) {
        self.require(self.expects_value());
        self.begin(Pending::Container);
        self.push(bracket);
        let kind = if bracket == b'{' {
            Kind::Object
        } else {
            Kind::List
        };
        if visitor.on_open(kind) {
            self.entered += 1;
            (self.mark, self.pending) = (Mark::Open, Pending::Nothing);
        } else {
            self.skipped = 1;
        }
    }

    fn push(&mut self, bracket: u8) {
        self.require(self.entered + self.skipped < DEEPEST);
        self.objects = self.objects << 1 | u128::from(bracket == b'{');
    }

    fn pop(&mut self, bracket: u8) {
        self.require(self.is_in_object() == (bracket == b'}'));
        self.objects >>= 1;
        self.pending = Pending::Container;
        self.mark = if self.is_in_object() {
            Mark::Colon
        } else {
            Mark::Comma
        };
    }

    fn begin(&mut self, pending: Pending) {
        self.require(self.pending == Pending::Nothing);
        self.pending = pending;
        self.scalar.clear();
    }

    fn keep(&mut self, bytes: &[u8]) {
        if self.skipped == 0 {
            let kept = bytes.iter().take(self.scalar.remaining_capacity());
            self.scalar.extend(kept.copied());
        }
    }

    fn end_value(&mut self, visitor: &mut dyn Visitor) {
        self.require(self.expects_value());
        let kind = match self.pending {
            Pending::Container => return,
            Pending::Nothing => None,
            Pending::String => Some(Kind::String),
            Pending::Word | Pending::EndedWord => kind_of_word(&self.scalar),
        };
        match kind {
            Some(kind) => visitor.on_value(kind, &self.scalar),
            None => self.is_malformed = true,
        }
    }

    const fn is_in_object(&self) -> bool {
        self.objects & 1 == 1
    }

    fn expects_value(&self) -> bool {
        !self.is_in_object() || self.mark == Mark::Colon
    }

    const fn require(&mut self, condition: bool) {
        self.is_malformed |= !condition;
    }
}

fn kind_of_word(word: &[u8]) -> Option<Kind> {
    let is_of_number = |byte: &u8| byte.is_ascii_digit() || b"+-.eE".contains(byte);
    match word {
        b"null" => Some(Kind::Null),
        b"true" | b"false" => Some(Kind::Bool),
        [b'-' | b'0'..=b'9', rest @ ..] => rest.iter().all(is_of_number).then_some(Kind::Number),
        _ => None,
    }
}
