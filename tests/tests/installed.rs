//! The program alone, in an empty folder: the tutorial, and `ombre run`.

use std::fs;
use std::net::{Ipv4Addr, SocketAddr, TcpStream};
use std::os::unix::fs::{PermissionsExt, symlink};
use std::path::Path;
use std::process::Command;

use anyhow::{Context, Result, ensure};
use ombre_tests::binaries;
use ombre_tests::client::{Ask, ask};
use ombre_tests::poll::eventually;
use ombre_tests::ports::Port;
use ombre_tests::process::{Group, Process};
use ombre_tests::release::LONG;
use ombre_tests::upstream::Upstream;
use rustix::process::{Pid, Signal, kill_process, kill_process_group};

/// A reader types the next command when the last one has had its effect. `prints` waits for that.
const PRELUDE: &str = r#"set -e
prints() {
    local until=$((SECONDS + 40))
    until eval "$1" > printed 2>&1 || true; grep -qF -- "$2" printed; do
        [ $SECONDS -lt $until ] || { echo "$1 does not print $2:"; cat printed; tail ./*.log; exit 1; }
        sleep 0.2
    done
    cat printed
}
"#;

fn program(path: &Path, script: &str) -> Result<()> {
    fs::write(path, format!("#!/bin/sh\n{script}\n"))?;
    Ok(fs::set_permissions(
        path,
        fs::Permissions::from_mode(0o755),
    )?)
}

fn quoted(text: &str) -> String {
    format!("'{}'", text.trim().replace('\'', r"'\''"))
}

fn pid(process: &Process) -> Result<Pid> {
    Pid::from_raw(process.id().try_into()?).context("no pid")
}

/// A page of the manual, or with `page#Heading` one of its sections.
fn manual(place: &str) -> Result<String> {
    let (name, heading) = place.split_once('#').unwrap_or((place, ""));
    let page = fs::read_to_string(binaries::workspace().join("docs").join(name))?;
    if heading.is_empty() {
        return Ok(page);
    }
    let mut sections = page.split("\n## ");
    let section = sections.find(|text| text.lines().next() == Some(heading));
    Ok(section.context(format!("no {place}"))?.to_owned())
}

/// The code blocks of one language at these places of the manual.
fn code(language: &str, places: &[&str]) -> Result<String> {
    let (fence, mut code) = (format!("{language}\n"), String::new());
    for place in places {
        let text = manual(place)?;
        code.extend(
            text.split("```")
                .filter_map(|block| block.strip_prefix(&fence)),
        );
    }
    Ok(code)
}

#[tokio::test]
async fn tutorial_ships_a_good_a_broken_and_a_fixed_build() -> Result<()> {
    let places = [
        "first-canary.md",
        "audiences.md#Target an audience",
        "envoy.md#Add a second service",
        "envoy.md#Remove ombre",
    ];
    follow(code("sh", &places)?, 7).await
}

#[tokio::test]
async fn tutorial_finds_and_ships_a_winner() -> Result<()> {
    follow(code("sh", &["first-experiment.md"])?, 1).await
}

/// The README's four commands, on the tutorial's service with one cluster and no `node`. `before_serve` runs after `init`.
async fn follow_readme(before_serve: &str) -> Result<()> {
    let start = code("sh", &["first-canary.md#Start a service"])?;
    let commands = code("sh", &["../README.md#Install"])?;
    ensure!(commands.lines().count() == 4, "{commands}");
    let commands = commands.replacen('\n', &format!("\n{before_serve}\n"), 1);
    let script = format!(
        "{start}sed -i -e '/name: checkout_v2/,$d' -e s/checkout_v1/checkout/ envoy.yaml
curl -sN --rate 20/s '127.0.0.1:8080/?[1-100000]' > traffic.txt &
COMMIT=7f3a
{commands}curl -si 127.0.0.1:8080 | grep -c -e version=home -e 'build 7f3a' # prints: 2"
    );
    follow(script, 1).await
}

#[tokio::test]
async fn readme_ships_a_first_build() -> Result<()> {
    follow_readme("sed -i 's/within: 5m/within: 15s/' policy.yaml").await
}

/// One build fails in the shadow, and the next on the critical route alone.
const RECIPES: &str = r#"
sed -i 's/^class App.*/&\n    def do_POST(self): self.send_response(500 if sys.argv[2] == "unpaid" else 200); self.end_headers()/' app.py
deploy() { OMBRE_SLOT=$1 OMBRE_BUILD=$2 ./deploy; }
echo "$mirror" | sed 's/^/                          /' | sed -i -e '/route: {/{r /dev/stdin' -e 'd}' envoy.yaml
ombre init --envoy-config envoy.yaml --canary checkout_v1=127.0.0.1:9002 
sed -i '/rollout:/,$d' policy.yaml
echo '    rollout: { slots: [home, canary], weight: 50, steps: [{ shadow: 50, for: 1m }, 50, 100] }
    degrade: { disable: [test], sustained: { errors: 0.3 } }' >> policy.yaml
envoy -c ombre-envoy.yaml > envoy.log 2>&1 &
curl -s 127.0.0.1:8080 # prints: build first
ombre serve --policy policy.yaml --envoy-admin http://127.0.0.1:9901 > controller.log 2>&1 &
ombre doctor --envoy-admin http://127.0.0.1:9901 && echo passed # prints: passed
curl -sN --rate 100/s '127.0.0.1:8080/?[1-100000]' > traffic.txt &
deploy $(ombre release checkout --idle --wait) broken
ombre release checkout --build broken --wait --timeout 30s || echo "exit $?" # prints: exit 2
[ $(grep -c broken traffic.txt) = 0 ]
sed -i -e 's/{ shadow[^}]*}, //' -e "\$a\\    $critical" policy.yaml
ombre explain -X POST /shop/purchases # prints: route=purchases
deploy $(ombre release checkout --idle --wait) unpaid
curl -s -X POST --rate 10/s '127.0.0.1:8080/shop/purchases?[1-100000]' &
ombre release checkout --build unpaid --wait --timeout 30s || echo "exit $?" # prints: exit 2
ombre history checkout -o yaml # prints: route: purchases
"#;

/// Runs commands of the manual, which check the answers to so many requests. ombre must print no warning.
async fn follow(mut page: String, requests: usize) -> Result<()> {
    let (dir, bin) = (tempfile::tempdir()?, tempfile::tempdir()?);
    symlink(binaries::ombre()?, bin.path().join("ombre"))?;
    let envoy = format!(
        "exec '{}' --disable-hot-restart \"$@\"",
        binaries::envoy()?.display()
    );
    program(&bin.path().join("envoy"), &envoy)?;
    let (mut ports, mut sed) = (Vec::new(), String::new());
    for example in ["8080", "9901", "9001", "9002", "9003", "9004", "9005"] {
        let port = Port::free()?;
        let number = port.number();
        page = page.replace(&format!(":{example}"), &format!(":{number}"));
        page = page.replace(&format!(" {example} "), &format!(" {number} "));
        sed += &format!("s/ {example} / {number} /;");
        ports.push(port);
    }
    let page = page.replace("example plain >", &format!("example plain | sed '{sed}' >"));
    let page = page.replace("> ombre.log", ">> ombre.log");
    let lines = page.lines().map(|line| match line.split_once("# prints:") {
        Some((command, text)) => format!("prints {} {}\n", quoted(command), quoted(text)),
        None => format!("{line}\n"),
    });
    let script: String = lines.collect();
    ensure!(
        script.matches("prints 'curl").count() == requests,
        "{script}"
    );

    let api = Port::free()?;
    let script = script.replace("127.0.0.1:8600", &api.address().to_string());
    let mut bash = Command::new("bash");
    bash.args(["-c", &format!("{PRELUDE}{script}")])
        .current_dir(&dir);
    bash.env(
        "PATH",
        format!("{}:{}", bin.path().display(), std::env::var("PATH")?),
    );
    bash.env("OMBRE_LISTEN", api.address().to_string());
    bash.env("OMBRE_CONTROLLER", format!("http://{}", api.address()));
    let mut shell = Process::start("tutorial", bash, &bin.path().join("log"), Group::Own)?;
    let ended = eventually(LONG * 12, "the tutorial ends", async || {
        shell.ended()?.context("it runs")
    })
    .await;
    // Its jobs, if it has ended early.
    kill_process_group(pid(&shell)?, Signal::KILL).ok();
    // The deploy script's servers are in other sessions.
    for slot in ["home", "canary", "search-home"] {
        let text = fs::read_to_string(dir.path().join(format!("{slot}.pid"))).unwrap_or_default();
        if let Some(server) = text.trim().parse().ok().and_then(Pid::from_raw) {
            kill_process(server, Signal::KILL).ok();
        }
    }
    ensure!(
        ended.is_ok_and(|status| status.success()),
        "{}",
        shell.log()
    );
    let log = shell.log() + &fs::read_to_string(dir.path().join("ombre.log")).unwrap_or_default();
    let is_warning = |line: &&str| line.starts_with("warning") || line.contains(" WARN ");
    let warnings = Vec::from_iter(log.lines().filter(is_warning));
    ensure!(warnings.is_empty(), "{warnings:#?}");
    Ok(())
}

fn ombre(dir: &Path, arguments: &[&str]) -> Result<Command> {
    let mut command = Command::new(binaries::ombre()?);
    command
        .current_dir(dir)
        .args(arguments)
        .env_remove("ENVOY_PATH");
    Ok(command)
}

fn example_policy(dir: &Path) -> Result<String> {
    Ok(String::from_utf8(
        ombre(dir, &["example", "run-policy"])?.output()?.stdout,
    )?)
}

#[tokio::test]
async fn run_serves_the_upstreams_until_it_is_interrupted() -> Result<()> {
    let dir = tempfile::tempdir()?;
    let any = SocketAddr::from((Ipv4Addr::LOCALHOST, 0));
    let (v1, v2) = (
        Upstream::start("v1", any).await?,
        Upstream::start("v2", any).await?,
    );
    let [traffic, admin, api] = [Port::free()?, Port::free()?, Port::free()?];
    let mut policy = example_policy(dir.path())?;
    for (port, address) in [
        (8080, traffic.address()),
        (9001, v1.address()),
        (9002, v2.address()),
    ] {
        policy = policy.replace(&format!("\"127.0.0.1:{port}\""), &format!("'{address}'"));
    }
    fs::write(dir.path().join("policy.yaml"), policy)?;
    // The Envoy of func-e is too old, so that of the PATH is taken.
    program(
        &dir.path().join("old"),
        "echo 'envoy  version: abc/1.36.2/Clean/RELEASE/BoringSSL'",
    )?;
    program(&dir.path().join("func-e"), "echo ./old")?;
    symlink(binaries::envoy()?, dir.path().join("envoy"))?;
    let mut run = ombre(
        dir.path(),
        &[
            "run",
            "policy.yaml",
            "--admin",
            &admin.address().to_string(),
        ],
    )?;
    run.args(["--listen", &api.address().to_string()])
        .env("PATH", dir.path());
    let mut run = Process::start("ombre run", run, &dir.path().join("log"), Group::Own)?;

    let mut user = 0;
    let served = eventually(LONG, "both versions serve", async || {
        user += 1;
        ask(
            traffic.address(),
            &Ask::get("/a").header("x-user-id", user.to_string()),
        )
        .await?;
        ensure!(v1.counts().total > 0 && v2.counts().total > 0, "not yet");
        Ok(())
    });
    served.await.with_context(|| run.log_tail())?;
    kill_process(pid(&run)?, Signal::INT)?;
    let status = eventually(LONG, "it ends", async || run.ended()?.context("it runs")).await?;
    ensure!(status.success(), "{}", run.log_tail());
    for port in [traffic, admin, api] {
        ensure!(
            TcpStream::connect(port.address()).is_err(),
            "{port:?} still listens"
        );
    }
    Ok(())
}

#[test]
fn run_says_what_is_missing() -> Result<()> {
    let dir = tempfile::tempdir()?;
    fs::write(dir.path().join("policy.yaml"), example_policy(dir.path())?)?;
    fs::write(dir.path().join("bare.yaml"), ombre_tests::release::SHOP)?;
    program(
        &dir.path().join("old"),
        "echo 'envoy  version: abc/1.36.2/Clean/RELEASE/BoringSSL'",
    )?;
    program(
        &dir.path().join("broken"),
        "echo 'version: abc/1.40.0/Clean'; exit 9",
    )?;
    for (policy, envoy, expected) in [
        ("bare.yaml", "", "no `listeners`"),
        ("policy.yaml", "", "no Envoy 1.37 or later was found"),
        (
            "policy.yaml",
            "./old",
            "is Envoy 1.36, and ombre needs 1.37",
        ),
        ("policy.yaml", "./absent", "does not start"),
        (
            "policy.yaml",
            "./broken",
            "Envoy exited with exit status: 9",
        ),
    ] {
        let mut run = ombre(dir.path(), &["run", policy, "--listen", "127.0.0.1:0"])?;
        let output = run
            .env("PATH", dir.path())
            .env("ENVOY_PATH", envoy)
            .output()?;
        let errors = String::from_utf8_lossy(&output.stderr);
        ensure!(
            output.status.code() == Some(1) && errors.contains(expected),
            "{envoy}: {errors}"
        );
    }
    Ok(())
}

#[test]
fn program_writes_the_filter_of_its_build() -> Result<()> {
    let dir = tempfile::tempdir()?;
    fs::write(dir.path().join("ombre.wasm"), "an older one")?;
    ensure!(ombre(dir.path(), &["filter"])?.output()?.status.success());
    ensure!(
        fs::read(dir.path().join("ombre.wasm"))? == fs::read(binaries::wasm()?)?,
        "another filter"
    );
    Ok(())
}

mod long {
    use super::*;

    #[tokio::test]
    async fn readme_ships_a_first_build_as_printed() -> Result<()> {
        follow_readme("").await
    }

    #[tokio::test]
    async fn shadow_and_critical_recipes_work_after_init() -> Result<()> {
        let start = code("sh", &["first-canary.md#Start a service"])?;
        let mirror = quoted(&code("yaml", &["analysis.md#The shadow"])?);
        let critical = quoted(&code("yaml service", &["analysis.md#Critical routes"])?);
        follow(
            format!("{start}mirror={mirror} critical={critical}{RECIPES}"),
            1,
        )
        .await
    }
}
