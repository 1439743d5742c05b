//! Which connections use TLS.

/// Which connections of a member use TLS. With the last two, a cluster can turn it on while it serves, and needs no other
/// addresses for that: first all members prefer it, and then all require it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub enum TlsUsage {
    /// Those whose URL says so.
    #[default]
    ByScheme,
    /// Also the others, unless the handshake fails.
    Preferred,
    /// All.
    Required,
}
