//! What each way of connecting Envoy to ombre supports. `docs/reference/limits.md` shows this table.

/// One row of the table.
#[derive(Clone, Copy, Debug)]
pub struct Feature {
    /// What it is, in Markdown.
    pub name: &'static str,
    /// A cell for each of [`SETUPS`].
    pub cells: [&'static str; SETUPS.len()],
    /// What the dynamic module changes. Empty if it changes nothing.
    pub module: &'static str,
}

/// The titles of the columns.
pub const SETUPS: [&str; 6] = [
    "Specifier",
    "Twins",
    "`cluster_header`",
    "xDS",
    "Istio",
    "Envoy Gateway",
];

const YES: &str = "yes";
const NO: &str = "no";
const ENDPOINTS: &str = "`on_no_hosts` uses EndpointSlices";
const DRIFT: &str = "no, the Release reports drift";
const FALLBACK: &str = "last policy if local, else the fallback";

const fn row(
    name: &'static str,
    cells: [&'static str; SETUPS.len()],
    module: &'static str,
) -> Feature {
    Feature {
        name,
        cells,
        module,
    }
}

/// The rows.
#[rustfmt::skip]
pub const FEATURES: &[Feature] = &[
    row("Start with", ["`ombre init`", "`ombre init --twins`", "`ombre example eight-places`", "`ombre bootstrap`", "`ombre init --for istio`", "`ombre init --for envoy-gateway`"], "`--filter module`, or `native.yaml`"),
    row("The dynamic module", [YES, YES, YES, YES, NO, NO], ""),
    row("Services with `bind`", [YES, YES, "only for the default cluster", "only for the default cluster", YES, YES], ""),
    row("A new version needs a cluster and", ["a key in the specifier", "a twin of each route", "nothing", "nothing", "a key in the EnvoyFilter", "a twin of each rule"], ""),
    row("Versions share a route's edits and local rate limit", [YES, NO, YES, "one route", YES, "only the limit"], ""),
    row("[Routes that ask for a version](policy.md#routes-that-ask-for-a-version)", ["a mark, or `api`", "`api`", "`api`", "`api`", "`api`", "`api`"], ""),
    row("`rewrite` in the policy", [NO, NO, YES, YES, NO, NO], ""),
    row("The fallback is", ["`on_no_match`", "the original route", "one default cluster", "`default_cluster`", "the rule's destination", "the original rule"], ""),
    row("Starting without the controller", [FALLBACK, FALLBACK, FALLBACK, "no listeners", "the fallback", "the fallback"], ""),
    row("A crashed filter is", ["bypassed", "bypassed", "reloaded", "reloaded", "bypassed", "bypassed"], "a panic affects one request"),
    row("Color source `tag`", ["after `ombre init`", "after `ombre init`", YES, NO, "clients can set it", "clients can set it"], ""),
    row("`claim` conditions", [YES, YES, YES, NO, "not tested", "not tested"], "with a filter that copies them"),
    row("Retries, `CONNECT`, the PROXY protocol", [YES, YES, YES, NO, YES, YES], ""),
    row("[Local breaker](../releasing/rescue.md)", [YES, YES, YES, YES, YES, YES], "not on Envoy 1.38"),
    row("[Rescue](../releasing/rescue.md)", ["with `bind`", NO, NO, YES, NO, NO], "not on Envoy 1.38"),
    row("Shadow steps", ["with a mirror policy", "with a mirror policy", "with a mirror policy", YES, NO, NO], ""),
    row("Statistics, for `on_no_hosts` and shadows", ["with `--statistics`", "with `--statistics`", "if configured", YES, ENDPOINTS, ENDPOINTS], "required on Envoy 1.38"),
    row("Critical routes judged by statistics", [NO, NO, "with extra routes", YES, NO, NO], "without `routes_by_cluster_only`"),
    row("`backend_header`", [YES, YES, "in a filter entry", NO, "not needed", "required"], NO),
    row("`ombre doctor --envoy-admin` checks routes", [YES, YES, YES, "not needed", DRIFT, DRIFT], ""),
];

/// The table in Markdown.
pub fn markdown() -> String {
    let line = |first: &str, cells: [&str; SETUPS.len()], last: &str| {
        format!("| {first} | {} | {last} |\n", cells.join(" | "))
    };
    let rows = FEATURES
        .iter()
        .map(|feature| line(feature.name, feature.cells, feature.module));
    let head = [
        line("", SETUPS, "With the module"),
        line("---", SETUPS.map(|_| "---"), "---"),
    ];
    head.into_iter().chain(rows).collect()
}

#[cfg(test)]
mod tests {
    use std::{env, fs};

    const START: &str = "with OMBRE_BLESS=1. -->\n\n";
    const END: &str = "\n<!-- End of the generated table. -->";

    #[test]
    fn reference_page_has_the_table() {
        let path = concat!(
            env!("CARGO_MANIFEST_DIR"),
            "/../../docs/reference/limits.md"
        );
        let written = fs::read_to_string(path).unwrap();
        let (before, rest) = written.split_once(START).unwrap();
        let (_, after) = rest.split_once(END).unwrap();
        let page = format!("{before}{START}{}{END}{after}", super::markdown());
        if env::var_os("OMBRE_BLESS").is_some() {
            return fs::write(path, page).unwrap();
        }
        assert!(
            written == page,
            "docs/reference/limits.md is outdated: run this test with OMBRE_BLESS=1"
        );
    }
}
