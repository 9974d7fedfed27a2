//! Controllers with one PostgreSQL agree on who has access, and nothing brings back a token that was taken away.

use std::thread::sleep;

use ombre_access::token::TokenHash;
use ombre_tests::postgres::Postgres;
use ombre_tests::several::database;

use super::*;

const PEOPLE: [&str; 3] = ["ann", "bob", "eve"];

/// Writes an access file in which the names of these people are their tokens.
fn admit(dir: &Path, people: &[&str]) {
    let mut text = "apiVersion: ombre/v1\nprincipals:\n".to_owned();
    for name in people {
        let hash = TokenHash::of(name.as_bytes());
        text +=
            &format!("  - {{ name: {name}, role: admin, services: ['*'], tokens: ['{hash}'] }}\n");
    }
    fs::write(dir.join("next"), text).unwrap();
    fs::rename(dir.join("next"), dir.join("access.yaml")).unwrap();
}

fn machine(people: &[&str]) -> tempfile::TempDir {
    let dir = dir_with(&[("policy.yaml", POLICY)]);
    admit(dir.path(), people);
    dir
}

fn start(dir: &Path, database: &Postgres) -> Serving {
    Serving::with(
        dir,
        &["--store", &database.url(), "--access", "access.yaml"],
    )
}

fn admitted(controller: &Serving) -> Vec<&'static str> {
    let has_access = |name: &&str| {
        let mut client = TcpStream::connect(&controller.address).unwrap();
        let request = format!(
            "GET /v1/openapi.json HTTP/1.1\r\nhost: localhost\r\nconnection: close\r\nauthorization: Bearer {name}\r\n\r\n"
        );
        client.write_all(request.as_bytes()).unwrap();
        answer(client).starts_with("HTTP/1.1 200")
    };
    PEOPLE.into_iter().filter(has_access).collect()
}

#[track_caller]
fn wait_for(controller: &Serving, people: &[&str]) {
    let begun = Instant::now();
    while admitted(controller) != people {
        assert!(begun.elapsed() < 3 * SOON, "{:?}", admitted(controller));
        sleep(Duration::from_millis(50));
    }
}

#[test]
fn file_that_missed_an_edit_brings_no_token_back() {
    let database = database().unwrap();
    let dirs = [machine(&["ann", "eve"]), machine(&["ann", "eve"])];
    let [here, there] = dirs.each_ref().map(|dir| dir.path());
    let (first, mut second) = (start(here, &database), start(there, &database));
    admit(here, &["ann"]);
    wait_for(&second, &["ann"]);
    second.until("has missed an edit");
    admit(there, &["ann", "bob", "eve"]);
    second.until("has missed an edit");
    assert_eq!(admitted(&second), ["ann"]);
    drop(second);
    admit(there, &["bob", "eve"]);
    let second = start(there, &database);
    assert_eq!(admitted(&second), ["ann"], "edited before a restart");

    // A file that is new on a new machine is an edit: that is how containers get one.
    drop(second);
    fs::remove_dir_all(there.join("state")).unwrap();
    admit(there, &["bob"]);
    let _second = start(there, &database);
    wait_for(&first, &["bob"]);
    admit(there, &["ann"]);
    wait_for(&first, &["ann"]);
}

#[test]
fn database_brings_no_token_back() {
    let mut database = database().unwrap();
    let dirs = [machine(&PEOPLE), machine(&PEOPLE)];
    let [here, there] = dirs.each_ref().map(|dir| dir.path());
    let first = start(here, &database);
    database.save().unwrap();
    database.crash().unwrap();
    admit(here, &["ann"]);
    wait_for(&first, &["ann"]);
    drop(first);
    let first = start(here, &database);
    assert_eq!(admitted(&first), ["ann"], "after a restart");
    database.restart().unwrap();
    let second = start(there, &database);
    wait_for(&second, &["ann"]);

    drop((first, second));
    database.crash().unwrap();
    let second = start(there, &database);
    assert_eq!(admitted(&second), ["ann"], "without the database");
    database.go_back().unwrap();
    let new = machine(&PEOPLE);
    wait_for(&start(new.path(), &database), &["ann"]);
}
