//! Keeps a refused build from living on in a browser's cache.

use super::Chooser;
use crate::pins::is_navigation;
use crate::request::Field;
use crate::verdict::Leftovers;

impl<E: Fn() -> [u8; 16]> Chooser<'_, '_, E> {
    /// What the client may have cached of a refused build. `now_ms` is called only for a conditional request.
    #[inline]
    pub(super) fn leftovers(&self, now_ms: impl FnOnce() -> Option<u64>) -> Leftovers {
        let Some(refusals) = self.plan.refusals(self.route.service) else {
            return Leftovers::default();
        };
        let pin = || self.plan.pins(self.route.service)?.read(self.request);
        Leftovers {
            has_date: self.revalidates_by_date()
                && now_ms().is_some_and(|it| refusals.is_recent(it)),
            has_files: self.request.has(Field::Cookie)
                && pin().is_some_and(|it| refusals.has(it.tag))
                && self.request.context.is_none()
                && is_navigation(self.request),
        }
    }

    /// A server answers 304 to any date after that of its own file, so also to the date of a later build's. It tells
    /// entity tags apart.
    fn revalidates_by_date(&self) -> bool {
        let headers = self.request.headers;
        let is_code = || match headers.single(b"sec-fetch-dest").value() {
            Some(kind) => !matches!(kind, b"image" | b"audio" | b"video" | b"font"),
            None => !self.request.first(Field::Accept).starts_with(b"image/"),
        };
        headers.may_replace("if-modified-since")
            && headers.all(b"if-none-match").next().is_none()
            && is_code()
    }
}
