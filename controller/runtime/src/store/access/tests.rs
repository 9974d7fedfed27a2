use ombre_tests::postgres::Postgres;

use super::*;
use crate::http_clients::Clients;

#[test]
fn leader_without_postgres_sends_envoys_away() {
    let (mut database, dir) = (Postgres::start().unwrap(), tempfile::tempdir().unwrap());
    let tls = Clients::new(None).unwrap().tls().clone();
    let server = PostgresServer::new(&database.url(), None, tls).unwrap();
    Store::migrate(&server).unwrap();
    let store = StoreAccess::with_settings(
        dir.path(),
        Some(server),
        StoreSettings::default(),
        Arc::default(),
    );
    assert_eq!(
        (store.role(), store.freshness()),
        (Role::Isolated, Freshness::Nothing)
    );
    store.open().unwrap();
    assert_eq!(store.freshness(), Freshness::Certain);
    let came = Instant::now();
    database.crash().unwrap();
    assert!(store.check().is_err());
    while !store.dismisses(came) {
        assert!(
            came.elapsed() < Duration::from_secs(20),
            "it keeps its Envoys"
        );
        std::thread::sleep(Duration::from_millis(50));
    }
    let freshness = store.freshness();
    assert!(matches!(freshness, Freshness::Doubtful(_)), "{freshness:?}");
    assert_eq!(store.role(), Role::Leader);
    assert!(!store.dismisses(Instant::now()), "it found no other one");
}
