//! `assign_colors`: the audiences and groups that get a color at this service.

use ombre_plan::chain::Assignee;
use ombre_plan::color::Color;
use ombre_plan::targeting::Effect;

use super::Service;
use super::audience::MAX_RULES;
use super::sources::check_color;
use crate::raw::RawColorAssignment;
use crate::report::Field;

/// Validates the entries of a service whose audiences and experiments are validated.
pub(super) fn validate(
    at: &Field<'_>,
    raw: &[RawColorAssignment],
    service: &Service,
) -> Vec<(Assignee, String)> {
    if raw.len() > MAX_RULES {
        let count = raw.len();
        at.error(format!(
            "has {count} entries: a service has at most {MAX_RULES}; combine audiences with `any`"
        ));
        return Vec::new();
    }
    let uses = service.audiences.targeting.uses.iter();
    let mut audiences = uses.filter(|used| used.effect == Effect::COLOR);
    let entries = at.items(raw).filter_map(|(at, entry)| {
        check_color(&at.key("color"), &entry.color);
        if entry.color == Color::DEFAULT.as_str() {
            at.key("color").error("is the color of requests without one: choose another, or exclude this audience from later entries with `not`");
        }
        let assignee = match (&entry.audience, &entry.group) {
            (Some(_), None) => Assignee::Audience(audiences.next()?.condition),
            (None, Some(label)) => group(&at.key("group"), label, service)?,
            _ => {
                at.error("needs exactly one of `audience` and `group`");
                return None;
            }
        };
        Some((assignee, entry.color.clone()))
    });
    entries.collect()
}

fn group(at: &Field<'_>, label: &str, service: &Service) -> Option<Assignee> {
    let labels = Vec::from_iter(service.labelled_groups().map(|(label, _)| label));
    if labels.iter().any(|known| known == label) {
        return Some(Assignee::Group(label.to_owned()));
    }
    let fix = match labels.as_slice() {
        [] => "add an `experiment`, and write `EXPERIMENT=GROUP`".to_owned(),
        labels => format!("write one of {}", labels.join(", ")),
    };
    at.error(format!("`{label}` is not a group of this service: {fix}"));
    None
}
