//! A 200 with the wrong JSON, from a framework that compresses it.

use std::fs;
use std::path::Path;

use super::*;

/// The users of one endpoint that a wrong field may reach. The client's losses count all three endpoints.
const MOST_USERS: u64 = 25;

async fn refuses(site: &mut Site, build: &str, expected: &str) -> Result<Shipment> {
    let shipment = rolls_back(site, build, TIMEOUT).await?;
    println!("{shipment}");
    let affected = shipment.explanation.split_once(&format!("{expected} for "));
    let users = affected.and_then(|(_, rest)| rest.split_once(" of ")?.0.parse::<u64>().ok());
    ensure!(users.is_some_and(|it| it <= MOST_USERS), "{shipment}");
    ensure!(shipment.losses.lost() <= 2 * MOST_USERS, "{shipment}");
    Ok(shipment)
}

/// The orders have names and addresses in their keys and values.
fn has_no_personal_data(dir: &Path) -> Result<()> {
    for entry in fs::read_dir(dir)? {
        let path = entry?.path();
        if path.is_dir() {
            has_no_personal_data(&path)?;
        } else if path.is_file() {
            let text = String::from_utf8_lossy(&fs::read(&path)?).into_owned();
            let is_clean = !text.contains("_private") && !text.contains("@mail.test");
            ensure!(is_clean, "{}", path.display());
        }
    }
    Ok(())
}

#[tokio::test]
async fn renamed_field_is_refused_and_named() -> Result<()> {
    let traffic = Traffic {
        rare: 0.01,
        ..TRAFFIC
    };
    let mut site = start(Application::Orders, "first", traffic).await?;
    let shipment = refuses(&mut site, "renamed", "`total` is missing").await?;
    ensure!(
        shipment.explanation.contains("`--expect 'field total'`"),
        "{shipment}"
    );
    let why = String::from_utf8(site.ombre(&["why", "checkout"]).await?.stdout)?;
    let mut rows = why
        .lines()
        .filter(|it| it.trim_start().starts_with("GET /"));
    ensure!(rows.any(|it| it.contains("`total` is missing")), why);
    has_no_personal_data(site.dir())
}

mod long {
    use super::*;

    #[tokio::test]
    async fn each_kind_of_wrong_json_is_rolled_back() -> Result<()> {
        let mut site = start(Application::Orders, "first", TRAFFIC).await?;
        site.edit_policy("json: true", "json: strict").await?;
        for (build, expected) in [
            ("null", "`total` is null or empty"),
            ("string", "`total` is a string instead of a number"),
            ("envelope", "GET /balance: `code` reports a failure"),
            ("empty", "GET /orders/*: `items` is empty"),
            ("report", "GET /report: `total` is missing"),
        ] {
            refuses(&mut site, build, expected).await?;
        }
        promotes(&mut site, "next").await?;
        has_no_personal_data(site.dir())
    }
}
