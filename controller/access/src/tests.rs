use super::*;
use rules::{CertificateName, Member};
use token::TokenHash;

fn member(name: &str, role: Role, token: &str, dns: Option<&str>) -> Member {
    Member {
        principal: Arc::new(Principal::of_all_services(name, role)),
        tokens: vec![TokenHash::of(token.as_bytes())],
        certificate: dns.map(|name| CertificateName::Dns(name.to_owned())),
    }
}

fn with_certificate(name: &str) -> Peer {
    let names = [name.to_owned()].into_iter().collect();
    Peer::Network {
        certificate: Some(Arc::new(names)),
    }
}

#[test]
fn proof_decides_the_principal() {
    let access = Access::new(AccessRules {
        members: vec![
            member("ann", Role::Operator, "ombre_ann", None),
            member("edge", Role::Envoy, "ombre_edge", Some("e1.example.com")),
        ],
        ..AccessRules::default()
    });
    let unknown = || AccessError::UnknownCertificate(["e2".to_owned()].into_iter().collect());
    let anonymous = Peer::ANONYMOUS;
    for (name, peer, authorization, expected) in [
        (
            "nothing",
            anonymous.clone(),
            None,
            Err(AccessError::NoProof),
        ),
        (
            "token",
            anonymous.clone(),
            Some("Bearer ombre_ann"),
            Ok("ann"),
        ),
        (
            "scheme in lower case",
            anonymous.clone(),
            Some("bearer ombre_edge"),
            Ok("edge"),
        ),
        (
            "unknown token",
            anonymous.clone(),
            Some("Bearer ombre_an"),
            Err(AccessError::UnknownToken),
        ),
        (
            "longer token",
            anonymous.clone(),
            Some("Bearer ombre_annn"),
            Err(AccessError::UnknownToken),
        ),
        (
            "no token",
            anonymous.clone(),
            Some("Bearer "),
            Err(AccessError::NoBearer),
        ),
        (
            "other scheme",
            anonymous,
            Some("Basic ombre_ann"),
            Err(AccessError::NoBearer),
        ),
        (
            "certificate",
            with_certificate("e1.example.com"),
            None,
            Ok("edge"),
        ),
        (
            "unknown certificate",
            with_certificate("e2"),
            None,
            Err(unknown()),
        ),
        (
            "token before certificate",
            with_certificate("e1.example.com"),
            Some("Bearer ombre_ann"),
            Ok("ann"),
        ),
        (
            "wrong token with a certificate",
            with_certificate("e1.example.com"),
            Some("Bearer x"),
            Err(AccessError::UnknownToken),
        ),
        (
            "local socket",
            Peer::LocalSocket,
            Some("Bearer ombre_ann"),
            Ok("local-socket"),
        ),
        (
            "admin socket",
            Peer::AdminSocket { uid: 7 },
            None,
            Ok("admin-socket:7"),
        ),
    ] {
        let found = access.identify(&peer, authorization.map(str::as_bytes));
        let found = found.as_ref().map(|principal| principal.name.as_str());
        assert_eq!(found, expected.as_ref().copied(), "{name}");
    }
}

#[test]
fn without_rules_only_the_sockets_have_access() {
    let access = Access::default();
    let token = Some(&b"Bearer ombre_ann"[..]);
    let refused = access.identify(&Peer::ANONYMOUS, token).unwrap_err();
    assert_eq!(refused, AccessError::NoRules);
    let root = access.identify(&Peer::AdminSocket { uid: 0 }, None);
    assert_eq!(root.unwrap().role, Role::Admin);
    let envoy = access.identify(&Peer::LocalSocket, None);
    assert_eq!(envoy.unwrap().role, Role::Envoy);
    assert!(access.is_open_for(Permission::Open));
    assert!(!access.is_open_for(Permission::Metrics));
}
