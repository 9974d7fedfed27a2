//! Fractions and rates, as exact as they matter in a sentence.

/// `none`, `0.4%`, `92%` or `all`.
pub(super) fn percent(hits: u64, trials: u64) -> String {
    match hits {
        0 => "none".to_owned(),
        hits if hits >= trials => "all".to_owned(),
        hits => fraction(hits as f64 / trials as f64),
    }
}

/// A fraction in percent, as exact as it matters.
pub(super) fn fraction(fraction: f64) -> String {
    match fraction * 100.0 {
        0.0 => "0%".to_owned(),
        small if small < 0.1 => "under 0.1%".to_owned(),
        // Not everything is not 100 %.
        most if (99.0..100.0).contains(&most) => "99%".to_owned(),
        percent => format!("{}%", rounded(percent)),
    }
}

/// A fraction in percent, rounded up.
pub(super) fn upper_bound(fraction: f64) -> String {
    let steps = if fraction < 0.1 { 1000.0 } else { 100.0 };
    format!("{}%", rounded((fraction * steps).ceil() * 100.0 / steps))
}

pub(super) fn rounded(number: f64) -> String {
    match number {
        large if large >= 10.0 => format!("{large:.0}"),
        small => {
            let text = format!("{small:.1}");
            text.trim_end_matches(".0").to_owned()
        }
    }
}

/// `12/s`, `1.5/min` or `4/h`.
pub(super) fn rate(per_second: f64) -> String {
    match per_second {
        0.1.. => format!("{}/s", rounded(per_second)),
        0.01.. => format!("{}/min", rounded(per_second * 60.0)),
        _ => format!("{}/h", rounded((per_second * 3600.0).max(0.1))),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn bound_rounds_up() {
        let bounds = [0.00001, 0.00138, 0.0991, 0.121];
        assert_eq!(bounds.map(upper_bound), ["0.1%", "0.2%", "10%", "13%"]);
    }

    #[test]
    fn low_rate_is_not_zero() {
        assert_eq!(
            [12.3, 0.5, 0.025, 0.001].map(rate),
            ["12/s", "0.5/s", "1.5/min", "3.6/h"]
        );
    }
}
