//! Walks through JSON texts that arrive in parts. It skips what lies between them, such as the boundaries of a multipart
//! body, and neither validates them nor decodes escapes.

use super::results::ResultVisitor;

/// Keys and values are cut to this length.
const LONGEST: usize = 40;
/// Deeper containers are skipped, which bounds the visitor's memory.
const DEEPEST: usize = 8;

#[derive(Debug, Default)]
pub(super) struct JsonStream {
    position: Position,
    /// The open containers that the visitor has entered, and those within them that it has not.
    entered: usize,
    skipped: usize,
    /// The last scalar. Only the next punctuation tells a key from a value.
    scalar: Vec<u8>,
}

#[derive(Clone, Copy, Debug, Default)]
enum Position {
    #[default]
    Structure,
    String,
    Escape,
}

impl JsonStream {
    pub(super) fn read(&mut self, part: &[u8], visitor: &mut ResultVisitor) {
        for &byte in part {
            match (self.position, byte) {
                (Position::String, b'"') => self.position = Position::Structure,
                (Position::String, b'\\') => self.position = Position::Escape,
                (Position::String | Position::Escape, _) => {
                    self.position = Position::String;
                    self.keep(byte);
                }
                (Position::Structure, _) if self.skipped > 0 => self.skip(byte),
                (Position::Structure, _) => self.follow(byte, visitor),
            }
        }
    }

    const fn skip(&mut self, byte: u8) {
        match byte {
            b'"' => self.position = Position::String,
            b'{' | b'[' => self.skipped += 1,
            b'}' | b']' => self.skipped -= 1,
            _ => {}
        }
    }

    fn follow(&mut self, byte: u8, visitor: &mut ResultVisitor) {
        match byte {
            b'{' | b'[' if self.entered < DEEPEST && visitor.enters() => {
                self.entered += 1;
                visitor.on_open();
            }
            b'{' | b'[' => self.skipped = 1,
            _ if self.entered == 0 || byte.is_ascii_whitespace() => {}
            b'"' => self.position = Position::String,
            b':' => {
                visitor.on_key(&self.scalar);
                self.scalar.clear();
            }
            b',' => self.end_value(visitor),
            b'}' | b']' => {
                self.end_value(visitor);
                self.entered -= 1;
                visitor.on_close();
            }
            _ => self.keep(byte),
        }
    }

    fn keep(&mut self, byte: u8) {
        if self.skipped == 0 && self.scalar.len() < LONGEST {
            self.scalar.push(byte);
        }
    }

    fn end_value(&mut self, visitor: &mut ResultVisitor) {
        visitor.on_value(&self.scalar);
        self.scalar.clear();
    }
}
