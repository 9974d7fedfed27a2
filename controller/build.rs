//! Builds the filter that the program carries.

use std::path::{Path, PathBuf};
use std::process::{Command, ExitCode, Stdio};
use std::{env, fs};

use anyhow::{Context, Result, ensure};

/// The exit code of `filter/compile-wasm` without a compiler.
const NO_TOOLCHAIN: i32 = 3;
const MISSING: &str = "ombre carries a wasm filter, and Rust's wasm target is missing: run `rustup target add wasm32-wasip1` and build again";

fn main() -> ExitCode {
    if let Err(error) = build() {
        println!("cargo::error={error:#}");
    }
    ExitCode::SUCCESS
}

fn build() -> Result<()> {
    for source in [
        "filter/src",
        "filter/Cargo.toml",
        "filter/wasm-env",
        "policy/plan/src",
        "Cargo.lock",
    ] {
        println!("cargo::rerun-if-changed=../{source}");
    }
    println!("cargo::rerun-if-env-changed=ROUTE_VERSION");
    let out = PathBuf::from(env::var_os("OUT_DIR").context("Cargo has set no OUT_DIR")?);
    // In `target/debug/build/NAME/HASH/out`. The filter has a profile of its own, and so a folder and a lock of its own.
    let target = out.ancestors().nth(5).unwrap_or(&out);
    let mut compile = Command::new("bash");
    compile.arg("../filter/compile-wasm").arg(target);
    // These are meant for the program.
    for variable in [
        "CARGO_ENCODED_RUSTFLAGS",
        "RUSTC_WORKSPACE_WRAPPER",
        "CARGO_BUILD_BUILD_DIR",
    ] {
        compile.env_remove(variable);
    }
    let compiled = compile.stderr(Stdio::inherit()).output();
    let compiled = compiled.context("building the filter needs bash")?;
    let filter = out.join("ombre.wasm");
    if compiled.status.code() == Some(NO_TOOLCHAIN) {
        // Unit tests need no filter.
        ensure!(env::var("PROFILE").is_ok_and(|it| it == "debug"), MISSING);
        println!("cargo::warning={MISSING}");
        println!(
            "cargo::rerun-if-changed=a file that is missing, so that the next build tries again"
        );
        return Ok(fs::write(filter, [])?);
    }
    ensure!(
        compiled.status.success(),
        "the filter does not compile: `make wasm` shows why"
    );
    let unlinked = String::from_utf8(compiled.stdout)?;
    ombre_filter_link::link(Path::new(unlinked.trim_end()), &filter)
}
