//! Guardrails beside the release loop.

use ombre_evidence::guardrails::{GuardrailStore, StoreFiles};
use tokio::net::TcpListener;

use super::*;

#[tokio::test]
async fn hanging_store_of_two_hundred_guardrails_delays_no_tick() {
    // It accepts connections and never answers.
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let url = format!("http://{}", listener.local_addr().unwrap());
    let clients = Clients::new(None).unwrap();
    let store = GuardrailStore::new(&clients, url.parse().unwrap(), StoreFiles::default());
    let dir = tempfile::tempdir().unwrap();
    let machine = Hand::at(Moment::from_unix_millis(1_767_225_600_000));
    let (mut parts, stored) = parts(dir.path(), machine.start());
    parts.guardrails = Some(store.unwrap());
    let (mut engine, handle) = Engine::new(parts).unwrap();
    engine.restore(&stored.releases);
    let guardrails = (0..200).map(|number| format!("{{ name: g{number}, promql: up, max: 1 }}"));
    let guardrails: Vec<String> = guardrails.collect();
    let degrade = format!("{{ guardrails: [{}] }}", guardrails.join(", "));
    publish(&engine.publisher, &policy(10, &degrade));
    let mut fixture = Fixture {
        machine,
        dir,
        engine,
        handle,
    };
    fixture.tick().await;
    let accepted = listener.accept().await.unwrap();
    for _ in 0..5 {
        fixture.tick().await;
    }
    // A tick that waited for a query would have seen it time out.
    let problems = fixture.engine.guardrails.problems();
    assert!(problems.values().all(BTreeMap::is_empty), "{problems:?}");
    let view = fixture.view();
    assert_eq!(view.guardrails.len(), 200);
    assert!(view.held_by.contains(&"guardrail"), "{:?}", view.held_by);
    fixture
        .command(Command::Rollback { force: false })
        .await
        .unwrap();
    assert_eq!(fixture.shown(), (PhaseName::FailedBack, 0.0));
    drop(accepted);
}
