//! Puts the filter in its place in every chain of an adopted route table, with settings that fit the routes.

use std::collections::BTreeSet;

use ombre_plan::filter_kind::FilterKind;
use serde_json::{Value, json};

use super::{Comparison, Kind, Scope};
use crate::edits::{Edit, applied_within};
use crate::filters::{Chain, Filter, Ombre, SELECT_ROUTE};
use crate::installation::{module_entry, select_route, string_value};
use crate::placement::{Placement, edited_match, may_clear, unseen, unselected};
use crate::target::Target;

impl<'c, 'v> Comparison<'c, 'v> {
    pub(super) fn filters(&mut self, scopes: &[Scope<'c, 'v>], adopted: &[&Scope<'c, 'v>]) {
        let (model, mut last) = (self.model, Vec::new());
        let editor = self.targets.iter().find(|target| target.edits_headers);
        for scope in scopes {
            let is_adopted = adopted.iter().any(|other| std::ptr::eq(*other, scope));
            let chains = model
                .managers_of(scope.table)
                .flat_map(|manager| &manager.chains);
            for chain in chains.filter(|chain| is_adopted || chain.ombre().is_some()) {
                let placement = if model.has_module() && chain.ombre().is_none() {
                    Placement::last(chain)
                } else {
                    Placement::of(chain, scope.table, editor.is_some())
                };
                let at = self.chain(scope, chain, &placement);
                self.describe_exemptions(scope, chain);
                last.extend(
                    self.describe(chain, &placement, at)
                        .then_some(chain.place.as_str()),
                );
            }
            let header = edited_match(scope.table, true)
                .filter(|header| is_adopted && !header.starts_with("x-ombre-"));
            if let Some((header, target)) = header.zip(editor) {
                let (place, name) = (&scope.table.place, &target.name);
                self.changes.notes.push(format!(
                    "routes of {place} match on `{header}`, which the filter edits for {name}: set `headers: {{ send: routing }}` there, or requests may change their route"
                ));
            }
        }
        if !last.is_empty() {
            self.changes.notes.push(format!(
                "the filter is last in {}: it sees each request as your other filters leave it",
                last.join(", ")
            ));
        }
    }

    /// Returns the position of the first filter after ombre's.
    fn chain(&mut self, scope: &Scope<'c, 'v>, chain: &Chain<'v>, placement: &Placement) -> usize {
        let Some(next) = chain.filters.get(placement.before) else {
            return placement.before;
        };
        let unselected = |at: usize| unselected(chain.filters.get(..at).unwrap_or_default());
        let insertion = |entry: Value| {
            // A move takes the earlier `select_route` away.
            let earlier = chain
                .filters
                .iter()
                .take(placement.before)
                .filter(|filter| filter.name != SELECT_ROUTE);
            let before = earlier.into_iter().any(may_clear).then(select_route);
            let after = placement.reason.as_ref().map(|_| select_route());
            Edit::insert_before(
                &next.part,
                before.into_iter().chain([entry]).chain(after).collect(),
            )
        };
        let own = chain
            .filters
            .iter()
            .enumerate()
            .find(|(_, filter)| filter.ombre.is_some());
        let Some((at, own)) = own else {
            let sentence =
                "it lacks ombre's filter, so its routes lead to their fallbacks".to_owned();
            self.push(
                Kind::MissingFilter,
                &chain.place,
                sentence,
                vec![insertion(self.entry(scope))],
            );
            return placement.before;
        };
        let (wrong, edits) = self.settings(scope, own);
        if let Some(reason) = placement.reason.as_ref().filter(|_| at > placement.before) {
            let moved = insertion(applied_within(&own.part, &edits));
            let edits = chain
                .own_filters()
                .map(|filter| Edit::remove(&filter.part))
                .chain([moved])
                .collect();
            let sentence = format!(
                "{reason}, so ombre's filter after it can move a request to a route whose checks it did not pass: the filter belongs before `{}`",
                next.name
            );
            self.push(Kind::FilterTooLate, &chain.place, sentence, edits);
            return placement.before;
        }
        if !edits.is_empty() {
            let sentence = format!(
                "the filter's `{}` does not match the routes",
                wrong.join("`, `")
            );
            self.push(Kind::FilterSettings, &chain.place, sentence, edits);
        }
        let reads_route = own.kind == "wasm" && self.targets.iter().any(Target::is_bound);
        if let Some(name) = unselected(at).filter(|_| reads_route) {
            let sentence = format!(
                "`{name}` can clear the route cache, and ombre's filter then reads the request's earlier route: `{SELECT_ROUTE}` belongs directly before the filter"
            );
            let edit = Edit::insert_before(&own.part, vec![select_route()]);
            self.push(Kind::MissingSelection, &chain.place, sentence, vec![edit]);
        }
        let missed = unseen(chain.filters.get(at..=placement.before).unwrap_or_default());
        if !missed.is_empty() {
            let sentence = format!(
                "{}: move ombre's filter directly before `{}`, between releases",
                missed.join("; "),
                next.name
            );
            self.push(Kind::FilterEarly, &chain.place, sentence, Vec::new());
        }
        at + 1
    }

    /// Envoy decides by a request's first route whether the filter runs.
    fn describe_exemptions(&mut self, scope: &Scope<'c, 'v>, chain: &Chain<'v>) {
        let exempted = self
            .changes
            .list
            .iter()
            .filter(|change| change.kind == Kind::Exemption);
        let exempted = BTreeSet::from_iter(exempted.map(|change| &change.place));
        let table = scope.table;
        let mut routes = table.routes();
        let has_exempt = routes.any(|(host, route)| {
            route.is_exempt || exempted.contains(&table.place_of(host, route))
        });
        let mut others = chain.filters.iter().rev().skip(1).rev();
        let mover = others.find(|filter| filter.ombre.is_none() && may_clear(filter));
        if let Some(mover) = mover.filter(|_| has_exempt) {
            self.changes.notes.push(format!(
                "in {} some routes disable the filter, and Envoy goes by a request's first route: requests that a filter such as `{}` moves from there to a service's route bypass its release",
                chain.place, mover.name
            ));
        }
    }

    /// Notes what follows from the filter's position. Returns whether it sees the final request.
    fn describe(&mut self, chain: &Chain<'v>, placement: &Placement, next: usize) -> bool {
        let place = &chain.place;
        let missed = unseen(chain.filters.get(next..).unwrap_or_default());
        if let Some((reason, filter)) = placement
            .reason
            .as_ref()
            .zip(chain.filters.get(placement.before))
        {
            let follows = String::from_iter(missed.iter().map(|sentence| format!("; {sentence}")));
            let sentence = format!(
                "the filter is placed before `{}`, because {reason}{follows}",
                filter.name
            );
            self.push(Kind::FilterEarly, place, sentence, Vec::new());
        }
        if let Some(name) = placement
            .trusted
            .as_ref()
            .filter(|_| next >= placement.before)
        {
            self.changes.notes.push(format!(
                "in {place} the filter follows `{name}`: if its server rewrites the path or the host, requests now change their route, so use `--filter module`"
            ));
        }
        placement.reason.is_none() && missed.is_empty()
    }

    /// The filter for a chain without one: like that of another chain, if there is one.
    fn entry(&self, scope: &Scope<'c, 'v>) -> Value {
        if let Some(known) = self.model.own_filters().next() {
            return applied_within(&known.part, &self.settings(scope, known).1);
        }
        let settings = json!({
            "cluster": self.model.controller_name(),
            "secret": scope.secret,
            "originals": self.originals,
            "specifier": true,
        });
        if self.model.has_module() {
            return module_entry(self.model.filter_name, &settings);
        }
        self.installation.entry(self.model.filter_name, &settings)
    }

    /// The settings that are wrong, and the edits that correct them.
    fn settings(
        &self,
        scope: &Scope<'c, 'v>,
        filter: &Filter<'v>,
    ) -> (Vec<&'static str>, Vec<Edit>) {
        let (Some(ombre), Some((config, path))) = (&filter.ombre, filter.settings_part()) else {
            return Default::default();
        };
        let is_wasm = ombre.kind == FilterKind::Wasm;
        let mut settings = ombre.settings.as_object().cloned().unwrap_or_default();
        let mut wrong = Vec::new();
        for (name, is_wrong, value) in [
            (
                "secret",
                ombre.secret() != Some(scope.secret),
                json!(scope.secret),
            ),
            ("specifier", !ombre.has_specifier(), json!(true)),
            (
                "originals",
                is_wasm && self.lacks_originals(ombre),
                json!(self.originals),
            ),
        ] {
            if is_wrong {
                wrong.push(name);
                settings.insert(name.to_owned(), value);
            }
        }
        if wrong.is_empty() {
            return Default::default();
        }
        let edit = Edit::set(config, path, string_value(&settings.into()));
        (wrong, vec![edit])
    }

    /// Without the list every cluster counts.
    fn lacks_originals(&self, ombre: &Ombre) -> bool {
        let listed = ombre.settings.get("originals").and_then(Value::as_array);
        listed.is_some_and(|listed| {
            let is_listed = |cluster| listed.iter().any(|name| name == cluster);
            !self.originals.iter().all(is_listed)
        })
    }
}
