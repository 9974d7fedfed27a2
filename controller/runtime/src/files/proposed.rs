//! Reads policy files with everything that they refer to, so that another process can load them.

use std::path::PathBuf;

use ombre_language::load::load;
use ombre_store::PolicyFile;

use crate::clock::wall;
use crate::files::Reader;
use crate::files::includes::Includes;

/// The files at these paths, and the policy files in these directories.
pub fn read(paths: &[PathBuf]) -> anyhow::Result<Vec<PolicyFile>> {
    let reader = Reader::default();
    let (sources, includes) = (reader.policies(paths)?, Includes::new(&reader));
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

#[cfg(test)]
mod tests {
    use std::fs;
    use std::path::Path;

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
