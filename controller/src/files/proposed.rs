//! Reads policy files with everything that they refer to, so that another process can load them.

use std::fs;
use std::path::{Path, PathBuf};

use anyhow::{Context, ensure};
use ombre_language::load::load;
use ombre_language::text::decode;

use crate::clock::wall;
use crate::files::Reader;
use crate::files::includes::Includes;
use crate::store::PolicyFile;

/// What only policy files have at the left margin. Experiments and access files may be beside them.
const KEYS: [&str; 4] = ["services:", "clusters:", "listeners:", "debug:"];

/// The files at these paths, and the policy files in these directories.
pub(crate) fn read(paths: &[PathBuf]) -> anyhow::Result<Vec<PolicyFile>> {
    let mut files = Vec::new();
    for path in paths {
        match path.is_dir() {
            true => files.extend(policies_in(path)?),
            false => files.push(path.clone()),
        }
    }
    let reader = Reader::default();
    let (sources, includes) = (reader.policies(&files)?, Includes::new(&reader));
    // Files of one policy may need each other, so that only what cannot be read is a problem here.
    let loaded = load(&sources, &includes);
    if !includes.are_readable() {
        loaded?;
    }
    let files = sources.into_iter().map(|source| PolicyFile {
        included: includes.of(&source.name),
        path: source.name,
        text: source.text,
        accepted_at: wall(),
    });
    Ok(files.collect())
}

/// The policy files in a directory, by name.
fn policies_in(dir: &Path) -> anyhow::Result<Vec<PathBuf>> {
    let name = dir.display();
    let entries = fs::read_dir(dir).with_context(|| format!("`{name}` cannot be read"))?;
    let mut found = Vec::new();
    for entry in entries {
        let path = entry?.path();
        let kind = path.extension().and_then(|kind| kind.to_str());
        if path.is_file() && matches!(kind, Some("yaml" | "yml")) {
            let text = fs::read(&path).and_then(|bytes| Ok(decode(&bytes)?));
            let text = text.with_context(|| format!("`{}` cannot be read", path.display()))?;
            let mut lines = text.lines();
            if lines.any(|line| KEYS.iter().any(|key| line.starts_with(key))) {
                found.push(path);
            }
        }
    }
    ensure!(
        !found.is_empty(),
        "`{name}` has no policy file: name a file, or another directory"
    );
    found.sort();
    Ok(found)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn directory_has_policies_and_what_they_refer_to() {
        let dir = tempfile::tempdir().unwrap();
        let policy = "apiVersion: ombre/v1
services:
  - name: shop
    routes: [{ name: shop, path: /shop }]
    versions: [{ name: v1, cluster: a }]
    default: v1
    unit: [mint]
    experiment: look.yaml
    verification: { token_file: token }
";
        let look = "version: v1\nexperiment: look\ngroups: [{ name: dark, weight: 100 }]\n";
        for (name, text) in [
            ("b.yaml", policy),
            ("a.yaml", "\u{feff}clusters: []\napiVersion: ombre/v1\n"),
            ("look.yaml", look),
            ("token", "sesame-sesame\n"),
            ("access.yaml", "apiVersion: ombre/v1\nprincipals: []\n"),
        ] {
            fs::write(dir.path().join(name), text).unwrap();
        }
        let files = read(&[dir.path().to_owned()]).unwrap();
        let names = files
            .iter()
            .map(|file| Path::new(&file.path).file_name().unwrap());
        assert_eq!(names.collect::<Vec<_>>(), ["a.yaml", "b.yaml"]);
        let included: Vec<_> = files[1]
            .included
            .iter()
            .map(|it| (&*it.reference, &*it.text))
            .collect();
        assert_eq!(included[0], ("look.yaml", look));
        assert!(included[1].1.starts_with("sha256:"), "{included:?}");
        fs::remove_file(dir.path().join("look.yaml")).unwrap();
        let error = read(&[dir.path().join("b.yaml")]).unwrap_err().to_string();
        assert!(error.contains("look.yaml`: no such file"), "{error}");
    }
}
