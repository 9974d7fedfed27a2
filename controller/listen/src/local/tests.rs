use std::os::unix::fs::MetadataExt;

use tokio::net::UnixStream;

use super::*;

fn mode(path: &Path) -> u32 {
    fs::metadata(path).unwrap().mode() & 0o7777
}

#[tokio::test]
async fn only_owner_and_group_can_open_a_socket() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("a/run");
    let own = fs::metadata(dir.path()).unwrap().gid();
    let folder = SocketFolder::for_group(&path, Some(own)).unwrap();
    let socket = folder.bind(Path::new("s.sock")).unwrap();
    assert_eq!(mode(&path), 0o750);
    assert_eq!(mode(&socket.path), 0o660);
    assert_eq!(fs::metadata(&socket.path).unwrap().gid(), own);
    let owner = SocketFolder::for_owner(dir.path()).unwrap();
    let admin = owner.bind(Path::new("admin.sock")).unwrap();
    assert_eq!(mode(&admin.path), 0o600);
}

#[tokio::test]
async fn second_controller_does_not_take_over_a_socket() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("run");
    let name = Path::new("s.sock");
    let first = SocketFolder::for_group(&path, None).unwrap();
    let socket = first.bind(name).unwrap();
    drop(first);
    let second = SocketFolder::for_group(&path, None).unwrap_err();
    assert!(matches!(second, SocketError::InUse(_)), "{second}");
    UnixStream::connect(path.join(name)).await.unwrap();
    drop(socket);
    assert!(!path.join(name).exists(), "removed at the end");
}

#[tokio::test]
async fn socket_of_a_killed_controller_is_replaced() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("s.sock");
    drop(std::os::unix::net::UnixListener::bind(&path).unwrap());
    assert!(path.exists(), "left behind");
    let folder = SocketFolder::for_group(dir.path(), None).unwrap();
    let socket = folder.bind(Path::new("s.sock")).unwrap();
    UnixStream::connect(&path).await.unwrap();
    drop(socket);
}

#[test]
fn folder_with_other_files_is_left_alone() {
    let dir = tempfile::tempdir().unwrap();
    fs::set_permissions(dir.path(), Permissions::from_mode(0o755)).unwrap();
    fs::write(dir.path().join("file"), "").unwrap();
    let error = SocketFolder::for_group(dir.path(), None).unwrap_err();
    assert!(matches!(error, SocketError::Shared(_)), "{error}");
    assert_eq!(mode(dir.path()), 0o755);
}

#[test]
fn path_has_at_most_107_bytes_and_is_not_abstract() {
    for (path, expected) in [
        ("x".repeat(107), None),
        (
            "x".repeat(108),
            Some("has 108 bytes, and a socket can have 107"),
        ),
        ("@ombre/delivery.sock".to_owned(), Some("begins with `@`")),
        ("./@ombre/delivery.sock".to_owned(), None),
    ] {
        let error = check_path(Path::new(&path)).err();
        match expected {
            None => assert!(error.is_none(), "{path}"),
            Some(expected) => {
                let message = error.expect("refused").to_string();
                assert!(message.contains(expected), "{message}");
            }
        }
    }
}

#[test]
fn draft_of_a_killed_controller_does_not_prevent_a_start() {
    let directory = tempfile::tempdir().unwrap();
    let path = directory.path().join(LAST_KNOWN_FILE);
    // A second link keeps the draft's name, as if the writer had been killed before the rename.
    let kept = tempfile::tempdir().unwrap();
    let keep_draft = |_: &File| {
        let draft = fs::read_dir(directory.path())?.next().unwrap()?;
        fs::hard_link(draft.path(), kept.path().join(draft.file_name()))
    };
    ombre_disk::replace(&path, b"documents", ombre_disk::PRIVATE, keep_draft).unwrap();

    let folder = SocketFolder::for_group(kept.path(), None).unwrap();
    folder.replace_last_known(b"newer").unwrap();

    assert_eq!(folder.last_known().unwrap(), b"newer");
    let entries = fs::read_dir(kept.path()).unwrap();
    assert_eq!(entries.count(), 2, "only `last-known` and `.gitignore`");
}
