//! The version of this build. Only the program knows its commit, so that a new commit does not rebuild this library.

use std::sync::OnceLock;

pub const NUMBER: &str = env!("CARGO_PKG_VERSION");

static COMMIT: OnceLock<Option<&'static str>> = OnceLock::new();

/// Sets the commit that `--version` and the status show. Only the first call has an effect.
pub fn set_commit(commit: Option<&'static str>) {
    COMMIT.get_or_init(|| commit);
}

pub fn commit() -> Option<&'static str> {
    COMMIT.get().copied().flatten()
}

/// The text of `--version`: `0.2.0 (43b4065)`, or the number alone.
pub fn long() -> &'static str {
    static LONG: OnceLock<String> = OnceLock::new();
    commit().map_or(NUMBER, |commit| {
        LONG.get_or_init(|| format!("{NUMBER} ({commit})"))
    })
}
