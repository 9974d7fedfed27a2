//! The headers that a request gets on its way: its cluster, the decision, and what the upstream may use.

use super::{
    Edit, HeaderEdit, MINTED_LENGTH, MemberChoice, Reason, ResolvedUnit, ResponseName, Routed,
    caching,
};
use crate::baggage;
use crate::headers::Single;
use crate::page::Pin;
use crate::path;
use crate::pins::{self, is_navigation};
use crate::plan::RewritePart;
use crate::request::{BAGGAGE_KEY, Field};
use crate::switches::FeatureSwitch;
use crate::vocabulary::{Caching, ColorSource, Secure};

impl Routed<'_> {
    /// Gives every edit to `edit`, as a change of the request's headers.
    pub fn write(&mut self, mut edit: impl FnMut(HeaderEdit<'_>)) {
        self.edits(|change| edit(change.into()));
    }

    /// Gives every edit to `edit`.
    pub fn edits(&mut self, mut edit: impl FnMut(Edit<'_>)) {
        self.server().write_cluster(&mut edit);
        if !self.service.headers.guarded.is_empty() {
            self.remove_guarded(&mut edit);
        }
        let informs_upstream = self.informs_upstream();
        if informs_upstream {
            self.write_decision(&mut edit);
            self.write_color(&mut edit);
            self.server().write_metadata(&mut edit);
            self.server().keep_status_readable(&mut edit);
            if !self.cohorts.is_empty() || self.request.context.is_some() {
                self.write_cohorts(&mut edit);
            }
        }
        let mut sets_pin = self.server_mut().write_pin(&mut edit) == Some(Pin::Required);
        if self.serving_member().is_some() && self.changes_color_pin() {
            sets_pin |= self.write_pin(&mut edit) == Some(Pin::Required);
        }
        let minted = match self.choice.unit {
            ResolvedUnit::Minted(unit) if self.may_set_cookie() => Some(unit),
            _ => None,
        };
        if let Some(unit) = minted {
            self.write_cookie(unit, &mut edit);
        }
        if minted.is_some() || self.request.has(Field::Cookie) {
            self.write_cookie_header(minted.filter(|_| informs_upstream), &mut edit);
        }
        self.server().clear_leftovers(sets_pin, &mut edit);
        self.write_caching(sets_pin, &mut edit);
        if let Some(life_cycle) = self.plan.life_cycle(self.route.service) {
            self.write_life_cycle(life_cycle, &mut edit);
        }
        if self.route.options.rewrites.is_some() {
            self.write_path(&mut edit);
        }
        for header in self.plan.sent_tokens(self.request.headers) {
            edit(Edit::Remove(header));
        }
    }

    /// Removes the client's own values of headers that the policy names, also where a `_` stands for a `-`: many servers
    /// read both as the same header.
    fn remove_guarded(&self, edit: &mut impl FnMut(Edit<'_>)) {
        let fold = |byte: u8| if byte == b'_' { b'-' } else { byte };
        for (sent, _) in self.request.headers.iter() {
            let is_sent = |name: &String| {
                name.len() == sent.len()
                    && name.bytes().map(fold).eq(sent.iter().map(|it| fold(*it)))
            };
            if self.service.headers.guarded.iter().any(is_sent)
                && let Ok(sent) = str::from_utf8(sent)
            {
                edit(Edit::Remove(sent));
            }
        }
    }

    /// Skipped for most requests: the listener has already set the default cluster.
    fn write_cluster(&self, edit: &mut impl FnMut(Edit<'_>)) {
        let cluster = self
            .write_rescue(edit)
            .unwrap_or(&self.choice.serving.cluster)
            .as_bytes();
        if self.request.single(Field::Cluster) != Single::One(cluster) {
            edit(Edit::Cluster(cluster));
        }
        if let Some(shadow) = self.choice.shadow {
            edit(Edit::Set("x-ombre-shadow", shadow.cluster.as_bytes()));
        }
    }

    /// `route=checkout-api;version=v2;reason=rollout`, `;rule=1` if the first rule decided, and `;degraded=v2` if v2 was replaced.
    /// A member adds `;slot=canary;slot_reason=rollout`.
    fn write_decision(&mut self, edit: &mut impl FnMut(Edit<'_>)) {
        let choice = &self.choice;
        self.buffer.clear();
        put(self.buffer, &["route=", self.route_name]);
        let reason = match choice.reason {
            Reason::Default if choice.is_migrated => "migration",
            Reason::Requested(_) if self.route_request.version().is_some() => "route",
            reason => reason.name(),
        };
        put(
            self.buffer,
            &[";version=", &choice.serving.name, ";reason=", reason],
        );
        if let Some(rule) = choice.rule {
            put_number(self.buffer, ";rule=", u32::from(rule) + 1);
        }
        if choice.is_pinned() {
            put(self.buffer, &[";pinned=page"]);
        }
        if let Some(degraded) = choice.degraded {
            put(self.buffer, &[";degraded=", &degraded.name]);
        }
        if let Some(MemberChoice::Serving(member)) = &self.member {
            let (slot, reason) = (&member.choice.serving.name, member.choice.reason.name());
            put(self.buffer, &[";slot=", slot, ";slot_reason=", reason]);
        }
        edit(Edit::Decision(self.buffer));
    }

    /// Skips what the request already carries.
    fn write_color(&mut self, edit: &mut impl FnMut(Edit<'_>)) {
        let seen = &self.choice.color;
        let color = seen.color.as_str().as_bytes();
        let name = &self.service.headers.color;
        let is_there = matches!(seen.source, Some(ColorSource::Header(source)) if source == name);
        // Upstreams would join two equal ones to `blue, blue`.
        if !is_there || self.request.headers.all(name.as_bytes()).nth(1).is_some() {
            edit(Edit::Set(name, color));
        }
        let carried = match seen.source {
            // ombre reads the first of several members, and propagators forward the last.
            Some(ColorSource::Baggage) => self.forwards_member(BAGGAGE_KEY),
            // This service may have ignored the color in the baggage. The next hop must not use it.
            None => !seen.is_assigned && self.request.baggage_count(BAGGAGE_KEY) == 0,
            Some(_) => false,
        };
        if !self.switches.has(FeatureSwitch::Baggage) {
            return;
        }
        match self.choice.hop {
            Some(hop) => self.write_chain_baggage(hop, carried, edit),
            None if carried || self.has_signed_baggage() => {}
            None => self.write_baggage(edit),
        }
    }

    #[inline(never)]
    fn write_baggage(&mut self, edit: &mut impl FnMut(Edit<'_>)) {
        let color = self.choice.color.color.as_str().as_bytes();
        let existing = self.request.all(Field::Baggage);
        baggage::merge(existing, BAGGAGE_KEY, color, self.buffer);
        edit(Edit::Set("baggage", self.buffer));
    }

    /// The status of a gRPC-Web call or a Connect stream is in its body, so a counted one must not be compressed.
    fn keep_status_readable(&self, edit: &mut impl FnMut(Edit<'_>)) {
        if self.request.first(Field::Method) != b"POST"
            || self.plan.counting.service(self.route.service).is_none()
        {
            return;
        }
        let kind = self
            .request
            .headers
            .single(b"content-type")
            .value()
            .unwrap_or_default();
        if kind.starts_with(b"application/grpc-web") || kind.starts_with(b"application/connect+") {
            for name in [
                "accept-encoding",
                "grpc-accept-encoding",
                "connect-accept-encoding",
            ] {
                if self.request.headers.may_replace(name) {
                    edit(Edit::Set(name, b"identity"));
                }
            }
        }
    }

    fn write_metadata(&self, edit: &mut impl FnMut(Edit<'_>)) {
        if self.switches.has(FeatureSwitch::Metadata) {
            for (name, value) in &self.choice.serving.metadata {
                edit(Edit::Set(name, value.as_bytes()));
            }
        }
    }

    /// The new pin keeps a browser from clearing its cache twice.
    fn clear_leftovers(&self, sets_pin: bool, edit: &mut impl FnMut(Edit<'_>)) {
        if self.leftovers.has_date {
            edit(Edit::Remove("if-modified-since"));
        }
        if self.leftovers.has_files && sets_pin {
            let name = ResponseName("x-ombre-response-clear-site-data");
            edit(Edit::Response(name, br#""cache""#));
        }
    }

    /// Tells Envoy what caches must know of the response.
    fn write_caching(&mut self, sets_pin: bool, edit: &mut impl FnMut(Edit<'_>)) {
        let caching = self.route.options.caching;
        let method = self.request.first(Field::Method);
        let is_moved = self.choice.moved_from.is_some();
        if caching == Caching::Untouched && !is_moved || !matches!(method, b"GET" | b"HEAD") {
            return;
        }
        self.choice.list_deciding_headers(self.service, self.buffer);
        let mut is_personal = self.is_personal();
        if let Some(MemberChoice::Serving(member)) = &mut self.member {
            member
                .choice
                .list_deciding_headers(member.service, member.buffer);
            // The unit in the front's context picks the slot too.
            let has_callers = self
                .choice
                .hop
                .is_some_and(|it| !it.chain.callers.is_empty());
            if has_callers && !member.buffer.is_empty() {
                put(member.buffer, &[", baggage"]);
            }
            caching::add_of_member(self.buffer, self.service, member.buffer);
            is_personal |= member.is_personal();
        }
        let varies = !self.buffer.is_empty();
        if is_moved || self.choice.has_other_api() {
            edit(Edit::NoStore);
        } else if sets_pin || is_personal || caching == Caching::Private && varies {
            edit(Edit::Private);
        }
        if caching == Caching::Vary && varies {
            edit(Edit::Vary(self.buffer));
        }
    }

    /// A request without a unit gets the features of the default group, but not its label, so that it does
    /// not count for the group.
    #[inline(never)]
    fn write_cohorts(&mut self, edit: &mut impl FnMut(Edit<'_>)) {
        self.buffer.clear();
        for cohort in self.cohorts.iter().filter(|cohort| cohort.slot.is_some()) {
            if let Some(group) = self.service.group(cohort) {
                separate(self.buffer, 0);
                put(self.buffer, &[&group.label]);
            }
        }
        if !self.buffer.is_empty() {
            edit(Edit::Set("x-ombre-group", self.buffer));
        }
        self.buffer.clear();
        put(self.buffer, &["{"]);
        let groups = self.cohorts.iter();
        let groups = groups.filter_map(|cohort| self.service.group(cohort));
        for group in groups.filter(|group| !group.features.is_empty()) {
            separate(self.buffer, 1);
            put(self.buffer, &[&group.features]);
        }
        for member in self.inherited_features() {
            if !self.has_own_feature(member) {
                separate(self.buffer, 1);
                put(self.buffer, &[member]);
            }
        }
        if self.buffer.len() > 1 {
            put(self.buffer, &["}"]);
            edit(Edit::Set(&self.service.headers.features, self.buffer));
        }
    }

    #[inline(never)]
    fn write_cookie(&mut self, unit: [u8; MINTED_LENGTH], edit: &mut impl FnMut(Edit<'_>)) {
        let mint = &self.service.mint;
        self.buffer.clear();
        put(self.buffer, &[&mint.cookie, "="]);
        self.buffer.extend_from_slice(&unit);
        put(self.buffer, &[&mint.attributes]);
        edit(Edit::Cookie(self.finish_cookie()));
    }

    fn has_url_color(&self) -> bool {
        self.choice.reason == Reason::Color
            && matches!(self.choice.color.source, Some(ColorSource::Query(_)))
    }

    /// Whether a page with this request gives a tester's pin, or takes it away.
    fn changes_color_pin(&self) -> bool {
        let sent = || self.plan.pins(self.route.service)?.read(&self.request);
        self.has_url_color() || sent().is_some_and(|pin| pin.color.is_some())
    }

    /// From the first step to the end of the watch, every page is pinned.
    fn write_pin(&mut self, edit: &mut impl FnMut(Edit<'_>)) -> Option<Pin> {
        let pins = self.plan.pins(self.route.service)?;
        if self.request.context.is_some()
            || !is_navigation(&self.request)
            || self.route.options.caching == Caching::Untouched
        {
            return None;
        }
        let choice = &self.choice;
        let tag = pins
            .tag(choice.version)
            .filter(|_| choice.moved_from.is_none())?;
        let has_users =
            choice.is_split || choice.reason == Reason::Rollout && choice.degraded.is_none();
        let rollout = self.service.rollout.as_ref().filter(|_| has_users);
        let candidate = rollout
            .and_then(|it| pins.tag(it.candidate))
            .filter(|it| Some(*it) != pins.tag(self.service.default));
        let sent = pins.read(&self.request);
        // Even a cacheable page must replace a tester's pin.
        let is_required =
            candidate.is_some() || self.changes_color_pin() || self.leftovers.has_files;
        if !is_required && sent.is_some_and(|pin| pin.tag == tag) {
            return None;
        }
        self.buffer.clear();
        put(self.buffer, &[&pins.cookie]);
        put_number(self.buffer, "=", tag);
        if self.has_url_color() {
            let color = pins::color_tag(choice.color.color.as_str());
            put_number(self.buffer, "....", color);
        } else if let (Some(candidate), Some(share)) = (candidate, choice.rollout) {
            if choice.reason != Reason::Rollout {
                put_number(self.buffer, "..", candidate);
                put_number(self.buffer, ".", share.below);
            } else if let Some(slot) = share.slot {
                put_number(self.buffer, ".", slot);
            }
        }
        put(self.buffer, &[pins::ATTRIBUTES]);
        let pin = if is_required {
            Pin::Required
        } else {
            Pin::IfUncached
        };
        edit(Edit::Pin(pin, self.finish_cookie()));
        Some(pin)
    }

    #[inline(never)]
    fn finish_cookie(&mut self) -> &[u8] {
        let is_secure = match self.service.mint.secure {
            Secure::Always => true,
            Secure::Never => false,
            // Load balancers write it in any case, and may list the protocols of several hops.
            Secure::Https => {
                let client = self.request.first(Field::Proto).split(|byte| *byte == b',');
                client
                    .take(1)
                    .any(|client| client.eq_ignore_ascii_case(b"https"))
            }
        };
        if is_secure {
            put(self.buffer, &["; Secure"]);
        }
        self.buffer
    }

    #[inline(never)]
    fn write_path(&mut self, edit: &mut impl FnMut(Edit<'_>)) {
        let Some(parts) = self.route.rewrite_for(self.choice.version) else {
            return;
        };
        // Segments are written as the client sent them.
        let path = self.request.path;
        self.buffer.clear();
        for part in parts {
            let text = match part {
                RewritePart::Literal(text) => text.as_bytes(),
                RewritePart::Path => path,
                RewritePart::Segment(at) => path::segment(path, *at),
                RewritePart::Rest(at) => path::after(path, *at),
            };
            self.buffer.extend_from_slice(text);
        }
        let target = self.request.first(Field::Target);
        let query = target.get(path.len()..);
        self.buffer.extend_from_slice(query.unwrap_or_default());
        edit(Edit::Set("x-envoy-original-path", target));
        edit(Edit::Path(self.buffer));
        let length = path.len() + self.buffer.len() - target.len();
        let rewritten = self.buffer.get(..length).unwrap_or_default();
        // What was cut from the beginning of the path, as `/shop` of `/shop/cart`.
        let Some(prefix) = path.strip_suffix(rewritten) else {
            return;
        };
        if !prefix.is_empty() && rewritten.starts_with(b"/") {
            self.write_prefix(prefix, edit);
        }
    }

    /// Applications write links with it. Hops before this one have cut what they name.
    fn write_prefix(&self, prefix: &[u8], edit: &mut impl FnMut(Edit<'_>)) {
        const NAME: &str = "x-forwarded-prefix";
        match self.request.headers.single(NAME.as_bytes()) {
            Single::One(before) if !before.is_empty() => {
                edit(Edit::Set(NAME, &[before, b",", prefix].concat()));
            }
            _ => edit(Edit::Set(NAME, prefix)),
        }
    }
}

pub(super) fn put(buffer: &mut Vec<u8>, pieces: &[&str]) {
    for piece in pieces {
        buffer.extend_from_slice(piece.as_bytes());
    }
}

/// `write!` runs far more code.
#[inline(never)]
fn put_number(buffer: &mut Vec<u8>, prefix: &str, number: u32) {
    match number / 10 {
        0 => put(buffer, &[prefix]),
        tens => put_number(buffer, prefix, tens),
    }
    buffer.push(b'0' + (number % 10) as u8);
}

/// A comma, unless the list that starts at `from` is still empty.
fn separate(buffer: &mut Vec<u8>, from: usize) {
    if buffer.len() > from {
        buffer.push(b',');
    }
}
