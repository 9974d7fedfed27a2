//! The color of a request, and the version that it maps to.

use super::Chooser;
use crate::color::Color;
use crate::headers::Single;
use crate::pins::{color_tag, is_navigation};
use crate::query;
use crate::request::BAGGAGE_KEY;
use crate::switches::FeatureSwitch;
use crate::verdict::{OpenPage, Reason, ResolvedColor, VersionRequest};
use crate::vocabulary::ColorSource;

impl<'a, E> Chooser<'a, '_, E> {
    pub(super) fn color(&self) -> ResolvedColor<'a> {
        self.color_from(|_| true)
    }

    /// The source outside the URL that gave the request another color than its URL alone would.
    pub(super) fn recolored_by(&self, seen: &ResolvedColor<'a>) -> Option<&'a ColorSource> {
        let is_in_url = |source: &ColorSource| source.header().is_none();
        let source = seen.source.filter(|source| !is_in_url(source))?;
        (self.color_from(is_in_url).color != seen.color).then_some(source)
    }

    pub(super) fn by_color(&self, seen: &ResolvedColor<'_>) -> Option<(u8, Reason)> {
        let color = seen.color.as_str();
        let mapped = self.service.colors.iter().find(|(name, _)| name == color);
        mapped.map(|(_, version)| (*version, Reason::Color))
    }

    /// Keeps the scripts and calls of a page on the build that the color in its URL has chosen.
    pub(super) fn colored_page(
        &self,
        reason: Reason,
        request: Option<VersionRequest>,
    ) -> Option<OpenPage> {
        let is_unasked = request.is_none() && matches!(reason, Reason::Default | Reason::Rollout);
        if self.service.colors.is_empty() || !is_unasked {
            return None;
        }
        let pins = self.plan.pins(self.route.service)?;
        let pin = pins.read(self.request)?;
        let color = pin.color?;
        let mut colors = self.service.colors.iter();
        let &(_, version) = colors.find(|(name, _)| color_tag(name) == color)?;
        // A client can forge a pin, so it must give no more than a URL would.
        let mut sources = self.service.color_sources.iter();
        let is_allowed = sources.any(|it| matches!(it, ColorSource::Query(_)))
            && !self.admission.kept.has(version);
        let is_open = pins.tag(version) == Some(pin.tag) && !is_navigation(self.request);
        (is_allowed && is_open).then_some(OpenPage::Pinned(version, Reason::Color))
    }

    /// The first valid color in the sources that are read. Counts the invalid ones before it.
    fn color_from(&self, is_read: impl Fn(&ColorSource) -> bool) -> ResolvedColor<'a> {
        let mut invalid = 0;
        let mut parse = |sent| {
            let color = Color::parse(sent);
            invalid += u32::from(color.is_none());
            color
        };
        let mut sources = self.service.color_sources.iter().filter(|it| is_read(it));
        let found = sources.find_map(|source| Some((self.color_in(source, &mut parse)?, source)));
        let (color, source) = found.or_else(|| self.shared_color()).unzip();
        ResolvedColor {
            color: color.unwrap_or(Color::DEFAULT),
            source,
            is_assigned: false,
            invalid,
        }
    }

    /// Other values of a shared source belong to the application, and do not count as invalid.
    fn shared_color(&self) -> Option<(Color<'a>, &'a ColorSource)> {
        let shared = self.service.extension.shared_color.as_ref()?;
        let is_listed = |color: &Color<'_>| shared.colors.iter().any(|it| it == color.as_str());
        let color = self.color_in(&shared.source, |sent| Color::parse(sent).filter(is_listed))?;
        Some((color, &shared.source))
    }

    /// The first value in a source that `read` takes.
    fn color_in(
        &self,
        source: &ColorSource,
        mut read: impl FnMut(&'a [u8]) -> Option<Color<'a>>,
    ) -> Option<Color<'a>> {
        let sent = match source {
            ColorSource::Header(name) => self.request.named(name),
            ColorSource::Tag => self.request.headers.single(b"x-traffic-tag"),
            ColorSource::Baggage if !self.switches.has(FeatureSwitch::Baggage) => return None,
            ColorSource::Baggage => return read(self.request.baggage_member(BAGGAGE_KEY)?),
            ColorSource::Cookie(name) => return self.request.cookie(name, read),
            ColorSource::Query(name) => {
                return query::find(self.request.query, name.as_bytes(), read);
            }
        };
        match sent {
            Single::Absent => None,
            Single::One(value) => read(value),
            // No color is valid that contradicts another one.
            Single::Conflict => read(b""),
        }
    }
}
