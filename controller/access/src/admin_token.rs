//! The admin token of a controller without an access file. It lies in the state directory, where the command line finds
//! it. A user who can read the directory has the database too.

use std::fs::{self, Permissions};
use std::io::{self, ErrorKind};
use std::os::unix::fs::PermissionsExt;
use std::path::Path;

use ombre_language::text::{self, DecodeError, TokenError};
use ombre_store::sealed;

use super::token::{Token, TokenHash};

/// The name of the file in the state directory.
pub const FILE: &str = "admin-token";
const OWNER_ONLY: u32 = 0o600;
/// A shorter text in the file is what is left of a write that was cut off.
const SHORTEST: usize = 32;

/// The hash of the token. At the first start the token is made.
///
/// # Errors
/// When the file can neither be read nor written.
pub(crate) fn open(state_dir: &Path) -> io::Result<TokenHash> {
    let path = state_dir.join(FILE);
    match fs::read(&path).map(|bytes| text::token(&bytes)) {
        Ok(Ok(token)) if token.len() >= SHORTEST => {
            match fs::set_permissions(&path, Permissions::from_mode(OWNER_ONLY)) {
                // Where a group shares the volume, the file may belong to another user.
                Err(error) if error.kind() != ErrorKind::PermissionDenied => return Err(error),
                _ => {}
            }
            return Ok(TokenHash::of(token.as_bytes()));
        }
        Ok(Ok(_) | Err(TokenError::Missing | TokenError::Decode(DecodeError::Zero { .. }))) => {}
        Ok(Err(error)) => return Err(error.into()),
        Err(error) if error.kind() != ErrorKind::NotFound => return Err(error),
        Err(_) => {}
    }
    let token = Token::create().map_err(io::Error::other)?;
    sealed::replace(&path, format!("{}\n", token.secret()).as_bytes())?;
    Ok(token.hash())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::token::PREFIX;

    #[test]
    fn token_is_made_once_and_private() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join(FILE);
        let mode = || fs::metadata(&path).unwrap().permissions().mode() & 0o777;
        let first = open(dir.path()).unwrap();
        let text = fs::read_to_string(&path).unwrap();
        assert!(text.starts_with(PREFIX) && text.ends_with('\n'), "{text}");
        assert_eq!(TokenHash::of(text.trim().as_bytes()), first);
        assert_eq!(mode(), OWNER_ONLY);
        fs::set_permissions(&path, Permissions::from_mode(0o644)).unwrap();
        assert_eq!(open(dir.path()).unwrap(), first);
        assert_eq!(mode(), OWNER_ONLY, "made private again");
        fs::write(&path, "").unwrap();
        let second = open(dir.path()).unwrap();
        assert_ne!(second, first, "an empty token allows nothing");
        assert!(open(&dir.path().join("none")).is_err());
    }
}
