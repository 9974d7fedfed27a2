//! The values of `--expect` that would excuse the differences of a release.

use std::collections::BTreeSet;

use ombre_plan::outcomes::Endpoint;

use super::Contract;
use super::differences::Difference;
use super::place::Reach;
use super::properties::Symptom;

impl Contract {
    /// At most `room` of them. There are none for a build whose responses are broken.
    pub(crate) fn declarations(&self, room: usize) -> Vec<String> {
        let all = self.differences.iter();
        if all.clone().any(Difference::is_broken) {
            return Vec::new();
        }
        let mut texts = BTreeSet::from_iter(
            all.clone()
                .filter_map(|it| self.of_key(it).or_else(|| of_endpoint(it))),
        );
        if texts.len() > room {
            texts = all.filter_map(of_endpoint).collect();
        }
        texts.into_iter().take(room).collect()
    }

    /// Where several fields are blank, further ones are likely to show in the next attempt.
    fn of_key(&self, difference: &Difference) -> Option<String> {
        let key = difference.suspect.key()?;
        if !difference.suspect.is_blank() {
            return Some(format!("field {}", self.name(key)));
        }
        let mut blanks = self.differences.iter().filter(|it| it.suspect.is_blank());
        let is_single =
            blanks.all(|it| it.endpoint != difference.endpoint || it.public_key() == Some(key));
        let pattern = Endpoint::parse(&difference.endpoint)?.pattern();
        is_single.then(|| format!("empty {pattern} {}", self.name(key)))
    }
}

fn of_endpoint(difference: &Difference) -> Option<String> {
    let pattern = Endpoint::parse(&difference.endpoint)?.pattern();
    match difference.suspect.symptom {
        Symptom::Opened(_) => Some(format!("{pattern} opened")),
        Symptom::Null | Symptom::EmptyContainer => Some(format!("empty {pattern}")),
        Symptom::NoStream => Some(pattern),
        // A wide name may cover many other endpoints.
        _ => (difference.reach == Reach::Endpoint).then(|| format!("{pattern} 200")),
    }
}
