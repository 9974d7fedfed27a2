//! Runs a test with the dynamic module in place of the wasm filter. `OMBRE_TEST_FILTER=module` does that for all tests.

use std::path::PathBuf;

use anyhow::{Context, Result};
use ombre_plan::filter_kind::FilterKind;

use crate::binaries;
use crate::envoy::Example;

/// The variable that tells Envoy the folder of `libombre.so`.
pub const SEARCH_PATH: &str = "ENVOY_DYNAMIC_MODULES_SEARCH_PATH";

/// The filter of tests that choose none.
pub fn default_filter() -> FilterKind {
    let word = std::env::var("OMBRE_TEST_FILTER").unwrap_or_default();
    word.parse().unwrap_or_default()
}

/// The folder of the module: that of the test's own environment, else where `module/build` puts it.
pub fn folder() -> PathBuf {
    std::env::var_os(SEARCH_PATH)
        .map_or_else(|| binaries::workspace().join("target"), PathBuf::from)
}

/// An example with the poller and the filter of `envoy/native.yaml` in place of its wasm filter.
///
/// # Errors
/// When that file cannot be read, or one of the two lacks its part.
pub fn in_place_of_wasm(config: &str) -> Result<String> {
    let native = Example::Native.template()?;
    let entry = item(config, "ombre").context("no filter entry")?;
    let filter = item(&native, "ombre").context("no filter")?;
    // The settings of delivery, which precede the secret, belong to the poller.
    let settings = entry.split_once("value: '{").context("no settings")?.1;
    let (delivery, _) = settings.split_once(r#", "secret""#).context("no secret")?;
    let node = between(config, " id: ", &['\n', ',', ' ']).unwrap_or_default();
    let poller = item(&native, "envoy.bootstrap.dynamic_modules").context("no poller")?;
    let poller = poller
        .replace("envoy-1", node)
        .replace(r#""cluster": "ombre_controller""#, delivery);
    let config = config.replace(entry, filter);
    Ok(format!("{config}\nbootstrap_extensions:\n  {poller}"))
}

/// The lines of the item of a YAML list that has this name.
fn item<'a>(yaml: &'a str, name: &str) -> Option<&'a str> {
    let (before, item) = yaml.split_at(yaml.find(&format!("- name: {name}\n"))?);
    let deeper = format!("{} ", before.rsplit('\n').next()?);
    let lines = item.split_inclusive('\n').enumerate();
    let own = lines.take_while(|(number, line)| *number == 0 || line.starts_with(&deeper));
    item.get(..own.map(|(_, line)| line.len()).sum())
}

fn between<'a>(text: &'a str, start: &str, ends: &[char]) -> Option<&'a str> {
    text.split_once(start)?.1.split(ends).next()
}
