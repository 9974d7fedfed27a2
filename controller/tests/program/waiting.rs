//! Commands that wait, against a scripted controller: tokens expire, and Envoys lag.

use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use ombre_api::messages::Running;
use ombre_engine::testing::Story;
use ombre_plan::share::Share;
use ombre_release::machine::Phase;
use serde_json::{Value, json};

use super::*;

/// Serves `answer`, which gets the head of each request, and returns the address.
fn scripted(mut answer: impl FnMut(&str) -> (u16, Value) + Send + 'static) -> String {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let address = listener.local_addr().unwrap();
    std::thread::spawn(move || {
        for mut stream in listener.incoming().flatten() {
            let lines = BufReader::new(&stream).lines().map_while(Result::ok);
            let head = Vec::from_iter(lines.take_while(|line| !line.is_empty())).join("\n");
            let (status, body) = answer(&head);
            let _ = write!(
                stream,
                "HTTP/1.1 {status} -\r\nconnection: close\r\n\r\n{body}"
            );
        }
    });
    format!("http://{address}")
}

/// A promoted release, which so many of two Envoys run.
fn promoted(running: u32) -> (u16, Value) {
    let mut detail = Story::new("").detail(|it| it.phase = Phase::Stable { share: Share::FULL });
    detail.release.envoys = Running {
        serving: 2,
        running: running as usize,
    };
    (200, json!(detail))
}

/// The token with this number. It has expired.
fn jwt(number: u32) -> String {
    let claims = json!({ "aud": "my ombre", "exp": number }).to_string();
    format!("head.{}.signature", URL_SAFE_NO_PAD.encode(claims))
}

/// A controller that accepts each token once, and whose release is done at the second.
fn expiring(mut used: impl FnMut(u32) + Send + 'static) -> String {
    let mut number = 0;
    scripted(move |head| {
        number += 1;
        used(number);
        if head.contains(&format!("Bearer {}", jwt(number))) {
            promoted(number)
        } else {
            (401, json!({ "detail": "it has expired" }))
        }
    })
}

fn wait(
    dir: &Path,
    controller: &str,
    timeout: &str,
    variables: &[(&str, &str)],
) -> (Option<i32>, String) {
    let mut command = ombre(dir);
    command.args([
        "wait",
        "shop",
        "--candidate",
        "v2",
        "--timeout",
        timeout,
        "--controller",
        controller,
    ]);
    let output = command.envs(variables.iter().copied()).output().unwrap();
    (
        output.status.code(),
        text(&[output.stderr, output.stdout].concat()),
    )
}

#[test]
fn token_file_is_read_again() {
    let dir = dir_with(&[("token", &jwt(1))]);
    let path = dir.path().join("token");
    let controller = expiring(move |number| fs::write(&path, jwt(number + 1)).unwrap());
    let (code, printed) = wait(
        dir.path(),
        &controller,
        "1m",
        &[("OMBRE_TOKEN_FILE", "token")],
    );
    assert!(
        code == Some(0) && printed.contains("waiting for all Envoys"),
        "{printed}"
    );
}

#[test]
fn github_is_asked_for_new_tokens() {
    let own = jwt(0);
    for given in [("OMBRE_AUDIENCE", "my ombre"), ("OMBRE_TOKEN", &own)] {
        let mut number = 0;
        let github = scripted(move |head| {
            number += 1;
            let is_valid = head.contains("/token?api-version=2&audience=my+ombre ")
                && head.contains("Bearer of-the-job");
            (
                if is_valid { 200 } else { 403 },
                json!({ "value": jwt(number) }),
            )
        });
        let url = format!("{github}/token?api-version=2");
        let variables = [
            given,
            ("ACTIONS_ID_TOKEN_REQUEST_URL", &url),
            ("ACTIONS_ID_TOKEN_REQUEST_TOKEN", "of-the-job"),
        ];
        let (code, printed) = wait(dir_with(&[]).path(), &expiring(drop), "1m", &variables);
        assert_eq!(code, Some(0), "{printed}");
    }
}

#[test]
fn only_transient_errors_of_github_are_retried() {
    for (status, expected) in [
        (503, "reached the controller"),
        (403, "did not issue a token"),
    ] {
        let mut statuses = [status, status].into_iter();
        let github =
            scripted(move |_| (statuses.next().unwrap_or(200), json!({ "value": jwt(1) })));
        let controller = scripted(|_| (409, json!({ "detail": "reached the controller" })));
        let dir = dir_with(&[]);
        let output = ombre(dir.path())
            .args([
                "rollback",
                "shop",
                "--reason",
                "test",
                "--controller",
                &controller,
            ])
            .env("ACTIONS_ID_TOKEN_REQUEST_URL", github)
            .env("ACTIONS_ID_TOKEN_REQUEST_TOKEN", "of-the-job")
            .output()
            .unwrap();
        assert!(text(&output.stderr).contains(expected), "{output:?}");
    }
}

#[test]
fn release_that_an_envoy_lacks_is_not_done() {
    let (code, printed) = wait(dir_with(&[]).path(), &scripted(|_| promoted(1)), "1s", &[]);
    assert!(
        code == Some(3) && printed.contains("timed out waiting for all Envoys"),
        "{printed}"
    );
}

#[test]
fn wait_before_the_policy_says_that_it_waits() {
    let dir = dir_with(&[("policy.yaml", POLICY)]);
    let mut serving = Serving::start(dir.path());
    serving.until("policy published");
    let (code, printed) = wait(
        dir.path(),
        &serving.address,
        "1s",
        &[("OMBRE_STATE_DIR", "state")],
    );
    assert_eq!(code, Some(3), "{printed}");
    assert!(
        printed.contains("waiting for the release of v2") && !printed.contains("override"),
        "{printed}"
    );
}
