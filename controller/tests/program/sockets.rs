//! The Unix sockets: what each serves, who can open it, and that a second controller leaves those of the first alone.

use std::os::unix::fs::PermissionsExt;
use std::os::unix::net::UnixStream;

use ombre_tests::test_ca::TestCa;

use super::*;

pub(super) const DELIVERY: &str = "ombre-run/delivery.sock";
const ADMIN: &str = "state/admin.sock";

/// The status with which a socket answers.
pub(super) fn status(socket: &Path, method: &str, path: &str) -> String {
    let mut client = UnixStream::connect(socket).unwrap();
    client.set_read_timeout(Some(SOON)).unwrap();
    let request = format!(
        "{method} {path} HTTP/1.1\r\nhost: ombre.internal\r\nconnection: close\r\n\
         content-type: application/json\r\ncontent-length: 11\r\n\r\n{{\"after\":0}}"
    );
    client.write_all(request.as_bytes()).unwrap();
    let mut answer = Vec::new();
    client.read_to_end(&mut answer).unwrap();
    let answer = String::from_utf8_lossy(&answer).into_owned();
    answer.split(' ').nth(1).unwrap().to_owned()
}

#[test]
fn local_socket_delivers_and_admin_socket_does_all() {
    let dir = dir_with(&[("policy.yaml", POLICY)]);
    let mut serving = Serving::start(dir.path());
    serving.until("policy published");
    for (method, path, delivery, admin) in [
        ("POST", "/v1/delivery/policy", "200", None),
        ("GET", "/v1/delivery/policy", "405", None),
        ("GET", "/healthz", "200", Some("200")),
        ("GET", "/v1/status", "404", Some("200")),
        ("GET", "/metrics", "404", Some("200")),
        ("POST", "/v1/services/shop/commands", "404", Some("400")),
    ] {
        let name = format!("{method} {path}");
        let found = status(&dir.path().join(DELIVERY), method, path);
        assert_eq!(found, delivery, "{name}");
        if let Some(admin) = admin {
            let found = status(&dir.path().join(ADMIN), method, path);
            assert_eq!(found, admin, "{name}");
        }
    }
    for (path, mode) in [("ombre-run", 0o750), (DELIVERY, 0o660), (ADMIN, 0o600)] {
        let found = fs::metadata(dir.path().join(path)).unwrap().permissions();
        assert_eq!(found.mode() & 0o777, mode, "{path}");
    }
    assert_eq!(serving.terminate().code(), Some(0));
    assert!(!dir.path().join(DELIVERY).exists() && !dir.path().join(ADMIN).exists());
}

#[test]
fn second_controller_takes_no_socket() {
    let dir = dir_with(&[("policy.yaml", POLICY)]);
    let mut first = Serving::start(dir.path());
    first.until("policy published");
    for (state, expected) in [
        ("state", "is in use by another ombre"),
        ("other", "belong to another ombre: choose another directory"),
    ] {
        let args = [
            "serve",
            "--policy",
            "policy.yaml",
            "--listen",
            "127.0.0.1:0",
        ];
        let output = run(dir.path(), &[&args[..], &["--state-dir", state]].concat());
        let errors = text(&output.stderr);
        assert!(errors.contains(expected), "{errors}");
        assert_eq!(output.status.code(), Some(1), "{errors}");
    }
    for socket in [DELIVERY, ADMIN] {
        assert_eq!(status(&dir.path().join(socket), "GET", "/healthz"), "200");
    }
    // A killed controller leaves its sockets, and the next one takes their place.
    first.child.kill().unwrap();
    first.child.wait().unwrap();
    assert!(dir.path().join(DELIVERY).exists());
    let _next = Serving::start(dir.path());
    for socket in [DELIVERY, ADMIN] {
        assert_eq!(status(&dir.path().join(socket), "GET", "/healthz"), "200");
    }
}

#[test]
fn unfit_socket_path_is_reported() {
    let dir = dir_with(&[("policy.yaml", POLICY)]);
    let long = format!("{}/delivery.sock", "x".repeat(100));
    for (path, expected) in [
        (long.as_str(), "has 114 bytes, and a socket can have 107"),
        ("@ombre/delivery.sock", "begins with `@`"),
        ("delivery.sock", "contains files other than sockets"),
    ] {
        let args = [
            "serve",
            "--policy",
            "policy.yaml",
            "--listen",
            "127.0.0.1:0",
        ];
        let output = run(dir.path(), &[&args[..], &["--local-socket", path]].concat());
        let errors = text(&output.stderr);
        assert!(errors.contains(expected), "{errors}");
        assert!(errors.contains("--local-socket"), "{errors}");
        assert_eq!(output.status.code(), Some(1), "{errors}");
    }
}

/// Each client tries again every few seconds, and there may be thousands.
#[test]
fn failed_tls_handshakes_give_few_warnings() {
    let dir = dir_with(&[("policy.yaml", POLICY)]);
    let ca = TestCa::new().unwrap();
    fs::write(dir.path().join("ca.pem"), ca.pem()).unwrap();
    ca.sign(&["localhost"])
        .unwrap()
        .write(dir.path(), "server")
        .unwrap();
    let options = [
        ["--delivery-listen", "127.0.0.1:0"],
        ["--delivery-tls-cert", "server.pem"],
        ["--delivery-tls-key", "server.key"],
        ["--delivery-tls-client-ca", "ca.pem"],
    ];
    let mut serving = Serving::with(dir.path(), options.as_flattened());
    serving.until("policy published");
    let address = serving.delivery.clone().unwrap();
    for _ in 0..300 {
        let mut client = TcpStream::connect(&address).unwrap();
        client.write_all(b"GET / HTTP/1.1\r\n\r\n").unwrap();
        // The server answers with an alert, or closes.
        let _ = client.read(&mut [0]);
    }
    assert_eq!(serving.terminate().code(), Some(0));
    let mut log = String::new();
    serving.log.read_to_string(&mut log).unwrap();
    let warnings = log.matches("the TLS handshake failed").count();
    assert!((1..=5).contains(&warnings), "{warnings} warnings");
}

#[test]
fn api_serves_other_machines_only_over_tls() {
    let dir = dir_with(&[("policy.yaml", POLICY)]);
    let args = ["serve", "--policy", "policy.yaml", "--listen", "0.0.0.0:0"];
    let output = run(dir.path(), &args);
    let errors = text(&output.stderr);
    assert!(
        errors.contains("pass --api-tls-cert and --api-tls-key, or --api-insecure"),
        "{errors}"
    );

    let ca = TestCa::new().unwrap();
    fs::write(dir.path().join("ca.pem"), ca.pem()).unwrap();
    ca.sign(&["localhost"])
        .unwrap()
        .write(dir.path(), "server")
        .unwrap();
    let tls = [
        "--api-tls-cert",
        "server.pem",
        "--api-tls-key",
        "server.key",
    ];
    let mut serving = Serving::with(dir.path(), &tls);
    serving.until("policy published");
    let port = serving.address.rsplit(':').next().unwrap();
    let controller = format!("https://localhost:{port}");
    let ask = [
        "status",
        "--controller",
        &controller,
        "--state-dir",
        "state",
    ];
    let output = run(dir.path(), &[&ask[..], &["--ca-file", "ca.pem"]].concat());
    assert!(output.status.success(), "{}", text(&output.stderr));
    let output = run(dir.path(), &ask);
    assert!(!output.status.success(), "an unknown authority");
}
