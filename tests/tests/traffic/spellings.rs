//! What is disabled stays disabled in front of real servers that serve files: Tomcat and nginx. Each spelling is also tried
//! with a folder that is open, to see which of them the server reads as its file.

use anyhow::{Context, Result, ensure};
use ombre_tests::client::Ask;
use ombre_tests::file_server::FileServer;
use ombre_tests::stack::{Setup, Stack};
use serde_json::json;

const POLICY: &str = r#"apiVersion: ombre/v1
services:
  - name: shop
    routes:
      - { name: private, path: "/private/{*rest}" }
      - { name: files, path: "/{*rest}" }
    versions: [{ name: v1, cluster: demo_v1 }, { name: v2, cluster: demo_v2 }]
    default: v1
"#;

/// Spellings of `/NAME/secret`.
const SPELLINGS: [&str; 33] = [
    "/NAME/secret",
    "//NAME/secret",
    "///NAME//secret",
    "/\\NAME/secret",
    "/NAME\\secret",
    "/%2fNAME/secret",
    "/NAME%2fsecret",
    "/NAME%2Fsecret",
    "/NAME%5csecret",
    "/x/../NAME/secret",
    "/x/%2e%2e/NAME/secret",
    "/x/..%2fNAME/secret",
    "/x%2f..%2fNAME/secret",
    "/x%2f%2e%2e/NAME/secret",
    "/x/..%5cNAME/secret",
    "/x/..\\NAME/secret",
    "/;/NAME/secret",
    "/;a=b/NAME/secret",
    "/NAME;a=b/secret",
    "/NAME/;/secret",
    "/NAME/secret;a",
    "/NAME/%2e;/secret",
    "/NAME/.;x/secret",
    "/.;/NAME/secret",
    "/x/..;/NAME/secret",
    "/x/%2e%2e;/NAME/secret",
    "/x/%2e%2e;a/NAME/secret",
    "/x//%2e%2e;/NAME/secret",
    "/x//..;/NAME/secret",
    "/x/;/%2e%2e/NAME/secret",
    "/NAME/x/%2e%2e;/secret",
    "/./NAME/./secret",
    "/NAME/secret?a=/../..",
];

const SECRET: &str = "the secret file";

/// The spellings by which the server at this version sends the file.
async fn read_by(stack: &Stack, version: &str, folder: &str) -> Result<Vec<String>> {
    let mut found = Vec::new();
    for spelling in SPELLINGS {
        let path = spelling.replace("NAME", folder);
        let ask = Ask::get(&path).header("x-api-version", version);
        let answer = stack.ask(&ask).await?;
        if String::from_utf8_lossy(&answer.body).contains(SECRET) {
            found.push(path);
        }
    }
    Ok(found)
}

mod long {
    use super::*;

    #[tokio::test]
    async fn disabled_files_cannot_be_read_by_another_spelling() -> Result<()> {
        let dir = tempfile::tempdir()?;
        let files = dir.path().join("files");
        for folder in ["admin", "private", "open"] {
            std::fs::create_dir_all(files.join(folder))?;
            std::fs::write(files.join(folder).join("secret"), SECRET)?;
        }
        let mut tomcat = FileServer::tomcat(&files, dir.path())?;
        let mut nginx = FileServer::nginx(&files, dir.path())?;
        for server in [&mut tomcat, &mut nginx] {
            server.ready("/open/secret").await?;
        }
        let port = |server: &FileServer| format!("port_value: {} ", server.address().port());
        let manager = "stat_prefix: traffic";
        Setup::new(POLICY)
            .edit(
                manager,
                &format!("{manager}\n{:16}normalize_path: true", ""),
            )
            .edit("port_value: 9001 ", &port(&tomcat))
            .edit("port_value: 9002 ", &port(&nginx))
            .environment("DISABLE_ROUTES", "/admin")
            .run(async |stack| {
                stack
                    .override_shop(json!({ "disabled_routes": { "private": true } }))
                    .await?;
                stack
                    .on_every_worker(&Ask::get("/private/secret"), |answer| {
                        ensure!(answer.status == 404, "the route is not disabled");
                        Ok(())
                    })
                    .await?;
                for (server, version, least) in [("tomcat", "1", 15), ("nginx", "2", 10)] {
                    let open = read_by(stack, version, "open").await?;
                    ensure!(open.len() >= least, "{server} reads only {open:?}");
                    for folder in ["admin", "private"] {
                        let read = read_by(stack, version, folder).await?;
                        ensure!(read.is_empty(), "{server} serves {read:?}");
                    }
                }
                // An escaped slash goes on, and nginx decodes it.
                let ask = Ask::get("/open%2Fsecret").header("x-api-version", "2.0");
                let answer = stack.ask(&ask).await.context("nginx")?;
                ensure!(answer.status == 200, "{}", answer.seen());
                Ok(())
            })
            .await
    }
}
