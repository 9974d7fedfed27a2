//! PostgreSQL as it is usually set up: URLs of libpq, TLS, Secrets, replicas and shared schemas.

use ombre_tests::postgres::Postgres;
use ombre_tests::test_ca::{Identity, TestCa};

use super::leader::{database, folder, start, wait_for, wait_until};
use super::state::Stored;
use super::*;

const P521: &str = "-newkey ec -pkeyopt ec_paramgen_curve:P-521";

/// What `ombre migrate` prints.
fn migrate(dir: &Path, args: &[&str], variables: &[(&str, &str)]) -> String {
    let mut command = ombre(dir);
    command
        .arg("migrate")
        .args(args)
        .envs(variables.iter().copied());
    let output = command.output().unwrap();
    let printed = text(&[output.stdout, output.stderr].concat());
    assert!(!printed.contains("sesame"), "{printed}");
    printed
}

#[test]
fn urls_of_libpq_and_of_secrets_connect() {
    let ca = TestCa::new().unwrap();
    let database = Postgres::over_tls(&ca, "sesame").unwrap();
    let dir = dir_with(&[
        ("ca.pem", &ca.pem()),
        ("other.pem", &TestCa::new().unwrap().pem()),
        ("pgpass", "*:*:*:ombre:sesame\n"),
    ]);
    let (url, done) = (database.url(), "the tables");
    for (query, expected) in [
        (
            "sslmode=verify-full&sslrootcert=ca.pem&target_session_attrs=primary",
            done,
        ),
        (
            "sslmode=verify-ca&sslrootcert=other.pem",
            "invalid peer certificate",
        ),
        (
            "sslrootcert=none.pem",
            "`sslrootcert` in the address of the store: `none.pem`",
        ),
        ("sslmode=require", "with --ca-file"),
        ("sslmode=prefer", "with --ca-file"),
    ] {
        let printed = migrate(
            dir.path(),
            &["--store", &format!("{url}?{query}")],
            &[("PGPASSWORD", "sesame")],
        );
        assert!(printed.contains(expected), "{query}: {printed}");
    }
    for (query, expected) in [
        ("sslmode=verify-full", done),
        ("sslrootcert=other.pem", "invalid peer certificate"),
        ("sslrootcert=system", "invalid peer certificate"),
    ] {
        let variables = [("PGPASSFILE", "pgpass"), ("PGSSLROOTCERT", "ca.pem")];
        let printed = migrate(
            dir.path(),
            &["--store", &format!("{url}?{query}")],
            &variables,
        );
        assert!(printed.contains(expected), "{query}: {printed}");
    }
    let secret = url.replace("ombre@", "ombre:sesame@");
    let variables = [("OMBRE_STORE", &*secret), ("PGPASSWORD", "wrong")];
    for (args, expected) in [
        (&["--ca-file", "ca.pem"][..], done),
        (&[], &format!("`{url}`: invalid peer certificate")),
        (&["--store", &secret], "can read a command line"),
    ] {
        let printed = migrate(dir.path(), args, &variables);
        assert!(printed.contains(expected), "{args:?}: {printed}");
    }
}

#[test]
fn parameters_of_libpq_are_honored_or_refused() {
    let ca = TestCa::new().unwrap();
    let mut database = Postgres::over_tls(&ca, "sesame").unwrap();
    let dir = dir_with(&[
        ("ca.pem", &ca.pem()),
        ("pgpass", "elsewhere:*:*:*:wrong\n*:*:*:ombre:sesame\n"),
    ]);
    let url = database.url();
    let check = |query: &str, expected: &str| {
        let url = format!("{url}?passfile=pgpass&{query}");
        let printed = migrate(dir.path(), &["--store", &url, "--ca-file", "ca.pem"], &[]);
        assert!(printed.contains(expected), "{query}: {printed}");
    };
    for (query, expected) in [
        (
            "gssencmode=disable&keepalives_count=3&client_encoding=UTF8&connect_timeout=10&sslsni=0",
            "the tables",
        ),
        ("ssl_min_protocol_version=TLSv1.3", "the tables"),
        (
            "ssl_min_protocol_version=TLSv1&ssl_max_protocol_version=TLSv1.2",
            "the tables",
        ),
        ("ssl_max_protocol_version=TLSv1.1", "must allow TLSv1.2"),
        ("gssencmode=require", "would be unsafe"),
        ("sslcrl=revoked.pem", "would be unsafe"),
        ("passfile=none", "`none`"),
    ] {
        check(query, expected);
    }
    // As Cloud SQL's, this certificate does not name the host.
    let identity =
        Identity::of_openssl("-newkey rsa:2048 -addext basicConstraints=CA:FALSE").unwrap();
    fs::write(dir.path().join("ca.pem"), &identity.cert).unwrap();
    database.configure("ssl_max_protocol_version=TLSv1.2");
    database.present(&identity).unwrap();
    for (query, expected) in [
        ("sslmode=verify-ca&sslrootcert=ca.pem", "the tables"),
        ("sslmode=require&sslrootcert=ca.pem", "the tables"),
        ("sslmode=verify-full&sslrootcert=ca.pem", "host name"),
        ("sslrootcert=ca.pem", "host name"),
        ("sslmode=verify-ca", "host name"),
        (
            "sslmode=verify-ca&sslrootcert=ca.pem&ssl_min_protocol_version=TLSv1.3",
            "ProtocolVersion",
        ),
    ] {
        check(query, expected);
    }
}

#[test]
fn connect_timeout_bounds_the_wait() {
    let silent = TcpListener::bind("127.0.0.1:0").unwrap();
    let url = format!(
        "postgres://ombre@{}/ombre?connect_timeout=3",
        silent.local_addr().unwrap()
    );
    let printed = migrate(Path::new("/"), &["--store", &url], &[]);
    assert!(printed.contains("within 3"), "{printed}");
}

#[test]
fn only_a_principal_learns_the_database_from_readyz() {
    let (mut database, dir) = (database(), folder());
    let mut controller = start(dir.path(), &database);
    controller.begun();
    database.crash().unwrap();
    wait_for(&controller, "/readyz", "postgres://ombre@");
    // Without the token.
    controller.state = dir.path().to_owned();
    for path in ["/readyz", "/metrics"] {
        let (status, answer) = controller.ask("GET", path, "");
        assert!(
            [200, 503].contains(&status) && !answer.contains("ombre@"),
            "{answer}"
        );
    }
    assert!(controller.ready(503).contains("send a token"));
}

#[test]
fn unusable_certificate_is_explained() {
    let mut database = Postgres::over_tls(&TestCa::new().unwrap(), "sesame").unwrap();
    for (options, expected) in [
        (
            "-newkey rsa:2048",
            "a subject alternative name and `CA:FALSE`",
        ),
        (P521, "ECDSA P-256 or P-384"),
        (
            "-newkey rsa:2048 -addext basicConstraints=CA:FALSE",
            "always verifies the host name",
        ),
        (
            "-newkey rsa:2048 -addext basicConstraints=CA:FALSE -addext subjectAltName=IP:127.0.0.1",
            "the tables",
        ),
    ] {
        let identity = Identity::of_openssl(options).unwrap();
        database.present(&identity).unwrap();
        let dir = dir_with(&[("ca.pem", &identity.cert)]);
        let args = ["--store", &database.url(), "--ca-file", "ca.pem"];
        let printed = migrate(dir.path(), &args, &[("PGPASSWORD", "sesame")]);
        assert!(printed.contains(expected), "{options}: {printed}");
    }
}

#[test]
fn unsupported_key_of_the_api_is_explained() {
    let Identity { cert, key } = Identity::of_openssl(P521).unwrap();
    let dir = dir_with(&[("policy.yaml", POLICY), ("cert", &cert), ("key", &key)]);
    let serve =
        "serve --policy policy.yaml --listen 127.0.0.1:0 --api-tls-cert cert --api-tls-key key";
    let errors = text(&run(dir.path(), &Vec::from_iter(serve.split(' '))).stderr);
    assert!(
        errors.contains("`key` has an unsupported private key"),
        "{errors}"
    );
    assert!(errors.contains("RSA of 2048 to 4096 bits"), "{errors}");
}

/// Distributions still ship servers before PostgreSQL 17, which cannot begin with TLS. So this reads the client's hello.
#[test]
fn direct_negotiation_offers_the_protocol() {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let url = format!(
        "postgres://ombre@{}/ombre?sslnegotiation=direct",
        listener.local_addr().unwrap()
    );
    let client = std::thread::spawn(move || migrate(Path::new("/"), &["--store", &url], &[]));
    let (mut stream, mut acceptor) = (
        listener.accept().unwrap().0,
        rustls::server::Acceptor::default(),
    );
    let accepted = loop {
        assert!(acceptor.read_tls(&mut stream).unwrap() > 0);
        if let Some(accepted) = acceptor.accept().map_err(|(error, _)| error).unwrap() {
            break accepted;
        }
    };
    assert_eq!(
        Vec::from_iter(accepted.client_hello().alpn().unwrap()),
        [b"postgresql"]
    );
    drop(stream);
    client.join().unwrap();
}

#[test]
fn new_authority_needs_no_restart() {
    let (old, new) = (TestCa::new().unwrap(), TestCa::new().unwrap());
    let mut database = Postgres::over_tls(&old, "sesame").unwrap();
    let (dir, url) = (folder(), database.url());
    let write = |name: &str, text: &str| fs::write(dir.path().join(name), text).unwrap();
    write("ca.pem", &old.pem());
    write("password", "sesame");
    let args = [
        "--store",
        &url,
        "--ca-file",
        "ca.pem",
        "--store-password-file",
        "password",
    ];
    migrate(dir.path(), &args, &[]);
    let controller = Stored {
        serving: Serving::with(dir.path(), &args),
        state: dir.path().join("state"),
    };
    controller.begun();
    new.issue(dir.path(), "new", "database").unwrap();
    let [cert, key] =
        ["new.pem", "new.key"].map(|it| fs::read_to_string(dir.path().join(it)).unwrap());
    database.present(&Identity { cert, key }).unwrap();
    wait_for(&controller, "/readyz", "--ca-file");
    write("ca.pem", &[old.pem(), new.pem()].concat());
    controller.ready(200);
    controller.command(&["set-weight", "shop", "20"]);
}

#[test]
fn controller_leaves_a_primary_that_became_read_only() {
    let first = database();
    let second = first.replica().unwrap();
    let host = second.url().replace("postgres://ombre@", "");
    let url = format!("{},{host}", first.url().trim_end_matches("/postgres"));
    let dir = folder();
    let controller = Stored {
        serving: Serving::with(dir.path(), &["--store", &url]),
        state: dir.path().join("state"),
    };
    controller.begun();
    controller.command(&["set-weight", "shop", "20"]);
    // Opens a connection for reads, which the first server will never refuse anything.
    wait_for(&controller, "/v1/history", "20%");
    first
        .execute("ALTER SYSTEM SET default_transaction_read_only = on")
        .unwrap();
    first.execute("SELECT pg_reload_conf()").unwrap();
    controller.ready(503);
    let heartbeat = |server: &Postgres| server.number("SELECT heartbeat FROM leader").unwrap();
    wait_until("the replica has everything", || {
        heartbeat(&second) >= heartbeat(&first)
    });
    second.execute("SELECT pg_promote()").unwrap();
    controller.ready(200);
    controller.command(&["set-weight", "shop", "35"]);
    wait_for(&controller, "/v1/history", "35%");
}

#[test]
fn migration_warns_of_other_roles() {
    let (database, dir) = (Postgres::start().unwrap(), dir_with(&[]));
    let printed = || migrate(dir.path(), &["--store", &database.url()], &[]);
    assert!(!printed().contains("warning"));
    // As Supabase sets up a project.
    let shared = "DROP SCHEMA public CASCADE; CREATE SCHEMA public; CREATE ROLE anon;
        ALTER DEFAULT PRIVILEGES IN SCHEMA public GRANT ALL ON TABLES TO anon";
    database.execute(shared).unwrap();
    let printed = printed();
    assert!(
        printed.contains("warning: other roles") && printed.contains(": anon;"),
        "{printed}"
    );
}

#[test]
fn nul_in_a_query_is_a_bad_request() {
    let (database, dir) = (database(), folder());
    let controller = start(dir.path(), &database);
    controller.begun();
    for path in [
        "history?service=a%00",
        "history?kind=%00",
        "audit?service=%00a",
        "services/a%00/series",
    ] {
        let (status, answer) = controller.ask("GET", &format!("/v1/{path}"), "");
        assert!(
            matches!(status, 400 | 404) && !answer.contains("postgres"),
            "{path}: {answer}"
        );
    }
    assert_eq!(controller.ask("GET", "/v1/history?service=a%00", "").0, 400);
}
