//! Where requests carry versions and colors, and the headers that upstreams get.

use ombre_plan::color::Color;
use ombre_plan::plan::SharedColorSource;
use ombre_plan::vocabulary::{ColorSource, MediaTypes, SentHeaders, VersionSource};

use super::names::{check_name, checked_name, header_name};
use crate::raw::{
    Metadata, NamedColorSource, NamedVersionSource, RawColorSource, RawMediaTypes, RawService,
    RawVersionSource,
};
use crate::report::Field;

const VERSION_HEADER: &str = "x-api-version";
const VERSION_PARAMETER: &str = "version";
/// The name of the color's cookie and of its query parameter.
const COLOR: &str = "traffic_color";
/// A second query parameter for the color. Applications use the same name.
const SHARED_COLOR: &str = "color";
const COLOR_HEADER: &str = "x-envoy-traffic-color";
const FEATURES_HEADER: &str = "x-ombre-features";

/// The names of headers that upstreams get, in lower case.
#[derive(Clone, Debug)]
pub(crate) struct Headers {
    pub(crate) sent: SentHeaders,
    pub(crate) color: String,
    pub(crate) features: String,
    version: String,
    stage: String,
    build_id: String,
    /// Those that the policy chose, but the color's: clients may send a color.
    pub(crate) guarded: Vec<String>,
}

impl Headers {
    pub(crate) fn validate(at: &Field<'_>, service: &RawService) -> Self {
        let raw = &service.headers;
        let mut guarded: Vec<String> = Vec::new();
        let mut own = |key: &str, name: &Option<String>, default: &str| match name {
            None => default.to_owned(),
            Some(name) if name == default => name.clone(),
            Some(name) => {
                let at = at.key(key);
                let name = header_name(&at, name);
                if guarded.contains(&name) || name == COLOR_HEADER {
                    at.error(format!("`{name}` has two values: choose another name"));
                }
                guarded.push(name.clone());
                name
            }
        };
        let headers = Self {
            sent: raw.send,
            color: COLOR_HEADER.to_owned(),
            version: own("version", &raw.version, "x-ombre-version"),
            stage: own("stage", &raw.stage, "x-ombre-stage"),
            build_id: own("build_id", &raw.build_id, "x-ombre-build-id"),
            features: own("features", &raw.features, FEATURES_HEADER),
            guarded: Vec::new(),
        };
        let color = raw.color.as_ref();
        let color = color.map(|name| header_name(&at.key("color"), name));
        Self {
            color: color.unwrap_or(headers.color),
            guarded,
            ..headers
        }
    }

    pub(crate) fn of(&self, metadata: Metadata) -> &str {
        match metadata {
            Metadata::Version => &self.version,
            Metadata::Stage => &self.stage,
            Metadata::BuildId => &self.build_id,
        }
    }
}

/// Where requests may ask for a version.
pub(crate) fn version_sources(at: &Field<'_>, service: &RawService) -> Vec<VersionSource> {
    let default = [
        RawVersionSource::Accept,
        RawVersionSource::Path,
        RawVersionSource::Header,
        RawVersionSource::Query,
    ];
    let raw = service.detect.as_deref().unwrap_or(&default);
    let media_types = |at: &Field<'_>, raw: &RawMediaTypes| MediaTypes {
        vendors: match &raw.vendors {
            None => vec!["api".to_owned(), service.name.clone()],
            Some(vendors) => {
                for (at, vendor) in at.key("vendors").items(vendors) {
                    if vendor != "*" {
                        check_name(&at, vendor);
                    }
                }
                vendors.clone()
            }
        },
        parameter: raw.parameter.as_ref().map(|name| {
            check_name(&at.key("parameter"), name);
            name.to_ascii_lowercase()
        }),
    };
    let known = RawMediaTypes::default();
    let sources = at.items(raw).map(|(at, source)| match source {
        RawVersionSource::Accept => VersionSource::Accept(media_types(&at, &known)),
        RawVersionSource::ContentType => VersionSource::ContentType(media_types(&at, &known)),
        RawVersionSource::Path => VersionSource::Path,
        RawVersionSource::Header => VersionSource::Header(VERSION_HEADER.to_owned()),
        RawVersionSource::Query => VersionSource::SharedQuery(VERSION_PARAMETER.to_owned()),
        RawVersionSource::Named(source) => match source {
            NamedVersionSource::Accept(raw) => {
                VersionSource::Accept(media_types(&at.key("accept"), raw))
            }
            NamedVersionSource::ContentType(raw) => {
                VersionSource::ContentType(media_types(&at.key("content_type"), raw))
            }
            NamedVersionSource::Header(name) => {
                VersionSource::Header(header_name(&at.key("header"), name))
            }
            NamedVersionSource::Query(name) => {
                VersionSource::Query(checked_name(&at.key("query"), name))
            }
        },
    });
    once_each(at, sources.collect())
}

/// Where requests may carry their color. `header` is the one that ombre writes.
pub(crate) fn color_sources(
    at: &Field<'_>,
    service: &RawService,
    header: &str,
) -> Vec<ColorSource> {
    let default = [
        RawColorSource::Header,
        RawColorSource::Baggage,
        RawColorSource::Cookie,
        RawColorSource::Query,
    ];
    let raw = service.color_sources.as_deref().unwrap_or(&default);
    let sources = at.items(raw).map(|(at, source)| match source {
        RawColorSource::Header => ColorSource::Header(header.to_owned()),
        RawColorSource::Baggage => ColorSource::Baggage,
        RawColorSource::Cookie => ColorSource::Cookie(COLOR.to_owned()),
        RawColorSource::Query => ColorSource::Query(COLOR.to_owned()),
        RawColorSource::Tag => ColorSource::Tag,
        RawColorSource::Named(source) => match source {
            NamedColorSource::Header(name) => {
                ColorSource::Header(header_name(&at.key("header"), name))
            }
            NamedColorSource::Cookie(name) => {
                ColorSource::Cookie(checked_name(&at.key("cookie"), name))
            }
            NamedColorSource::Query(name) => {
                ColorSource::Query(checked_name(&at.key("query"), name))
            }
        },
    });
    once_each(at, sources.collect())
}

/// `?color=`, which comes with the plain source `query`. It takes the service's colors, except those that a link such
/// as `/shirts?color=blue` could contain.
pub(crate) fn shared_color<'c>(
    colors: impl Iterator<Item = &'c String>,
) -> Option<SharedColorSource> {
    let colors = Vec::from_iter(colors.filter(|name| !is_css_keyword(name)).cloned());
    (!colors.is_empty()).then(|| SharedColorSource {
        source: ColorSource::Query(SHARED_COLOR.to_owned()),
        colors,
    })
}

/// Whether a service has the plain source `query`.
pub(super) fn reads_plain_query(service: &RawService) -> bool {
    let is_plain_query = |source: &RawColorSource| matches!(source, RawColorSource::Query);
    let sources = service.color_sources.as_ref();
    sources.is_none_or(|sources| sources.iter().any(is_plain_query))
}

/// Says how a URL can carry a color that `?color=` ignores.
pub(super) fn note_css_keyword<'c>(at: &Field<'_>, mut colors: impl Iterator<Item = &'c String>) {
    if let Some(name) = colors.find(|name| is_css_keyword(name)) {
        at.note(format!("`?{SHARED_COLOR}={name}` is ignored, because applications use CSS color names there: send `?{COLOR}={name}`"));
    }
}

pub(super) fn check_color(at: &Field<'_>, color: &str) {
    if Color::parse(color.as_bytes()).is_none() {
        at.error(format!(
            "`{color}` is not a color: use 1 to 32 of `a` to `z`, `0` to `9` and `-`"
        ));
    }
}

/// A traffic color has no `#` and no parenthesis, so only a keyword parses as a CSS color.
fn is_css_keyword(name: &str) -> bool {
    name == "currentcolor" || color::parse_color(name).is_ok()
}

fn once_each<T: PartialEq>(at: &Field<'_>, list: Vec<T>) -> Vec<T> {
    for (index, item) in list.iter().enumerate() {
        if list.iter().take(index).any(|before| before == item) {
            at.item(index).error("is listed twice");
        }
    }
    list
}
