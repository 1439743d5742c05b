//! Ties a request to the TLS connection on which it arrives.

use std::fmt::Write as _;

use rustls::ConnectionCommon;

/// A value that only the two ends of a connection know: the `tls-exporter` channel binding of RFC 9266, in hexadecimal digits.
/// `None` before the end of the handshake.
#[doc(hidden)]
#[must_use]
pub fn channel_binding<Side>(connection: &ConnectionCommon<Side>) -> Option<String> {
    let bytes = connection.export_keying_material([0_u8; 32], b"EXPORTER-Channel-Binding", Some(&[])).ok()?;
    Some(bytes.iter().fold(String::new(), |mut text, byte| {
        let _ = write!(text, "{byte:02x}");
        text
    }))
}
