//! Finds what a person probably meant by a name that does not exist.

use strsim::jaro_winkler;

/// Below this similarity another name is no help.
const SIMILAR: f64 = 0.8;

/// The known name that is most like this one.
#[must_use]
pub fn similar<'k>(name: &str, known: &[&'k str]) -> Option<&'k str> {
    let name = name.to_lowercase();
    let all = known.iter().map(|known| {
        let similarity = jaro_winkler(&name, &known.to_lowercase());
        (similarity, *known)
    });
    let best = all.max_by(|(one, _), (other, _)| one.total_cmp(other))?;
    (best.0 >= SIMILAR).then_some(best.1)
}

/// The end of a message that suggests the similar name. Empty when there is none.
#[must_use]
pub fn did_you_mean(name: &str, known: &[&str]) -> String {
    similar(name, known).map_or_else(String::new, |name| format!("; did you mean `{name}`?"))
}

#[cfg(test)]
mod tests {
    #[cfg(target_arch = "wasm32")]
    use wasm_bindgen_test::wasm_bindgen_test as test;

    use super::*;

    #[test]
    fn mistyped_names_are_found() {
        let known = ["candidate", "weight", "steps", "hold", "ramp", "min_acked"];
        for (name, expected) in [
            ("weigth", Some("weight")),
            ("Weight", Some("weight")),
            ("minAcked", Some("min_acked")),
            ("canditate", Some("candidate")),
            ("timeout", None),
            ("", None),
        ] {
            assert_eq!(similar(name, &known), expected, "{name}");
        }
    }
}
