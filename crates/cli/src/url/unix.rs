//! Opens a Unix socket. A socket that an earlier process has left behind is replaced, but nothing else.

use std::fs::Permissions;
use std::io::ErrorKind;
use std::os::unix::fs::{FileTypeExt, PermissionsExt};
use std::os::unix::net::{UnixListener, UnixStream};
use std::path::Path;

/// Creates a socket that only this user may use. An error says why that is not possible.
pub fn listen(path: &Path) -> Result<UnixListener, String> {
    make_way(path)?;
    // The socket is created with another name, and gets its own only after its permissions are set.
    let name = path.file_name().ok_or("the path has no file name")?;
    let fresh = path.with_file_name(format!(".{}.{}", name.to_string_lossy(), std::process::id()));
    let failed = |error: std::io::Error| format!("{} cannot be opened: {error}", path.display());
    match std::fs::remove_file(&fresh) {
        Err(error) if error.kind() != ErrorKind::NotFound => return Err(failed(error)),
        _ => {}
    }
    let listener = UnixListener::bind(&fresh).map_err(failed)?;
    std::fs::set_permissions(&fresh, Permissions::from_mode(0o700)).map_err(failed)?;
    std::fs::rename(&fresh, path).map_err(failed)?;
    Ok(listener)
}

fn make_way(path: &Path) -> Result<(), String> {
    let shown = path.display();
    match std::fs::symlink_metadata(path) {
        Err(error) if error.kind() == ErrorKind::NotFound => return Ok(()),
        Err(error) => return Err(format!("{shown} cannot be checked: {error}")),
        Ok(data) if !data.file_type().is_socket() => {
            return Err(format!("{shown} exists and is not a socket: move it, or choose another path"));
        }
        Ok(_) => {}
    }
    match UnixStream::connect(path) {
        // Nothing listens: the socket is replaced below.
        Err(error) if error.kind() == ErrorKind::ConnectionRefused => Ok(()),
        Err(error) => Err(format!("cannot determine whether another process is using the socket {shown}: {error}")),
        Ok(_) => Err(format!("{shown} is in use by another process: stop that process, or choose another path")),
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    #[test]
    fn a_socket_left_behind_is_replaced_and_nothing_else() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("door");
        let first = listen(&path).unwrap();
        assert_eq!(path.metadata().unwrap().permissions().mode() & 0o777, 0o700);
        assert!(UnixStream::connect(&path).is_ok());
        assert!(listen(&path).unwrap_err().contains("in use"));
        drop(first);
        let _second = listen(&path).unwrap();
        let file = dir.path().join("file");
        std::fs::write(&file, "precious").unwrap();
        assert!(listen(&file).unwrap_err().contains("not a socket"));
        assert_eq!(std::fs::read(&file).unwrap(), b"precious");
        assert_eq!(std::fs::read_dir(dir.path()).unwrap().count(), 2);
    }
}
