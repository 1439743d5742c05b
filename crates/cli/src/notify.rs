//! Notifies systemd that the member is ready, for units with `Type=notify` such as etcd's.

use std::os::unix::net::UnixDatagram;

use kontiki_world::platform;

/// Sends `READY=1` to the socket that systemd named, if this process was started by it.
pub fn ready() {
    if let Some(path) = std::env::var_os("NOTIFY_SOCKET").filter(|path| !path.is_empty())
        && let Err(error) = send(&path, b"READY=1")
    {
        tracing::warn!(%error, "cannot send the readiness notification to systemd");
    }
}

fn send(path: &std::ffi::OsStr, message: &[u8]) -> std::io::Result<()> {
    let address = platform::current().socket_address(path)?;
    UnixDatagram::unbound()?.send_to_addr(message, &address).map(|_| ())
}
