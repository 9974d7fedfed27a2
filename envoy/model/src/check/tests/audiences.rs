use super::*;

/// The filters of the listener, and not those of the controller's cluster.
const FILTERS: &str = "\n                http_filters:";

#[test]
fn address_must_not_come_from_the_client() {
    let known = policy(&[Service {
        reads_address: true,
        ..shop()
    }]);
    let detection = |kind: &str, field: &str| {
        format!(
            "original_ip_detection_extensions: [{{ typed_config: {{ '@type': v3.{kind}, {field} }} }}]"
        )
    };
    for (setting, expected) in [
        ("", "clients can choose their address"),
        ("use_remote_address: true", ""),
        (
            "use_remote_address: false",
            "clients can choose their address",
        ),
        ("xff_num_trusted_hops: 1", "entry 2 from its end"),
        (
            &detection("XffConfig", "xff_num_trusted_hops: 1"),
            "`xff_trusted_cidrs`",
        ),
        (
            &detection("XffConfig", "xff_trusted_cidrs: { cidrs: [] }"),
            "",
        ),
        (
            &detection("CustomHeaderConfig", "header_name: x-real-ip"),
            "",
        ),
    ] {
        let changed = edited(
            SPECIFIER,
            FILTERS,
            &format!("\n{:16}{setting}{FILTERS}", ""),
        );
        has(&check(&changed, &known).faults, expected);
        has(&check(&changed, &policy(&[shop()])).faults, "");
    }
}

#[test]
fn claims_must_be_stored_under_their_name() {
    let [filters, router] = [FILTERS, "- name: envoy.filters.http.router"];
    let jwt = "- { typed_config: { providers: { idp: { payload_in_metadata: idp.token } } } }";
    let (before, behind) = (
        format!("{filters}\n{:18}{jwt}", ""),
        format!("{jwt}\n{:18}{router}", ""),
    );
    for (from, to, claim, expected) in [
        (filters, filters, "idp.token.sub", "no `jwt_authn` filter"),
        (router, &behind, "idp.token.sub", "no `jwt_authn` filter"),
        (filters, &before, "idp.token.sub", ""),
        (
            filters,
            &before,
            "payload.sub",
            "stores tokens as `idp.token`",
        ),
        (
            filters,
            &before,
            "idp.tokens.sub",
            "no request has `idp.tokens.sub`",
        ),
    ] {
        let claims = vec![claim.to_owned()];
        let known = policy(&[Service {
            reads_claims: true,
            claims,
            ..shop()
        }]);
        has(
            &check(&edited(SPECIFIER, from, to), &known).faults,
            expected,
        );
    }
}
