//! Released names that ombre no longer uses.

use super::*;

/// Explains what happens to a request of anybody. For a new visitor, whose unit Envoy will draw, the answer has the chance
/// of each version.
#[deprecated = "use `explain_client`"]
pub fn explain_visitor(active: &mut ActivePlan, question: &Question) -> Explanation {
    explain_client(active.snapshot(), question, KnownClient::ANONYMOUS)
}
