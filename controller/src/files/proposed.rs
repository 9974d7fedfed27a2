//! Reads policy files with everything that they refer to, so that another process can load them.

use std::path::PathBuf;

use ombre_language::load::load;

use crate::clock::wall;
use crate::files::Reader;
use crate::files::includes::Includes;
use crate::store::PolicyFile;

/// The files at these paths, and the policy files in these directories.
pub(crate) fn read(paths: &[PathBuf]) -> anyhow::Result<Vec<PolicyFile>> {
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
