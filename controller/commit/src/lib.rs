//! The commit that the program is built from. This is a macro because a build script that watched Git would rebuild the
//! controller's library after every commit, whereas a macro rebuilds only the crate that calls it.

use std::path::{Path, PathBuf};
use std::process::Command;

use proc_macro::TokenStream;

/// `git archive` replaces this by the commit: see `.gitattributes`.
const ARCHIVED: &str = "$Format:%H$";
/// Fixed, because Git's own abbreviation depends on what else the repository holds.
const DIGITS: usize = 7;

/// The abbreviated commit as an `Option<&'static str>`: from `OMBRE_COMMIT`, the archive or the checkout.
#[proc_macro]
pub fn commit(_: TokenStream) -> TokenStream {
    let given = std::env::var("OMBRE_COMMIT").ok();
    let commit = [
        given,
        Some(ARCHIVED.to_owned()),
        git(&["rev-parse", "HEAD"]),
    ];
    let commit = commit.iter().flatten().find_map(|text| {
        let is_commit = text.bytes().all(|byte| byte.is_ascii_hexdigit());
        text.get(..DIGITS).filter(|_| is_commit)
    });
    // Cargo rebuilds a crate when a file or a variable that it includes has changed.
    let includes = head_files().map(|file| format!("const _: &[u8] = include_bytes!({file:?});"));
    let includes: String = includes.collect();
    let code = format!(
        "{{ const _: Option<&str> = option_env!(\"OMBRE_COMMIT\"); {includes} {commit:?} }}"
    );
    code.parse().unwrap_or_default()
}

/// The files of which one changes when the checkout moves to another commit.
fn head_files() -> impl Iterator<Item = PathBuf> {
    let branch = git(&["symbolic-ref", "--quiet", "HEAD"]);
    let names = ["HEAD", "logs/HEAD"].map(str::to_owned).into_iter();
    let files = names.chain(branch).filter_map(|name| {
        let file = git(&["rev-parse", "--git-path", &name])?;
        Some(root()?.join(file))
    });
    files.filter(|file| file.is_file())
}

/// The workspace, if it is a checkout. An archive may have been unpacked inside another repository.
fn root() -> Option<PathBuf> {
    let controller = std::env::var_os("CARGO_MANIFEST_DIR")?;
    let root = Path::new(&controller).parent()?;
    root.join(".git").exists().then(|| root.to_owned())
}

fn git(arguments: &[&str]) -> Option<String> {
    let mut git = Command::new("git");
    let output = git.args(arguments).current_dir(root()?).output().ok()?;
    let text = String::from_utf8(output.stdout).ok()?;
    output.status.success().then(|| text.trim().to_owned())
}
