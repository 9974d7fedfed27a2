//! Compiles the lists and regexes of conditions. Services that name the same file or regex share one matcher.

use std::collections::HashMap;
use std::sync::Arc;

use ombre_plan::targeting::{AddressRange, AddressSet, Matcher, Test, ValueSet};

use crate::id_list::{Doubts, ids};
use crate::pattern;
use crate::policy::names::network;
use crate::raw::Hint;
use crate::report::Field;
use crate::source::Files;

/// The longest value in a condition, in bytes: that of a unit.
const MAX_VALUE: usize = 256;
const MAX_ENTRIES: usize = 250_000;
/// What all matchers of a policy may take in each worker's memory.
const MAX_BYTES: usize = 16 << 20;
/// What an entry of a list takes beside its text.
const ENTRY_BYTES: usize = 28;
/// After so many lists and regexes of one file have failed, its others are not compiled: failing may take long.
const MAX_FAILURES: usize = 8;

/// The matchers of all services so far.
#[derive(Debug, Default)]
pub(crate) struct KnownMatchers {
    /// With the reason where one cannot be compiled, so that no file is read twice.
    compiled: HashMap<Source, Result<Compiled, String>>,
    bytes: usize,
    /// By policy file.
    failures: HashMap<Arc<str>, usize>,
}

/// The matchers of one service.
pub(super) struct Matchers<'s> {
    policy_file: Arc<str>,
    files: &'s dyn Files,
    known: &'s mut KnownMatchers,
    pub(super) allow: &'s [Hint],
    /// By their numbers in tests.
    pub(super) used: Vec<Arc<Matcher>>,
}

/// What the values of a condition are.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(super) enum ValueKind {
    Exact,
    IgnoringCase,
    Hosts,
    Addresses,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
enum Source {
    Regex(String),
    Inline(Vec<String>, ValueKind),
    /// The policy file, and the path relative to it.
    File(Arc<str>, String, ValueKind),
}

#[derive(Clone, Debug)]
struct Compiled {
    matcher: Arc<Matcher>,
    /// Sentences about lines that are probably no ids.
    doubts: Vec<String>,
}

impl<'s> Matchers<'s> {
    pub(super) fn new(
        policy_file: &Arc<str>,
        files: &'s dyn Files,
        known: &'s mut KnownMatchers,
        allow: &'s [Hint],
    ) -> Self {
        Self {
            policy_file: Arc::clone(policy_file),
            files,
            known,
            allow,
            used: Vec::new(),
        }
    }

    pub(super) fn regex(&mut self, at: &Field<'_>, regex: &str) -> Option<Test> {
        self.add(at, Source::Regex(regex.to_owned()))
    }

    pub(super) fn file(&mut self, at: &Field<'_>, path: &str, kind: ValueKind) -> Option<Test> {
        let policy_file = Arc::clone(&self.policy_file);
        self.add(at, Source::File(policy_file, path.to_owned(), kind))
    }

    pub(super) fn inline(
        &mut self,
        at: &Field<'_>,
        values: &[String],
        kind: ValueKind,
    ) -> Option<Test> {
        if values.is_empty() {
            at.error("is empty: list at least one value");
        }
        let mut numbered = values.iter().enumerate();
        if let Some((index, error)) =
            numbered.find_map(|(index, it)| Some((index, kind.check(it).err()?)))
        {
            at.item(index).error(error);
            return None;
        }
        self.add(at, Source::Inline(values.to_vec(), kind))
    }

    fn add(&mut self, at: &Field<'_>, source: Source) -> Option<Test> {
        let compiled = match self.known.compiled.get(&source) {
            Some(known) => known.clone(),
            None if self.known.failures.get(&self.policy_file) == Some(&MAX_FAILURES) => {
                return None;
            }
            None => {
                let compiled = self.compile(&source);
                let failures = self.known.failures.entry(Arc::clone(&self.policy_file));
                *failures.or_default() += usize::from(compiled.is_err());
                self.known.compiled.insert(source, compiled.clone());
                compiled
            }
        };
        let Compiled { matcher, doubts } = at.take(compiled)?;
        for doubt in doubts {
            at.hint(self.allow, Hint::DoubtfulId, doubt);
        }
        let number = self.used.iter().position(|it| Arc::ptr_eq(it, &matcher));
        let number = number.unwrap_or_else(|| {
            self.used.push(matcher);
            self.used.len() - 1
        });
        number.try_into().ok().map(Test::Matches)
    }

    fn compile(&mut self, source: &Source) -> Result<Compiled, String> {
        let mut doubts = Vec::new();
        let matcher = match source {
            Source::Regex(regex) => {
                let pattern = pattern::compile(regex).map_err(|error| error.to_string())?;
                self.known.reserve(pattern.as_bytes().len())?;
                Matcher::Pattern(Box::new(pattern))
            }
            Source::Inline(values, kind) => self
                .known
                .list(values.iter().map(String::as_str).collect(), *kind)?,
            Source::File(policy_file, path, kind) => {
                let file = self.files.read(policy_file, path)?;
                let in_file =
                    |text: &dyn ToString| format!("`{}`: {}", file.name, text.to_string());
                let (values, found) = lines(&file.text, *kind).map_err(|it| in_file(&it))?;
                doubts.extend(found.iter().map(|it| in_file(it)));
                self.known.list(values, *kind).map_err(|it| in_file(&it))?
            }
        };
        let matcher = Arc::new(matcher);
        Ok(Compiled { matcher, doubts })
    }
}

impl KnownMatchers {
    fn list(&mut self, values: Vec<&str>, kind: ValueKind) -> Result<Matcher, String> {
        if values.len() > MAX_ENTRIES {
            return Err(format!(
                "has more than {MAX_ENTRIES} entries: shorten the list, or test a claim or a header that marks its members"
            ));
        }
        self.reserve(values.iter().map(|it| it.len() + ENTRY_BYTES).sum())?;
        Ok(match kind {
            ValueKind::Addresses => {
                let ranges = values.into_iter().map(range);
                Matcher::Addresses(AddressSet::new(ranges.collect::<Result<_, _>>()?))
            }
            ValueKind::Exact => Matcher::Values(ValueSet::new(values)),
            ValueKind::IgnoringCase | ValueKind::Hosts => {
                let lower = Vec::from_iter(values.iter().map(|it| it.to_ascii_lowercase()));
                Matcher::Values(ValueSet::new(lower.iter().map(String::as_str).collect()))
            }
        })
    }

    /// What is refused takes nothing, so that it cannot crowd out the lists of other files.
    fn reserve(&mut self, bytes: usize) -> Result<(), String> {
        if bytes > MAX_BYTES - self.bytes {
            return Err("does not fit: the lists and regexes of all policy files may take 16 MiB, about 250,000 UUIDs; shorten one, or let services share one file".to_owned());
        }
        self.bytes += bytes;
        Ok(())
    }
}

impl ValueKind {
    /// A text that values are compared with, in the case in which they are compared.
    pub(super) fn operand(self, at: &Field<'_>, text: &str) -> Option<String> {
        at.take(self.check(text))?;
        Some(match self {
            Self::Exact => text.to_owned(),
            _ => text.to_ascii_lowercase(),
        })
    }

    fn check(self, text: &str) -> Result<(), String> {
        let has_port = text.contains(':') && !text.ends_with(']');
        match self {
            _ if !(1..=MAX_VALUE).contains(&text.len()) || text.contains(char::is_control) => {
                Err(format!(
                    "cannot be compared: use 1 to {MAX_VALUE} bytes without control characters"
                ))
            }
            Self::Addresses => range(text).map(drop),
            Self::Hosts if text.contains(['*', '/']) || has_port => Err(format!(
                "`{text}` is not a host: write it without scheme and port, and subdomains as `host: {{ suffix: .example.com }}`"
            )),
            _ => Ok(()),
        }
    }
}

/// The values in a file. It stops one past the limit.
fn lines(text: &str, kind: ValueKind) -> Result<(Vec<&str>, Doubts), String> {
    // Taken for a list without members, it would release everybody whom a rule keeps from a version.
    if text.trim().is_empty() {
        return Err("is empty, as after a failed export: for a list without members, write a comment, like `# none`".to_owned());
    }
    let (mut values, mut doubts) = (Vec::new(), Doubts::default());
    for id in ids(text).take(MAX_ENTRIES + 1) {
        let id = id.map_err(|error| error.to_string())?;
        // No address and no host has a `#`, so there a comment may also end a line.
        let value = match kind {
            ValueKind::Addresses | ValueKind::Hosts => {
                id.text.split('#').next().unwrap_or_default().trim_end()
            }
            ValueKind::Exact | ValueKind::IgnoringCase => id.text,
        };
        if value.is_empty() {
            continue;
        }
        kind.check(value)
            .map_err(|error| format!("line {}: {error}", id.line))?;
        if value == id.text {
            doubts.check(&id);
        }
        values.push(value);
    }
    Ok((values, doubts))
}

fn range(text: &str) -> Result<AddressRange, String> {
    network(text).map(|it| AddressRange::new(it.network(), it.broadcast()))
}
