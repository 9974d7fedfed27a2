//! Which rules and limits another policy adds or removes, and how its lists differ: no field shows an edited list file.

use ombre_plan::targeting::{Condition, Matcher, Test};

use crate::policy::Service;

/// A sentence for each difference.
pub(super) fn compare(before: Option<&Service>, after: Option<&Service>) -> Vec<String> {
    let [was, is] = [before, after].map(|it| it.map_or(&[][..], |it| &it.audiences.summaries));
    let only = |word, these: &[String], others: &[String]| {
        let only = these.iter().filter(|it| !others.contains(it));
        Vec::from_iter(only.map(|it| format!("{word}: {it}")))
    };
    let mut found = [only("removed", was, is), only("added", is, was)].concat();
    for (text, list) in after.into_iter().flat_map(lists) {
        let mut earlier = before.into_iter().flat_map(lists);
        if let Some((_, earlier)) = earlier.find(|(known, _)| *known == text)
            && let Some(difference) = difference(earlier, list)
        {
            found.push(format!("{text}: {difference}"));
        }
    }
    found
}

/// The matchers of a service, each with the description of its check.
fn lists(service: &Service) -> impl Iterator<Item = (&str, &Matcher)> {
    let targeting = &service.audiences.targeting;
    targeting.conditions.iter().filter_map(|condition| {
        let Condition::Check(check) = condition else {
            return None;
        };
        let Test::Matches(number) = check.test else {
            return None;
        };
        let matcher = targeting.matchers.get(usize::from(number))?;
        Some((check.text.as_str(), matcher.as_ref()))
    })
}

fn difference(before: &Matcher, after: &Matcher) -> Option<String> {
    match (before, after) {
        _ if before == after => None,
        (Matcher::Values(before), Matcher::Values(after)) => {
            let [gained, lost] = [(after, before), (before, after)].map(|(these, others)| {
                these
                    .iter()
                    .filter(|it| !others.contains(it.as_bytes()))
                    .count()
            });
            Some(format!("the list gains {gained} and loses {lost}"))
        }
        (Matcher::Addresses(_), _) => Some("the list has other ranges".to_owned()),
        _ => None,
    }
}
