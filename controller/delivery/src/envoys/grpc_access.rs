//! Lets Envoys use gRPC services by the rules that hold for their polls.

use std::pin::Pin;
use std::sync::Arc;
use std::time::Instant;

use ombre_access::{Access, Permission, Principal};
use ombre_listen::Peer;
use ombre_runtime::audit::{Audit, AuditEntry, AuditOutcome};
use ombre_runtime::store::access::StoreAccess;
use ombre_store::Freshness;
use ombre_xds::server::Authorizer;
use serde_json::json;
use tonic::Status;

/// Refuses clients that are no Envoys.
#[derive(Clone)]
pub struct GrpcAccess {
    /// Knows whether this controller is up to date.
    pub store: Arc<StoreAccess>,
    /// Who has access.
    pub access: Arc<Access>,
    /// Records refusals.
    pub audit: Audit,
    /// What the clients do, in the audit log.
    pub action: &'static str,
}

impl Authorizer for GrpcAccess {
    fn authorize(&self, peer: &Peer, authorization: Option<&[u8]>) -> Result<(), Status> {
        let principal = self.access.identify(peer, authorization);
        let principal = principal.map_err(|error| {
            self.refused(None);
            Status::unauthenticated(error.to_string())
        })?;
        // A stream has the policies of all services, and statistics are about all of them.
        if principal.may(Permission::Deliver) && principal.services.are_all() {
            // An Envoy takes whatever a stream has, and what a controller in doubt has may be older than what it runs. The one
            // that led is asked all the same: there may be no other.
            return match self.store.freshness() {
                Freshness::Nothing => Err(Status::unavailable("this controller is starting")),
                Freshness::Doubtful(_) if !self.store.has_led() => Err(Status::unavailable(
                    "this controller has lost contact with the leader",
                )),
                Freshness::Certain | Freshness::Doubtful(_) => Ok(()),
            };
        }
        self.refused(Some(&principal));
        let name = &principal.name;
        Err(Status::permission_denied(format!(
            "`{name}` needs the role `envoy` for all services"
        )))
    }

    fn is_up_to_date(&self) -> Pin<Box<dyn Future<Output = ()> + Send + '_>> {
        Box::pin(self.store.is_up_to_date())
    }

    fn is_in_doubt(&self) -> bool {
        self.store.freshness() != Freshness::Certain
    }

    fn keep(&self, opened: Instant) -> Result<(), Status> {
        match self.store.dismisses(opened) {
            true => Err(Status::unavailable(
                "another controller may have newer state",
            )),
            false => Ok(()),
        }
    }
}

impl GrpcAccess {
    fn refused(&self, principal: Option<&Principal>) {
        self.audit.record(AuditEntry {
            principal: principal.map(|principal| principal.name.clone()),
            action: self.action.to_owned(),
            service: None,
            detail: json!({}),
            outcome: AuditOutcome::Refused,
        });
    }
}

#[cfg(test)]
mod tests {
    use std::path::Path;

    use ombre_access::rules::{AccessRules, Member};
    use ombre_access::token::TokenHash;
    use ombre_access::{Role, ServicePatterns};
    use ombre_runtime::testing::stores::unopened_postgres;
    use tonic::Code;

    use super::*;

    #[test]
    fn controller_that_has_not_led_refuses_envoys() {
        let store = unopened_postgres();
        let authorizer = GrpcAccess {
            store: Arc::new(store),
            access: Arc::new(Access::new(AccessRules::default())),
            audit: Audit::default(),
            action: "xds stream",
        };
        let refused = authorizer.authorize(&Peer::LocalSocket, None).unwrap_err();
        assert_eq!(refused.code(), Code::Unavailable);
    }

    #[test]
    fn only_envoys_of_all_services_have_access() {
        let member = |name: &str, role, services: &str| Member {
            principal: Arc::new(Principal {
                name: name.to_owned(),
                role,
                services: ServicePatterns::new(vec![services.to_owned()]),
            }),
            tokens: vec![TokenHash::of(name.as_bytes())],
            certificate: None,
        };
        let members = vec![
            member("edge", Role::Envoy, "*"),
            member("part", Role::Envoy, "shop"),
            member("ann", Role::Operator, "*"),
        ];
        let authorizer = GrpcAccess {
            store: Arc::new(StoreAccess::new(Path::new("none"), Arc::default())),
            access: Arc::new(Access::new(AccessRules {
                members,
                ..AccessRules::default()
            })),
            audit: Audit::default(),
            action: "xds stream",
        };
        let network = Peer::ANONYMOUS;
        for (name, peer, token, expected) in [
            ("local socket", &Peer::LocalSocket, None, Ok(())),
            ("no proof", &network, None, Err(Code::Unauthenticated)),
            ("envoy", &network, Some("edge"), Ok(())),
            (
                "unknown token",
                &network,
                Some("x"),
                Err(Code::Unauthenticated),
            ),
            (
                "some services",
                &network,
                Some("part"),
                Err(Code::PermissionDenied),
            ),
            (
                "operator",
                &network,
                Some("ann"),
                Err(Code::PermissionDenied),
            ),
        ] {
            let token = token.map(|token| format!("Bearer {token}"));
            let found = authorizer.authorize(peer, token.as_deref().map(str::as_bytes));
            assert_eq!(found.map_err(|status| status.code()), expected, "{name}");
        }
    }
}
