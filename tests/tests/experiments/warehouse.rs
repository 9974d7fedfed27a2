//! The access log and the query of `docs/experiments/events.md` give the groups that users got.

use std::collections::BTreeMap;
use std::fs;

use anyhow::{Context, Result, ensure};
use ombre_tests::binaries;
use ombre_tests::client::Ask;
use ombre_tests::envoy::Example;
use ombre_tests::feed::Feed;
use ombre_tests::poll::{SOON, eventually};
use ombre_tests::stack::Setup;
use rusqlite::Connection;

use super::{as_user, page, policy, visit};

const PLACE: &str = "                stat_prefix: traffic\n";

fn block<'p>(section: &'p str, language: &str) -> Result<&'p str> {
    let (_, rest) = section
        .split_once(&format!("```{language}\n"))
        .context("no block")?;
    rest.split("```").next().context("no end")
}

/// Whether the first group of each unit in the log is green.
fn first_groups(log: &str, query: &str) -> Result<BTreeMap<String, bool>> {
    let db = Connection::open_in_memory()?;
    db.execute("CREATE TABLE exposures (time, method, unit, groups)", [])?;
    for line in log.lines() {
        db.execute(
            "INSERT INTO exposures VALUES (?1 ->> 'time', ?1 ->> 'method', ?1 ->> 'unit', ?1 ->> 'groups')",
            [line],
        )?;
    }
    let mut query = db.prepare(query)?;
    let rows = query.query_map([], |row| {
        Ok((
            row.get("unit")?,
            row.get::<_, String>("variant")? == "green",
        ))
    })?;
    Ok(rows.collect::<Result<_, _>>()?)
}

mod wasm {
    use super::*;

    #[tokio::test]
    async fn access_log_gives_first_exposures() -> Result<()> {
        let docs = fs::read_to_string(binaries::workspace().join("docs/experiments/events.md"))?;
        let (_, section) = docs
            .split_once("## With a warehouse")
            .context("no section")?;
        let dir = tempfile::tempdir()?;
        let log = dir.path().join("exposures.log");
        let config = block(section, "yaml envoy")?
            .replace("/var/log/envoy/exposures.log", &log.display().to_string());
        let config = String::from_iter(
            config
                .lines()
                .map(|line| format!("                {line}\n")),
        );
        let setup = Setup::new(&policy(""))
            .feed(Feed::File)
            .example(Example::Specifier);
        setup
            .edit(PLACE, &format!("{PLACE}{config}"))
            .run(async |stack| {
                stack
                    .ask(&page(1000).header("x-stage", "button=green"))
                    .await?;
                stack
                    .ask(&as_user(Ask::new("OPTIONS", "/checkout"), 1001))
                    .await?;
                let first = visit(stack, 0..200).await?;
                let moved = policy("").replacen("weight: 50", "weight: 90", 1).replacen(
                    "weight: 50",
                    "weight: 10",
                    1,
                );
                stack.change_policy(&moved).await?;
                ensure!(visit(stack, 0..200).await? != first);
                let expected =
                    BTreeMap::from_iter((0..).map(|user| format!("user-{user}")).zip(first));
                eventually(SOON, "Envoy has flushed its log", async || {
                    let log = fs::read_to_string(&log)?;
                    ensure!(log.lines().count() == 401, "{} lines", log.lines().count());
                    ensure!(first_groups(&log, block(section, "sql")?)? == expected);
                    Ok(())
                })
                .await
            })
            .await
    }
}
