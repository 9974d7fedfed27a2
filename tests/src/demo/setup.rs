//! Writes the demo's directory as a user would: `ombre init --canary`, an edit of the policy, and `ombre init` again.

use std::fs;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result, ensure};

use super::Args;
use super::payments::{self, Payments};
use crate::envoy::Listeners;
use crate::init::adopt;
use crate::module::default_filter;
use crate::upstream::Upstream;

/// The member that has the slots of v2.
pub(super) const V2_SERVICE: &str = "shop-v2";
const PLAIN: &str = include_str!("../../../envoy/plain.yaml");
const ROUTING: &str = include_str!("../../../envoy/demo-routing.yaml");
const LONGEST_DIR: usize = 107 - "/run/delivery.sock".len();
/// What the demo changes in the policy of `init`.
const EDITS: [(&str, &str); 4] = [
    ("name: demo", "name: shop"),
    ("cluster: demo_v1 }", "cluster: demo_v1, api: v1 }"),
    (
        "_canary }",
        "_canary, api: v1 }\n      - { name: v2, cluster: demo_v2, degrade_to: stable }",
    ),
    (
        "    # Where a request can ask for a version, such as `[header]`.\n    detect: []\n",
        "",
    ),
];

/// The two slots of each API version, and the service that they call.
pub(super) struct Upstreams {
    pub(super) home: Upstream,
    pub(super) canary: Upstream,
    pub(super) v2: Upstream,
    pub(super) v2_canary: Upstream,
    pub(super) payments: Payments,
    /// Otherwise v2 is the candidate of a policy that the user has given.
    pub(super) has_canary: bool,
}

impl Upstreams {
    pub(super) async fn start(args: &Args) -> Result<Self> {
        let any = ([127, 0, 0, 1], 0).into();
        Ok(Self {
            home: Upstream::start("v1", any).await?,
            canary: Upstream::start("v1", any).await?,
            v2: Upstream::start("v2", any).await?,
            v2_canary: Upstream::start("v2", any).await?,
            payments: Payments::start(any).await?,
            has_canary: args.policy.is_none(),
        })
    }

    pub(super) fn call_payments_through(&self, envoy: SocketAddr) {
        for shop in [&self.home, &self.canary, &self.v2, &self.v2_canary] {
            shop.set_callee(payments::callee(envoy));
        }
    }

    /// The one to which the deploy command of a service sends a build.
    pub(super) fn slot(&self, service: &str, slot: &str) -> &Upstream {
        match (service, slot) {
            (V2_SERVICE, "home") => &self.v2,
            (V2_SERVICE, _) => &self.v2_canary,
            (_, "home") => &self.home,
            _ => self.candidate(),
        }
    }

    /// The one that runs new builds of v1.
    pub(super) const fn candidate(&self) -> &Upstream {
        if self.has_canary {
            &self.canary
        } else {
            &self.v2
        }
    }
}

/// Writes the policy, and returns Envoy's configuration. An edited policy of an earlier run is kept beside the new one.
pub(super) fn write(args: &Args, listeners: &Listeners, upstreams: &Upstreams) -> Result<String> {
    let dir = &args.dir;
    let policy = dir.join("policy.yaml");
    let given = args
        .policy
        .as_ref()
        .map(fs::read_to_string)
        .transpose()
        .context("--policy cannot be read")?;
    let earlier = dir.join("policy.earlier.yaml");
    clear(dir).with_context(|| format!("`{}` cannot be written", dir.display()))?;
    if policy.exists() {
        fs::rename(&policy, &earlier)?;
    }
    let mut plain = plain(listeners, upstreams)?;
    let canary = format!("--canary=demo_v1={}", upstreams.canary.address());
    let v2_canary = format!("--canary=demo_v2={}", upstreams.v2_canary.address());
    let envoy_dir = short_path(dir).map(|path| format!("--envoy-dir={}", path.display()));
    let mut options = vec!["--node=envoy-1"];
    options.extend(envoy_dir.as_deref());
    options.extend(args.native.then_some("--filter=module"));
    options.extend((args.controllers > 1).then_some("--statistics"));
    let text = if let Some(text) = given {
        text
    } else {
        options.push(&canary);
        adopt(default_filter(), &plain, dir, &options)?;
        plain = upstreams.payments.add_to_envoy(&plain);
        let with_v2 = edited(fs::read_to_string(&policy)?)? + &payments::policy();
        fs::write(&policy, with_v2)?;
        options.push(&v2_canary);
        adopt(default_filter(), &plain, dir, &options)?;
        shortened(&fs::read_to_string(&policy)?)
    };
    match fs::read_to_string(&earlier) {
        Ok(old) if old == text => fs::remove_file(earlier)?,
        Ok(_) => fs::rename(earlier, dir.join("policy.previous.yaml"))?,
        Err(_) => {}
    }
    fs::write(policy, text)?;
    adopt(default_filter(), &plain, dir, &options)
}

/// A way to a directory whose own path leaves no room for that of a socket.
fn short_path(dir: &Path) -> Option<PathBuf> {
    let below = dir.strip_prefix(std::env::current_dir().ok()?).ok()?;
    (dir.as_os_str().len() > LONGEST_DIR).then(|| Path::new("/proc/self/cwd").join(below))
}

fn clear(dir: &Path) -> std::io::Result<()> {
    fs::create_dir_all(dir.join("state"))?;
    for file in [
        "ombre.log",
        "envoy.log",
        "run/last-known",
        "ombre-envoy.yaml",
        "ombre-init.yaml",
        "ombre-init.sum",
        "ombre.wasm",
    ] {
        // There is none the first time.
        fs::remove_file(dir.join(file)).ok();
    }
    fs::remove_dir_all(dir.join("state"))
}

fn plain(listeners: &Listeners, upstreams: &Upstreams) -> Result<String> {
    let (text, _) = PLAIN
        .split_once("    - name: checkout_v3")
        .context("no third cluster")?;
    let mut text = text.replace("checkout_", "demo_");
    for (example, address) in [
        (8080, listeners.traffic.address()),
        (9901, listeners.admin.address()),
        (9001, upstreams.home.address()),
        (9002, upstreams.v2.address()),
    ] {
        text = text.replace(&format!(": {example} "), &format!(": {} ", address.port()));
    }
    Ok(text)
}

fn shortened(policy: &str) -> String {
    let policy = policy.replace("within: 5m", "within: 90s");
    policy.replace("five minutes", "90 seconds")
}

fn edited(mut policy: String) -> Result<String> {
    for (old, new) in EDITS {
        ensure!(
            policy.contains(old),
            "`ombre init` wrote no {old:?}: {policy}"
        );
        policy = policy.replacen(old, new, 1);
    }
    policy.extend(ROUTING.lines().map(|line| format!("    {line}\n")));
    Ok(policy)
}
