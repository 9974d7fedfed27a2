use super::*;

#[tokio::test]
async fn unusable_file_is_named_in_the_error() {
    let dir = tempfile::tempdir().unwrap();
    let path = |name: &str| dir.path().join(name);
    let signed = rcgen::generate_simple_self_signed(vec!["localhost".to_owned()]).unwrap();
    let other = rcgen::generate_simple_self_signed(vec!["localhost".to_owned()]).unwrap();
    std::fs::write(path("cert"), signed.cert.pem()).unwrap();
    std::fs::write(path("key"), signed.signing_key.serialize_pem()).unwrap();
    std::fs::write(path("other-key"), other.signing_key.serialize_pem()).unwrap();
    std::fs::write(path("text"), "no PEM").unwrap();
    let marked = format!("\u{feff}{}", signed.signing_key.serialize_pem());
    std::fs::write(path("marked-key"), marked).unwrap();
    for (name, cert, key, client_ca, expected) in [
        ("byte order mark", "cert", "marked-key", "cert", None),
        ("fine", "cert", "key", "cert", None),
        (
            "no file",
            "none",
            "key",
            "cert",
            Some("none` cannot be read"),
        ),
        (
            "no certificate",
            "text",
            "key",
            "cert",
            Some("text` has no certificate"),
        ),
        (
            "no key",
            "cert",
            "text",
            "cert",
            Some("text` has no private key"),
        ),
        (
            "no authority",
            "cert",
            "key",
            "text",
            Some("text` has no certificate"),
        ),
        (
            "another key",
            "cert",
            "other-key",
            "cert",
            Some("cannot be used together"),
        ),
    ] {
        let (_stop, stopped) = watch::channel(false);
        let files = TlsFiles {
            cert: path(cert),
            key: path(key),
            clients: ClientCertificates::Required(path(client_ca)),
        };
        let message = Tls::open(files, &["http/1.1"], stopped)
            .err()
            .map(|error| error.to_string());
        match expected {
            None => assert_eq!(message, None, "{name}"),
            Some(expected) => {
                let message = message.expect(name);
                assert!(message.contains(expected), "{name}: {message}");
            }
        }
    }
}
