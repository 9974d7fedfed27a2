//! What a release's `ombre init` wrote keeps routing, with this build's filter and with the last release's.

use std::fs;
use std::path::Path;
use std::process::Command;

use anyhow::{Context, Result, ensure};
use ombre_tests::{binaries, previous};
use sha2::{Digest, Sha256};

use super::fixtures::{self, TRANSCRIPT, Transcript, list, output};
use super::installation::{Installation, WASM};

/// Begins the name of each folder.
const FOLDERS: &str = "init";
const ORIGINAL: &str = "plain.yaml";
const CONFIG: &str = "ombre-envoy.yaml";
const POLICY: &str = "policy.yaml";
const FLAGS: &str = "ombre-init.yaml";
const CHECKSUMS: &str = "ombre-init.sum";
/// The files whose checksums may depend on the directory, each with what stands for its checksum.
const PLACEHOLDERS: [(&str, &str); 2] = [(CONFIG, "CONFIG_SUM"), (ORIGINAL, "ORIGINAL_SUM")];
/// The service that `init` makes of the weighted route.
const SERVICE: &str = "demo";
const CANARY: &str = "--canary healthy=127.0.0.1:9002";
const STEPS: [&str; 6] = [
    "USERS /shop/a",
    "ASK GET /mail/a | status",
    "ombre release healthy --build b1 --actor ci",
    "PAGES /mail/a ~ v2",
    "USERS /mail/a",
    "USERS /mail/v2/a",
];

/// A way to run `init`, which has a folder of its own.
#[derive(Clone, Copy)]
enum Setup {
    Canary,
    Marks,
}

pub(super) async fn check(release: &str) -> Result<()> {
    let release = fixtures::root().join(release);
    for folder in list(&release, FOLDERS)? {
        replay(&folder, &binaries::wasm()?).await?;
    }
    if release == previous::folder() {
        let released = tempfile::NamedTempFile::new()?;
        previous::write_filter(released.path())?;
        replay(&release.join(FOLDERS), released.path()).await?;
    }
    Ok(())
}

/// Runs this build's `init` in the release's directories. In the usual one, either of the original and the output is newer.
pub(super) async fn check_rerun(release: &str) -> Result<()> {
    let release = fixtures::root().join(release);
    for folder in list(&release, FOLDERS)? {
        rerun(&folder, ORIGINAL).await?;
    }
    rerun(&release.join(FOLDERS), CONFIG).await
}

async fn rerun(folder: &Path, older: &str) -> Result<()> {
    let temporary = tempfile::tempdir()?;
    let dir = temporary.path();
    let absolute = format!("{}/", dir.canonicalize()?.display());
    fs::copy(fixtures::root().join(ORIGINAL), dir.join(ORIGINAL))?;
    for file in list(folder, "")? {
        let text = fs::read_to_string(&file)?
            .replace(WASM, &format!("{absolute}ombre.wasm"))
            .replace("ombre-run/", &format!("{absolute}ombre-run/"));
        fs::write(dir.join(fixtures::name(&file)), text)?;
    }
    if let Ok(mut sums) = fs::read_to_string(dir.join(CHECKSUMS)) {
        for (name, placeholder) in PLACEHOLDERS {
            sums = sums.replace(placeholder, &checksum(&dir.join(name))?);
        }
        fs::write(dir.join(CHECKSUMS), sums)?;
    }
    fs::File::open(dir.join(older))?.set_modified(std::time::UNIX_EPOCH)?;
    // Without checksums, nothing shows that an output with twins has no hand edit.
    let has_twins = !fs::read_to_string(dir.join(CONFIG))?.contains("cluster_specifier_plugin");
    if has_twins && !dir.join(CHECKSUMS).exists() {
        ensure!(init(dir, "").is_err());
        init(dir, "--force")?;
    }
    // The second run has the flags that the first one has migrated.
    init(dir, "")?;
    init(dir, "")?;
    let flags = fs::read_to_string(dir.join(FLAGS))?;
    ensure!(
        !flags.contains("twins") && !flags.contains("convert"),
        flags
    );
    export(dir, dir)?;
    let config = fs::read_to_string(dir.join(CONFIG))?;
    ensure!(config.contains("ROUTE_VERSION") && config.contains("cluster_specifier_plugin"));
    replay(dir, &binaries::wasm()?)
        .await
        .with_context(|| format!("{} with an older {older}", folder.display()))
}

async fn replay(folder: &Path, filter: &Path) -> Result<()> {
    let recorded: Transcript = serde_json::from_slice(&fs::read(folder.join(TRANSCRIPT))?)?;
    let place = format!("{} with {}", folder.display(), filter.display());
    let mut installation = start(folder, filter).await.context(place.clone())?;
    for (step, facts) in &recorded {
        let found = installation.step(step).await?.facts;
        let missing = facts.difference(&found).next();
        ensure!(missing.is_none(), "{place}: `{step}` lacks {missing:?}");
    }
    Ok(())
}

/// Lets the release adopt `plain.yaml` in each way, and records where each user goes.
pub(super) async fn record(release: &Path) -> Result<()> {
    for (suffix, setup) in [("", Setup::Canary), ("-marks", Setup::Marks)] {
        let (folder, temporary) = (
            release.join([FOLDERS, suffix].concat()),
            tempfile::tempdir()?,
        );
        let dir = temporary.path();
        setup.run(dir)?;
        fs::create_dir(&folder)?;
        export(dir, &folder)?;
        fs::copy(dir.join(FLAGS), folder.join(FLAGS))?;
        let mut sums = fs::read_to_string(dir.join(CHECKSUMS))?;
        for (name, placeholder) in PLACEHOLDERS {
            sums = sums.replace(&checksum(&dir.join(name))?, placeholder);
        }
        fs::write(folder.join(CHECKSUMS), sums)?;

        let mut installation = start(&folder, &binaries::wasm()?).await?;
        let mut transcript = Transcript::new();
        for step in STEPS {
            transcript.push((step.to_owned(), installation.step(step).await?.facts));
        }
        fs::write(folder.join(TRANSCRIPT), serde_json::to_vec(&transcript)?)?;
    }
    Ok(())
}

impl Setup {
    fn run(self, dir: &Path) -> Result<()> {
        let plain = fs::read_to_string(fixtures::root().join(ORIGINAL))?;
        let original = match self {
            Self::Marks => with_v2(&plain),
            _ => plain,
        };
        fs::write(dir.join(ORIGINAL), original)?;
        init(dir, "")?;
        match self {
            Self::Canary => init(dir, CANARY),
            Self::Marks => init(dir, &format!("{CANARY} --api-version healthy:v2=mail_v2")),
        }
    }
}

/// The original with a route to v2 of the mail service, and its cluster.
fn with_v2(plain: &str) -> String {
    const MAIL: &str = "- match: { prefix: /mail/ }";
    const ROUTE: &str = "- { match: { prefix: /mail/v2/ }, route: { cluster: mail_v2 } }";
    const CLUSTER: &str = "    - name: mail_v2
      load_assignment:
        cluster_name: mail_v2
        endpoints: [{ lb_endpoints: [{ endpoint: { address: { socket_address: { address: 127.0.0.1, port_value: 9002 } } } }] }]
";
    plain.replace(MAIL, &format!("{ROUTE}\n{:24}{MAIL}", "")) + CLUSTER
}

async fn start(folder: &Path, filter: &Path) -> Result<Installation> {
    let dir = tempfile::tempdir()?;
    fs::copy(folder.join(POLICY), dir.path().join(POLICY))?;
    let config = fs::read_to_string(folder.join(CONFIG))?;
    Installation::start_with(dir, config, filter, SERVICE).await
}

fn init(dir: &Path, options: &str) -> Result<()> {
    let mut init = Command::new(binaries::ombre()?);
    init.args(["init", "--envoy-config", ORIGINAL]);
    output(init.args(options.split_whitespace()).current_dir(dir)).map(drop)
}

/// Writes the files of `dir` to `folder` without the paths of this machine.
fn export(dir: &Path, folder: &Path) -> Result<()> {
    let absolute = format!("{}/", dir.canonicalize()?.display());
    for name in [ORIGINAL, CONFIG, POLICY] {
        let text = fs::read_to_string(dir.join(name))?;
        let text = text.replace(&format!("{absolute}ombre.wasm"), WASM);
        fs::write(folder.join(name), text.replace(&absolute, ""))?;
    }
    Ok(())
}

fn checksum(file: &Path) -> Result<String> {
    let sum = Sha256::digest(fs::read(file)?);
    Ok(sum.iter().map(|byte| format!("{byte:02x}")).collect())
}
