//! The maps within a settings file, and the flags for their keys.

/// Keys of a map, each with its flag. Those of maps within it are written with a dot.
pub type Names<'n> = &'n [(&'n str, &'n str)];

/// The maps.
pub const MAPS: &[(&str, Names<'static>)] = &[
    ("client-transport-security", CLIENT_SECURITY),
    ("peer-transport-security", PEER_SECURITY),
    ("socket-options", &[("reuse-port", "socket-reuse-port"), ("reuse-address", "socket-reuse-address")]),
    ("discovery-config", DISCOVERY),
];

const DISCOVERY: Names<'static> = &[
    ("token", "discovery-token"),
    ("client.endpoints", "discovery-endpoints"),
    ("client.dial-timeout", "discovery-dial-timeout"),
    ("client.request-timeout", "discovery-request-timeout"),
    ("client.keepalive-time", "discovery-keepalive-time"),
    ("client.keepalive-timeout", "discovery-keepalive-timeout"),
    ("client.secure.insecure-transport", "discovery-insecure-transport"),
    ("client.secure.insecure-skip-tls-verify", "discovery-insecure-skip-tls-verify"),
    ("client.secure.cert", "discovery-cert"),
    ("client.secure.key", "discovery-key"),
    ("client.secure.cacert", "discovery-cacert"),
    ("client.auth.username", "discovery-user"),
    ("client.auth.password", "discovery-password"),
];

const CLIENT_SECURITY: Names<'static> = &[
    ("cert-file", "cert-file"),
    ("key-file", "key-file"),
    ("client-cert-file", "client-cert-file"),
    ("client-key-file", "client-key-file"),
    ("client-cert-auth", "client-cert-auth"),
    ("trusted-ca-file", "trusted-ca-file"),
    ("crl-file", "client-crl-file"),
    ("auto-tls", "auto-tls"),
    ("allowed-hostname", "client-cert-allowed-hostname"),
];

const PEER_SECURITY: Names<'static> = &[
    ("cert-file", "peer-cert-file"),
    ("key-file", "peer-key-file"),
    ("client-cert-file", "peer-client-cert-file"),
    ("client-key-file", "peer-client-key-file"),
    ("client-cert-auth", "peer-client-cert-auth"),
    ("trusted-ca-file", "peer-trusted-ca-file"),
    ("crl-file", "peer-crl-file"),
    ("auto-tls", "peer-auto-tls"),
    ("allowed-cn", "peer-cert-allowed-cn"),
    ("allowed-hostname", "peer-cert-allowed-hostname"),
    ("skip-client-san-verification", "peer-skip-client-san-verification"),
];
