//! What the configuration of the dynamic module claims about the rest of Envoy's. The module cannot check that itself.

use super::Findings;
use crate::model::Model;

pub(super) fn check(model: &Model<'_>, found: &mut Findings) {
    if let Some(poller) = &model.poller
        && let Some(named) = poller.ombre.settings.get("node").and_then(|it| it.as_str())
        && model.bootstrap.text("node.id") != Some(named)
    {
        found.fault(format!(
            "its poller has the `node` `{named}`, and so has no statistics: write its `node.id` there"
        ));
    }
}
