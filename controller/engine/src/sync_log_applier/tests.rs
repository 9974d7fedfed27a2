use std::sync::Mutex;

use axum::extract::State;
use axum::routing::post;
use axum::{Json, Router};
use ombre_delivery::testing::{compiled_of, text};
use ombre_release::duration::{Millis, Moment};
use ombre_release::fleet::Attempt;
use ombre_release::machine::{MovePolicy, Release};
use ombre_release::settings::Settings;
use ombre_runtime::http_clients::Clients;
use ombre_runtime::store::access::StoreAccess;
use ombre_runtime::testing::redirecting::Redirecting;
use ombre_store::{Change, StoredRelease};
use ombre_tests::tls_server::TlsServer;
use serde_json::{Value, json};
use tokio::time::timeout;

use super::*;

type Taken = Arc<Mutex<Vec<Value>>>;

async fn take(State(taken): State<Taken>, Json(change): Json<Value>) {
    taken.lock().unwrap().push(change["payload"].clone());
}

#[tokio::test]
async fn sync_log_is_applied_over_https() {
    let taken = Taken::default();
    let app = Router::new().route("/apply", post(take));
    let server = TlsServer::start(app.with_state(Arc::clone(&taken)), "localhost")
        .await
        .unwrap();
    let dir = tempfile::tempdir().unwrap();
    let store = Arc::new(StoreAccess::new(dir.path(), Arc::default()));
    store.open().unwrap();
    let rules = MovePolicy::new(&Settings::default(), Vec::new(), Millis::ZERO);
    let record = StoredRelease {
        service: "shop".to_owned(),
        attempt: Attempt {
            candidate: "v2".to_owned(),
            build_id: None,
            stable: "v1".to_owned(),
        },
        awaited: Vec::new(),
        release: Release::begin(&rules, Moment::default()),
    };
    store
        .write(|store| store.save_release(&record, &[]))
        .unwrap();
    let change = |number: u64| Change {
        src_ver: "v2".to_owned(),
        dst_ver: "v1".to_owned(),
        pk: number.to_string(),
        payload: json!(number),
        ts: number,
    };
    let batch = [change(1), change(2)];
    let at = Moment::from_unix_millis(1);
    store.write(|store| store.log("shop", &batch, at)).unwrap();
    let clients = Clients::new(Some(&server.ca_file())).unwrap();
    let client = clients.direct(TIME_LIMIT).unwrap();

    let at = |path: &str| format!("{}/{path}", server.url);
    let end_at = async |url: String| {
        let policy = format!(
            "{}    degrade: {{ sync_log: {{ apply_url: '{url}' }} }}",
            text("canary")
        );
        let target = compiled_of(&policy).policy.sync_targets().next().unwrap();
        let (sender, result) = tokio::sync::oneshot::channel();
        let _applier = SyncLogApplier::start(target, 2, &client, &store, async |it| {
            sender.send(it).unwrap()
        });
        timeout(Duration::from_secs(20), result)
            .await
            .unwrap()
            .unwrap()
    };
    let refused = end_at(at("nothing?token=secret")).await.unwrap_err();
    assert!(refused.contains("404"), "{refused}");
    assert!(!refused.contains("secret"), "{refused}");
    let redirecting = Redirecting::start().await;
    let refused = end_at(redirecting.url("/").to_string()).await.unwrap_err();
    assert!(refused.contains("`sync_log.apply_url`"), "{refused}");
    assert!(refused.contains("redirects to"), "{refused}");
    assert_eq!(redirecting.followed(), 0);
    assert_eq!(end_at(at("apply")).await, Ok(2));
    let mut taken = taken.lock().unwrap().clone();
    // Several are sent at once, each for another key.
    taken.sort_by_key(|number| number.as_u64());
    assert_eq!(taken, [json!(1), json!(2)]);
}
