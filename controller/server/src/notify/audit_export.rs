//! Sends each entry of the audit log to a file or a webhook, in order and as it is written. What could not be sent is
//! sent later, also after a restart.

use std::fs::OpenOptions;
use std::io::Write;
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context, ensure};
use ombre_runtime::http_clients::Clients;
use ombre_runtime::metrics::Metrics;
use ombre_runtime::store::access::StoreAccess;
use reqwest::Url;
use tokio::sync::watch;
use tokio::time::sleep;
use tracing::{info, warn};
use xxhash_rust::xxh64::xxh64;

use crate::notify::webhooks::{Webhook, webhooks};

/// The time between two looks at the log.
const PAUSE: Duration = Duration::from_millis(500);
/// Entries that a file gets at once.
const BATCH: u32 = 100;

/// What gets the entries.
enum Target {
    /// One JSON object a line.
    File(PathBuf),
    /// One request for each entry.
    Webhook(Box<Webhook>),
}

/// A target, and the name under which the store knows how far it is.
pub struct AuditExport {
    name: String,
    target: Target,
}

impl AuditExport {
    /// All targets that the options name.
    pub fn all(
        file: Option<PathBuf>,
        urls: &[Url],
        clients: &Clients,
        secret: Option<&Path>,
        metrics: &Arc<Metrics>,
    ) -> anyhow::Result<Vec<Self>> {
        let file = file.map(|file| Self {
            name: "file".to_owned(),
            target: Target::File(file),
        });
        let posts = webhooks(clients, urls, secret, metrics)?;
        let posts = urls.iter().zip(posts);
        // An address may contain a secret.
        let name = |url: &Url| format!("webhook {:016x}", xxh64(url.as_str().as_bytes(), 0));
        let posts = posts.map(|(url, webhook)| Self {
            name: name(url),
            target: Target::Webhook(Box::new(webhook)),
        });
        Ok(file.into_iter().chain(posts).collect())
    }

    /// Exports until `stop` becomes true.
    pub async fn run(self, store: Arc<StoreAccess>, mut stop: watch::Receiver<bool>) {
        let work = async {
            let mut is_failing = false;
            loop {
                let exported = self.export(&store).await;
                match &exported {
                    Ok(()) if is_failing => {
                        info!(to = self.name, "audit log export resumed")
                    }
                    Err(error) if !is_failing => {
                        let reason = format!("{error:#}");
                        warn!(
                            to = self.name,
                            reason, "the audit log cannot be exported; retrying"
                        );
                    }
                    _ => {}
                }
                is_failing = exported.is_err();
                sleep(PAUSE).await;
            }
        };
        tokio::select! {
            () = work => {}
            () = async { let _ = stop.wait_for(|stop| *stop).await; } => {}
        }
    }

    /// Exports everything that is new.
    async fn export(&self, store: &Arc<StoreAccess>) -> anyhow::Result<()> {
        // It could not note what it has exported. The leader exports everything.
        if !store.leads() {
            return Ok(());
        }
        // A webhook gets one entry after the other, so that none is sent again because a later one was refused.
        let batch = match self.target {
            Target::File(_) => BATCH,
            Target::Webhook(_) => 1,
        };
        loop {
            let name = self.name.clone();
            let records = store.read_async(move |store| store.audit_to_export(&name, batch));
            let records = records.await?;
            let Some(last) = records.last().map(|record| record.id) else {
                return Ok(());
            };
            let lines = records.iter().map(serde_json::to_string);
            let lines = lines.collect::<Result<Vec<String>, _>>()?;
            match &self.target {
                Target::File(file) => append(file, &lines)?,
                Target::Webhook(webhook) => {
                    let is_taken = webhook.deliver(&lines.concat()).await;
                    ensure!(is_taken, "the webhook does not accept it");
                }
            }
            let name = self.name.clone();
            let noted = store.write_async(move |store| store.set_exported(&name, last));
            noted.await?;
        }
    }
}

/// Appends lines. The file is opened anew each time, because it may have been rotated.
fn append(file: &Path, lines: &[String]) -> anyhow::Result<()> {
    let mut options = OpenOptions::new();
    options.append(true).create(true).mode(0o600);
    let write = || {
        let text = lines.join("\n") + "\n";
        options.open(file)?.write_all(text.as_bytes())
    };
    write().with_context(|| format!("`{}` cannot be written", file.display()))
}

#[cfg(test)]
mod tests {
    use std::fs;
    use std::sync::Mutex;

    use ombre_runtime::clock::wall;
    use ombre_store::{AuditEntry, AuditOutcome, NewAudit, PostgresServer, Store, StoreSettings};

    use super::*;

    fn record(store: &StoreAccess, action: &str) {
        let entry = AuditEntry {
            principal: None,
            action: action.to_owned(),
            service: None,
            detail: "\u{1b}[2J\nforged".into(),
            outcome: AuditOutcome::Done,
        };
        let (at, times) = (wall(), 1);
        let entries = [NewAudit { at, times, entry }];
        store.write(|store| store.save_audit(&entries)).unwrap();
    }

    #[tokio::test]
    async fn each_entry_is_exported_once_also_after_rotation() {
        let dir = tempfile::tempdir().unwrap();
        let store = Arc::new(StoreAccess::new(dir.path(), Arc::default()));
        store.open().unwrap();
        let (file, rotated) = (dir.path().join("audit"), dir.path().join("audit.1"));
        let export = AuditExport {
            name: "file".to_owned(),
            target: Target::File(file.clone()),
        };
        record(&store, "first");
        export.export(&store).await.unwrap();
        fs::rename(&file, &rotated).unwrap();
        record(&store, "second");
        for _ in 0..2 {
            export.export(&store).await.unwrap();
        }
        for (file, action) in [(rotated, "first"), (file, "second")] {
            let text = fs::read_to_string(file).unwrap();
            assert_eq!(text.lines().count(), 1, "{text}");
            assert!(text.contains(&format!("\"action\":\"{action}\"")), "{text}");
            assert!(!text.contains('\u{1b}'), "{text}");
        }
    }

    #[tokio::test(flavor = "multi_thread")]
    async fn only_the_postgres_leader_exports() {
        let database = ombre_tests::postgres::Postgres::start().unwrap();
        let clients = Clients::new(None).unwrap();
        let server = PostgresServer::new(&database.url(), None, clients.tls().clone()).unwrap();
        Store::migrate(&server).unwrap();
        let dirs = [tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap()];
        let stores = dirs.each_ref().map(|dir| {
            let settings = StoreSettings::default();
            let (dir, server) = (dir.path(), Some(server.clone()));
            Arc::new(StoreAccess::with_settings(
                dir,
                server,
                settings,
                Arc::default(),
            ))
        });
        stores[0].open().unwrap();
        assert!(stores[1].open().is_err());
        record(&stores[0], "first");
        let file = dirs[0].path().join("audit");
        let export = AuditExport {
            name: "file".to_owned(),
            target: Target::File(file.clone()),
        };
        export.export(&stores[1]).await.unwrap();
        assert!(!file.exists());
        export.export(&stores[0]).await.unwrap();
        assert_eq!(fs::read_to_string(file).unwrap().lines().count(), 1);
    }

    #[tokio::test]
    async fn webhook_gets_each_entry_until_it_accepts_it() {
        use axum::extract::State;
        use axum::http::StatusCode;
        use axum::routing::post;

        type Taken = Arc<Mutex<Vec<String>>>;
        // Refuses more requests than one delivery makes.
        let take = async |State(taken): State<Taken>, body: String| {
            let mut taken = taken.lock().unwrap();
            taken.push(body);
            match taken.len() {
                ..10 => StatusCode::BAD_GATEWAY,
                _ => StatusCode::OK,
            }
        };
        let taken = Taken::default();
        let app = axum::Router::new().route("/", post(take));
        let app = app.with_state(Arc::clone(&taken));
        let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
        let url = format!("http://{}/", listener.local_addr().unwrap());
        let server = tokio::spawn(async move { axum::serve(listener, app).await });

        let dir = tempfile::tempdir().unwrap();
        let store = Arc::new(StoreAccess::new(dir.path(), Arc::default()));
        store.open().unwrap();
        for action in ["first", "second"] {
            record(&store, action);
        }
        let clients = Clients::new(None).unwrap();
        let urls = [url.parse().unwrap()];
        let webhook = webhooks(&clients, &urls, None, &Arc::default()).unwrap();
        let export = webhook.into_iter().map(|webhook| AuditExport {
            name: "webhook".to_owned(),
            target: Target::Webhook(Box::new(webhook)),
        });
        let export = export.last().unwrap();
        assert!(export.export(&store).await.is_err(), "given up for now");
        export.export(&store).await.unwrap();
        let taken = taken.lock().unwrap().clone();
        assert_eq!(taken.len(), 11);
        assert!(taken[..10].iter().all(|body| body.contains("\"first\"")));
        assert!(taken[10].contains("\"second\""));
        server.abort();
    }
}
