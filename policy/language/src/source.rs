//! The files of a policy, as the caller reads them.

/// A file that was read.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SourceFile {
    /// Its name in problems.
    pub name: String,
    /// Its text.
    pub text: String,
}

/// Reads the files that a policy names.
pub trait Files {
    /// Reads the file at `path`, which is relative to `policy_file`.
    ///
    /// # Errors
    /// Why the file cannot be read, for people.
    fn read(&self, policy_file: &str, path: &str) -> Result<SourceFile, String>;

    /// Reads the file of a token. Whatever stores the file overrides this, and stores [`crate::load::hashed_tokens`].
    ///
    /// # Errors
    /// As [`Files::read`].
    fn read_token(&self, policy_file: &str, path: &str) -> Result<SourceFile, String> {
        self.read(policy_file, path)
    }
}
