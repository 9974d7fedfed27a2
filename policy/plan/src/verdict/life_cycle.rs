//! What the API version of a request adds to it: the headers of a deprecated one, and the path of one that takes over.

use super::write::put;
use super::{Edit, ResponseName, Routed};
use crate::life_cycle::LifeCycle;
use crate::path;
use crate::request::Field;
use crate::version::{RequestedVersion, VersionNumber};

impl Routed<'_> {
    #[inline(never)]
    pub(super) fn write_life_cycle(
        &mut self,
        life_cycle: &LifeCycle,
        edit: &mut dyn FnMut(Edit<'_>),
    ) {
        // A client whose request has failed over is told about its own version.
        let meant = self.choice.degraded.unwrap_or(self.choice.serving);
        for (name, value) in life_cycle.deprecation_headers(meant.number) {
            edit(Edit::Response(ResponseName(name), value.as_bytes()));
        }
        if life_cycle.rewrites_version
            && self.choice.has_other_api()
            && !self.is_rewritten()
            && self.renumber_path().is_some()
        {
            edit(Edit::UpstreamPath(self.buffer));
        }
    }

    /// Writes the request's target with the serving version's number in its `{version}` segment. All else stays as the
    /// client sent it.
    #[cold]
    fn renumber_path(&mut self) -> Option<()> {
        let at = self.route.options.version_segment?;
        let sent = path::segment(self.request.path, at);
        let number = Some(self.choice.serving.number).filter(|it| *it != VersionNumber::NONE)?;
        RequestedVersion::parse(sent).filter(|asked| !asked.accepts(number))?;
        let number = number.short();
        let has_letter = sent.first().is_some_and(u8::is_ascii_alphabetic);
        let own = number.get(usize::from(!has_letter)..)?;

        let target = self.request.first(Field::Target);
        let rest = Some(path::after(self.request.path, at)).filter(|it| it.starts_with(sent))?;
        let start = self.request.path.len() - rest.len();
        self.buffer.clear();
        self.buffer.extend_from_slice(target.get(..start)?);
        put(self.buffer, &[own]);
        self.buffer
            .extend_from_slice(target.get(start + sent.len()..)?);
        Some(())
    }
}
