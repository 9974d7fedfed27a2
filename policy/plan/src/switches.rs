//! The switches of one filter: environment variables that Envoy sets for its VM
//! (`vm_config.environment_variables`), so that one build fits every Envoy.

use crate::path::{self, Reading};
use crate::version::RequestedVersion;

/// Overrides the default version.
pub const ROUTE_VERSION: &str = "ROUTE_VERSION";
/// Overrides which features run.
pub const ROUTE_FEATURES: &str = "ROUTE_FEATURES";
/// Path prefixes that answer 404.
pub const DISABLE_ROUTES: &str = "DISABLE_ROUTES";

/// A part of the filter that can be switched off.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FeatureSwitch {
    /// Experiments, with `x-ombre-group` and `x-ombre-features`.
    Experiments,
    /// The rollout's share.
    Rollout,
    /// `x-api-version`, `x-env-stage` and `x-build-id`.
    Metadata,
    /// The color in W3C `baggage`.
    Baggage,
    /// The verification channel.
    Verification,
}

/// The switches of one filter.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Switches {
    /// The version that replaces the default of every service that has it.
    pub(crate) route_version: Option<RequestedVersion>,
    /// The text of that switch, if it is set. It is tried as a version's name first.
    pub(crate) route_name: Option<String>,
    /// A bit for each feature that does not run.
    features_off: u8,
    /// The disabled path prefixes, in percent-decoded segments.
    disabled: Vec<Vec<Vec<u8>>>,
}

impl FeatureSwitch {
    /// Every feature.
    pub const ALL: [Self; 5] = [
        Self::Experiments,
        Self::Rollout,
        Self::Metadata,
        Self::Baggage,
        Self::Verification,
    ];

    /// The word in `ROUTE_FEATURES`.
    pub const fn name(self) -> &'static str {
        match self {
            Self::Experiments => "experiments",
            Self::Rollout => "rollout",
            Self::Metadata => "metadata",
            Self::Baggage => "baggage",
            Self::Verification => "verification",
        }
    }

    const fn bit(self) -> u8 {
        1 << self as u8
    }
}

impl Switches {
    /// Reads the switches from the VM's environment. `built_version` is the default version that was
    /// compiled in; the environment overrides it.
    ///
    /// An invalid value gives a warning and is ignored: a filter that does not start serves no request.
    pub fn resolve(
        built_version: Option<&str>,
        env: impl Fn(&str) -> Option<String>,
    ) -> (Self, Vec<String>) {
        let mut warnings = Vec::new();
        let mut switches = Self {
            route_version: built_version.and_then(route_version),
            route_name: built_version.map(|text| text.trim().to_owned()),
            ..Self::default()
        };
        if let Some(text) = env(ROUTE_VERSION) {
            switches.route_name = Some(text.trim().to_owned());
            match route_version(&text) {
                Some(version) => switches.route_version = Some(version),
                None => warnings.push(format!(
                    "{ROUTE_VERSION}: `{text}` is not a number like `v2` or `v2.3`; it is ignored unless a version has this name"
                )),
            }
        }
        if let Some(text) = env(ROUTE_FEATURES) {
            switches.features_off = u8::MAX;
            for name in list(&text) {
                let mut all = FeatureSwitch::ALL.into_iter();
                match all.find(|feature| feature.name() == name) {
                    Some(feature) => switches.features_off &= !feature.bit(),
                    None => warnings.push(format!(
                        "{ROUTE_FEATURES}: `{name}` is not a feature; it is ignored"
                    )),
                }
            }
        }
        for prefix in list(&env(DISABLE_ROUTES).unwrap_or_default()) {
            if prefix.starts_with('/') {
                let mut decoded = Vec::new();
                let (segments, _) = Reading::LOOSE.segments(prefix.as_bytes(), &mut decoded);
                let segments = segments.iter().filter(|segment| !segment.is_empty());
                let segments = segments.map(|segment| path::trimmed(segment).to_vec());
                switches.disabled.push(segments.collect());
            } else {
                warnings.push(format!(
                    "{DISABLE_ROUTES}: `{prefix}` does not start with `/`; it is ignored"
                ));
            }
        }
        (switches, warnings)
    }

    /// Whether a feature runs.
    pub(crate) const fn has(&self, feature: FeatureSwitch) -> bool {
        self.features_off & feature.bit() == 0
    }

    /// Whether any path is disabled.
    pub(crate) const fn disable_paths(&self) -> bool {
        !self.disabled.is_empty()
    }

    /// Whether a path in segments is below a disabled prefix. Case, blanks and last dots do not matter, because
    /// some servers ignore them: disabling too much is better than too little.
    pub(crate) fn disables(&self, path: &[&[u8]]) -> bool {
        let same =
            |(want, have): (&Vec<u8>, &&[u8])| want.eq_ignore_ascii_case(path::trimmed(have));
        self.disabled
            .iter()
            .any(|prefix| prefix.len() <= path.len() && prefix.iter().zip(path).all(same))
    }

    /// All switches in one line, for status pages.
    pub fn describe(&self) -> String {
        let version = self.route_version.map(|version| format!("{version}"));
        let mut version = version.unwrap_or_else(|| "none".to_owned());
        if let Some(text) = &self.route_name
            && !text.is_empty()
            && route_version(text).is_none()
        {
            let name = if is_name(text) { text } else { "?" };
            version = format!("{version} route_name={name}");
        }
        let features = FeatureSwitch::ALL.into_iter();
        let features = features.filter(|feature| self.has(*feature));
        let features: Vec<_> = features.map(FeatureSwitch::name).collect();
        let disabled = self.disabled.iter();
        let disabled: Vec<_> = disabled
            .map(|prefix| format!("/{}", String::from_utf8_lossy(&prefix.join(&b'/'))))
            .collect();
        let (features, disabled) = (features.join(","), disabled.join(","));
        format!("route_version={version} features={features} disabled={disabled}")
    }
}

/// A version, optionally followed by a label that selects nothing: `v2.2-stable`.
#[inline(never)]
fn route_version(text: &str) -> Option<RequestedVersion> {
    let text = text.trim();
    let labelled = text
        .split_once('-')
        .filter(|(_, label)| label.starts_with(|it: char| it.is_ascii_alphabetic()));
    RequestedVersion::parse(labelled.map_or(text, |(number, _)| number).as_bytes())
}

/// Whether a text could be the name of a version.
fn is_name(text: &str) -> bool {
    let is_name_byte = |it: u8| it.is_ascii_alphanumeric() || matches!(it, b'-' | b'_' | b'.');
    text.bytes().all(is_name_byte)
}

fn list(text: &str) -> impl Iterator<Item = &str> {
    text.split(',')
        .map(str::trim)
        .filter(|item| !item.is_empty())
}

#[cfg(test)]
mod tests {
    use super::*;
    #[cfg(target_arch = "wasm32")]
    use wasm_bindgen_test::wasm_bindgen_test as test;

    fn resolve(built: Option<&'static str>, env: &[(&str, &str)]) -> (String, Vec<String>) {
        let (switches, warnings) = Switches::resolve(built, |key| {
            let found = env.iter().find(|(name, _)| *name == key);
            found.map(|(_, value)| (*value).to_owned())
        });
        (switches.describe(), warnings)
    }

    const FEATURES: &str = "features=experiments,rollout,metadata,baggage,verification";

    #[test]
    fn environment_overrides_the_build() {
        let built = resolve(Some("v2.1"), &[]);
        assert_eq!(
            built,
            (format!("route_version=v2.1 {FEATURES} disabled="), vec![])
        );
        let (overridden, _) = resolve(
            Some("v2.1"),
            &[
                (ROUTE_VERSION, "v3"),
                (ROUTE_FEATURES, "rollout"),
                (DISABLE_ROUTES, "/admin, //%64ebug/x;y/"),
            ],
        );
        assert_eq!(
            overridden,
            "route_version=v3 features=rollout disabled=/admin,/debug/x"
        );
    }

    #[test]
    fn invalid_values_give_warnings_and_are_ignored() {
        let env = [
            (ROUTE_VERSION, "the newest"),
            (ROUTE_FEATURES, "rollout,magic"),
            (DISABLE_ROUTES, "admin"),
        ];
        let (switches, warnings) = resolve(Some("v2"), &env);
        assert_eq!(
            switches,
            "route_version=v2 route_name=? features=rollout disabled="
        );
        assert_eq!(warnings.len(), 3, "{warnings:?}");
    }

    #[test]
    fn disabled_prefix_ends_at_a_segment() {
        let env = |key: &str| (key == DISABLE_ROUTES).then(|| "/admin".to_owned());
        let (switches, _) = Switches::resolve(None, env);
        let cases: [(&[&[u8]], bool); 8] = [
            (&[b"admin"], true),
            (&[b"admin", b"users"], true),
            (&[b"Admin", b"users"], true),
            (&[b" ADMIN. ", b""], true),
            (&[b"admin;a=b"], false),
            (&[b""], false),
            (&[b"administrator"], false),
            (&[b"api", b"admin"], false),
        ];
        for (path, disabled) in cases {
            assert_eq!(switches.disables(path), disabled, "{path:?}");
        }
    }
}
