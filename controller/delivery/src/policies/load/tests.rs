use std::fs;
use std::io::Write as _;
use std::path::{Path, PathBuf};
use std::sync::Mutex;

use axum::http::StatusCode;
use axum::{Router, routing::get};
use ombre_plan::document::Revision;
use ombre_runtime::clock::wall;
use ombre_runtime::files::{LARGEST_FILE, NewestFile, StoredFiles};
use ombre_runtime::http_clients::Clients;
use ombre_runtime::metrics::LoadResult;
use ombre_store::PolicyFile;
use reqwest::Url;
use tokio::net::TcpListener;
use tokio::task::JoinHandle;
use tokio::time::timeout;

use super::*;
use crate::envoys::cluster_check::ClusterCheck;
use crate::policies::publish::PublisherStatus;
use crate::testing::{compiled_of, served, start, start_with, text};

const SOON: Duration = Duration::from_secs(10);

struct Running {
    dir: tempfile::TempDir,
    publisher: Arc<Publisher>,
    stop: watch::Sender<bool>,
    task: JoinHandle<()>,
}

impl Running {
    fn new(first: Option<&str>, admins: Vec<Url>) -> Self {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("policy.yaml");
        if let Some(first) = first {
            fs::write(&path, first).unwrap();
        }
        let (_, publisher, _) = start(&dir.path().join("state"));
        let clusters = ClusterCheck::new(&Clients::new(None).unwrap(), admins).unwrap();
        let loader = loader(vec![path], &publisher, Arc::default(), clusters);
        let (stop, stopped) = watch::channel(false);
        let task = tokio::spawn(loader.run(stopped));
        Self {
            dir,
            publisher,
            stop,
            task,
        }
    }

    fn policy(&self) -> std::path::PathBuf {
        self.dir.path().join("policy.yaml")
    }

    /// Waits until the status is like this. Polls, because refusals wake no subscriber.
    async fn until(&self, what: &str, so: impl Fn(&PublisherStatus) -> bool) -> PublisherStatus {
        let wait = async {
            loop {
                let view = self.publisher.status();
                if so(&view) {
                    return view;
                }
                tokio::time::sleep(Duration::from_millis(2)).await;
            }
        };
        timeout(SOON, wait)
            .await
            .unwrap_or_else(|_| panic!("never: {what}"))
    }

    async fn until_refused(&self, expected: &str) {
        self.until(expected, |view| {
            let mut rejected = view.rejected.iter();
            rejected.any(|rejected| rejected.problems.to_string().contains(expected))
        })
        .await;
    }

    /// Waits for a second policy: from the first on its file is watched.
    async fn watched(&self, text: &str) -> Option<Revision> {
        let first = self.until("published", is_good).await;
        replace(&self.policy(), text.as_bytes());
        let second = |view: &PublisherStatus| revision(view) > revision(&first);
        revision(&self.until("published again", second).await)
    }

    async fn end(self) {
        self.stop.send_replace(true);
        timeout(SOON, self.task).await.expect("ends").unwrap();
    }
}

fn loader<C: PolicyCheck>(
    paths: Vec<PathBuf>,
    publisher: &Arc<Publisher>,
    metrics: Arc<Metrics>,
    check: C,
) -> Loader<C> {
    let set = PolicySet::Independent;
    let source = FileSource::new(paths, Arc::clone(publisher));
    Loader::new(source, set, Arc::clone(publisher), metrics, check)
}

fn replace(path: &Path, text: &[u8]) {
    let next = path.with_extension("next");
    fs::write(&next, text).unwrap();
    fs::rename(&next, path).unwrap();
}

fn is_good(view: &PublisherStatus) -> bool {
    view.active.is_some() && view.rejected.is_empty()
}

fn revision(view: &PublisherStatus) -> Option<Revision> {
    view.active.as_ref().map(|now| now.revision)
}

#[tokio::test(flavor = "multi_thread")]
async fn last_good_policy_survives_any_broken_file() {
    let running = Running::new(Some(&text("a")), Vec::new());
    let path = running.policy();
    let first = running.until("published", is_good).await;
    let first = first.active.unwrap().revision;
    let noise: Vec<u8> = (0..10 << 20)
        .map(|n: u32| (n.wrapping_mul(2_654_435_761) >> 24) as u8)
        .collect();
    let bad: [(&[u8], &str); 5] = [
        (b"services: [", "policy.yaml:"),
        (b"apiVersion: ombre/v1\nservices: []\nextra: 1\n", "extra"),
        (&noise, "not UTF-8 text"),
        (&vec![b'x'; 10 << 20], "policy.yaml:"),
        (
            &vec![b'x'; LARGEST_FILE as usize + 1],
            "split it into several",
        ),
    ];
    for (text, expected) in bad {
        replace(&path, text);
        running.until_refused(expected).await;
        let now = running.publisher.status().active.unwrap().revision;
        assert_eq!(now, first, "{expected}");
    }
    fs::remove_file(&path).unwrap();
    running.until_refused("no such file").await;
    fs::create_dir(&path).unwrap();
    running.until_refused("is a directory").await;
    fs::remove_dir(&path).unwrap();
    fs::write(&path, text("b")).unwrap();
    let view = running.until("good again", is_good).await;
    assert!(view.active.unwrap().revision > first);
    running.end().await;
}

/// A policy that is cut off between two services is valid.
#[tokio::test(flavor = "multi_thread")]
async fn half_written_policy_is_never_published() {
    let cart = text("cart_v2").replace("shop", "cart");
    let (_, cart) = cart.split_once("services:\n").unwrap();
    let (half, whole) = (text("b"), text("b") + cart);
    let running = Running::new(Some(&text("a")), Vec::new());
    let first = running.watched(&whole.replace(": b", ": c")).await;
    let mut file = fs::File::create(running.policy()).unwrap();
    file.write_all(half.as_bytes()).unwrap();
    let changed = running.until("never", |view| revision(view) != first);
    let early = timeout(Duration::from_millis(300), changed).await;
    assert!(early.is_err(), "half of it is published");
    file.write_all(cart.as_bytes()).unwrap();
    drop(file);
    let changed = running.until("whole", |view| revision(view) != first).await;
    let now = changed.active.unwrap();
    assert_eq!(now.compiled.policy.services().count(), 2);
    running.end().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn broken_file_that_stays_open_is_reported() {
    let running = Running::new(Some(&text("a")), Vec::new());
    running.watched(&text("b")).await;
    let mut file = fs::File::create(running.policy()).unwrap();
    file.write_all(b"services: [").unwrap();
    running.until_refused("policy.yaml:").await;
    file.write_all(b"]").unwrap();
    running.until_refused("services").await;
    running.end().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn policy_that_appears_later_is_published() {
    let running = Running::new(None, Vec::new());
    running.until_refused("no such file").await;
    let rejected = running.publisher.status().rejected;
    assert!(
        !rejected[0].has_last_good,
        "its requests go to Envoy's default cluster"
    );
    fs::write(running.policy(), text("a")).unwrap();
    running.until("published", is_good).await;
    running.end().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn same_broken_content_is_reported_once() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("policy.yaml");
    let metrics = Arc::new(Metrics::default());
    let (_, publisher, _) = start_with(&dir.path().join("state"), &metrics);
    let clusters = ClusterCheck::new(&Clients::new(None).unwrap(), Vec::new()).unwrap();
    let mut loader = loader(
        vec![path.clone()],
        &publisher,
        Arc::clone(&metrics),
        clusters,
    );
    for (text, refusals) in [("services: [", 1), ("services: [", 1), ("services: [ ", 2)] {
        replace(&path, text.as_bytes());
        loader.look().await.unwrap();
        assert_eq!(metrics.loads(LoadResult::Refused).get(), refusals);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn referenced_file_is_watched_too() {
    let good = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../policy/language/tests/good");
    let policy = fs::read_to_string(good.join("design.yaml")).unwrap();
    let experiment = fs::read_to_string(good.join("ab-strategy.yaml")).unwrap();
    let running = Running::new(Some(&policy), Vec::new());
    running
        .until_refused("ab-strategy.yaml`: no such file")
        .await;
    let beside = running.dir.path().join("ab-strategy.yaml");
    fs::write(&beside, &experiment).unwrap();
    let first = running.until("published", is_good).await;
    replace(&beside, b"groups: [");
    running.until_refused("ab-strategy.yaml:").await;
    replace(&beside, experiment.as_bytes());
    let view = running.until("good again", is_good).await;
    let revision = |view: PublisherStatus| view.active.unwrap().revision;
    assert_eq!(
        revision(view),
        revision(first),
        "nothing changed in the end"
    );
    running.end().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn saved_file_is_published_without_polling() {
    let dir = tempfile::tempdir().unwrap();
    let (_, publisher, _) = start(&dir.path().join("state"));
    let path = dir.path().join("policy.yaml");
    fs::write(&path, text("a")).unwrap();
    let check = ClusterCheck::new(&Clients::new(None).unwrap(), Vec::new()).unwrap();
    let mut loader = loader(vec![path.clone()], &publisher, Arc::default(), check);
    loader.load().await.unwrap();
    for number in 0..5 {
        let edited = text(&format!("c{number}"));
        drop(loader.source.notified());
        fs::write(&path, &edited).unwrap();
        while publisher.status().active.unwrap().files[0].text != edited {
            timeout(SOON, loader.source.notified())
                .await
                .expect("a notification");
            loader.look().await.unwrap();
        }
    }
}

/// The admin address of an Envoy with these clusters.
async fn admin(clusters: Arc<Mutex<Vec<&'static str>>>) -> Url {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let url = format!("http://{}", listener.local_addr().unwrap());
    let answer = move || async move {
        let clusters = clusters.lock().unwrap().clone();
        let statuses: Vec<_> = clusters
            .iter()
            .map(|name| serde_json::json!({ "name": name, "added_via_api": false }))
            .collect();
        let body = serde_json::json!({ "cluster_statuses": statuses });
        (StatusCode::OK, body.to_string())
    };
    let router = Router::new().route("/clusters", get(answer));
    tokio::spawn(async move { axum::serve(listener, router).await });
    url.parse().unwrap()
}

#[tokio::test(flavor = "multi_thread")]
async fn policy_waits_until_envoy_has_its_clusters() {
    let clusters = Arc::new(Mutex::new(vec!["stable"]));
    let mut url = admin(Arc::clone(&clusters)).await;
    url.set_username("ann").unwrap();
    url.set_password(Some("secret")).unwrap();
    let running = Running::new(Some(&text("a")), vec![url]);
    running.until_refused("has no cluster `a`").await;
    let view = running.publisher.status();
    let problems = view.rejected[0].problems.to_string();
    assert!(!problems.contains("secret"), "{problems}");
    assert!(view.active.is_none());
    clusters.lock().unwrap().push("a");
    running.until("published", is_good).await;
    running.end().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn silent_envoys_block_neither_publishing_nor_shutdown() {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let silent = format!("http://{}", listener.local_addr().unwrap());
    let silent: Url = silent.parse().unwrap();
    // Each has a second to answer. One after the other would exceed the time limit of this test.
    let running = Running::new(Some(&text("a")), vec![silent.clone(); 20]);
    running.until("published", is_good).await;
    running.end().await;
    let running = Running::new(Some(&text("a")), vec![silent; 500]);
    listener.accept().await.unwrap();
    running.end().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn service_stays_while_its_stored_file_cannot_be_read() {
    let dir = tempfile::tempdir().unwrap();
    let state = dir.path().join("state");
    let [shop, cart] = ["shop.yaml", "cart.yaml"].map(|name| dir.path().join(name));
    // The release before accepted this.
    let refused = text("a").replace("x-user-id", "x-ombre-user");
    let other = text("b").replace("shop", "cart");
    let files = [(&shop, &refused), (&cart, &other)].map(|(path, text)| {
        fs::write(path, text).unwrap();
        PolicyFile {
            path: path.display().to_string(),
            text: text.clone(),
            included: Vec::new(),
            accepted_at: wall(),
        }
    });
    let (_, before, _) = start(&state);
    let published = before.publish_policy(compiled_of(&text("a")), files.to_vec(), 1);
    published.unwrap();
    drop(before);

    let (_, publisher, _) = start(&state);
    let clusters = ClusterCheck::new(&Clients::new(None).unwrap(), Vec::new()).unwrap();
    let paths = vec![shop.clone(), cart];
    let mut loader = loader(paths, &publisher, Arc::default(), clusters);
    loader.load().await.unwrap();
    assert!(
        publisher.status().active.is_none(),
        "cart alone is no policy"
    );
    assert!(served(&publisher, "/shop").contains_key("stable"));
    fs::write(&shop, text("a")).unwrap();
    loader.load().await.unwrap();
    assert!(is_good(&publisher.status()));
}

/// Documents that are no files: the name of each service and its cluster. `None` is a list that cannot be read.
struct Listed(Option<Vec<(&'static str, &'static str)>>);

impl PolicySource for Listed {
    async fn notified(&mut self) {}

    async fn has_changed(&mut self) -> Result<bool, JoinError> {
        Ok(true)
    }

    async fn select(&mut self, selector: Selector) -> Result<Option<Selection>, JoinError> {
        let document = |&(name, cluster): &(&str, &str)| NewestFile {
            path: name.to_owned(),
            text: Ok(text(cluster).replace("shop", name)),
        };
        let newest = self
            .0
            .as_ref()
            .map(|it| it.iter().map(document).collect::<Vec<_>>());
        Ok(newest.map(|newest| selector.select(&newest, &StoredFiles(&[]))))
    }
}

#[tokio::test]
async fn another_source_keeps_last_good_versions_and_deletes() {
    let dir = tempfile::tempdir().unwrap();
    let (_, publisher, _) = start(dir.path());
    let check = ClusterCheck::new(&Clients::new(None).unwrap(), Vec::new()).unwrap();
    let set = PolicySet::default();
    let mut loader = Loader::new(
        Listed(None),
        set,
        Arc::clone(&publisher),
        Arc::default(),
        check,
    );
    for (name, listed, services, refused) in [
        ("two", Some(vec![("a", "x"), ("b", "x")]), 2, 0),
        ("one is invalid", Some(vec![("a", "x"), ("b", "[")]), 2, 1),
        ("unreadable", None, 2, 1),
        ("one is deleted", Some(vec![("a", "x")]), 1, 0),
    ] {
        loader.source.0 = listed;
        loader.look().await.unwrap();
        let status = publisher.status();
        let found = status.active.unwrap().compiled.policy.services().count();
        assert_eq!(
            (found, status.rejected.len()),
            (services, refused),
            "{name}"
        );
    }
}
