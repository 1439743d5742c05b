//! All flags that have an effect, one row for each: its type, its default, and what it does. Groups and order are those
//! of `--help`. Flags without effect are in `unused.rs`.

use super::Kind::{Bool, Duration, List, Signed, Text, Unsigned};
use super::{Effect, Flag, Kind, unused};

/// A flag that does the same as in etcd.
const fn used(name: &'static str, kind: Kind, default: &'static str, help: &'static str) -> Flag {
    Flag { name, kind, default, effect: Effect::Used, help }
}

/// A flag that does the same as in etcd, except for `how`.
const fn differs(name: &'static str, kind: Kind, default: &'static str, help: &'static str, how: &'static str) -> Flag {
    Flag { name, kind, default, effect: Effect::Differs(how), help }
}

/// A flag that etcd does not have. Without it, the member behaves like one of etcd.
const fn own(name: &'static str, kind: Kind, default: &'static str, help: &'static str) -> Flag {
    Flag { name, kind, default, effect: Effect::Own, help }
}

/// The groups of `--help`.
pub const GROUPS: &[(&str, &[Flag])] = &[
    ("Basics", BASICS),
    ("Addresses", ADDRESSES),
    ("Starting a new cluster, or joining one", BOOTSTRAP),
    ("Running a cluster", CLUSTER),
    ("Storage", STORAGE),
    ("Backups", BACKUPS),
    ("TLS for clients", CLIENT_TLS),
    ("TLS between members", PEER_TLS),
    ("TLS for both", TLS),
    ("Users and tokens", AUTH),
    ("Limits", LIMITS),
    ("HTTP and browsers", WEB),
    ("Logging", LOGGING),
    ("Metrics and tracing", OBSERVE),
    ("Discovery: find the members of a new cluster without --initial-cluster", DISCOVERY),
];

/// Flags that etcd 3.5 and 3.6 also accept with the prefix `experimental-`.
pub const EXPERIMENTAL_TWINS: &[&str] = &[
    "peer-skip-client-san-verification",
    "enable-distributed-tracing",
    "distributed-tracing-address",
    "distributed-tracing-service-name",
    "distributed-tracing-instance-id",
    "distributed-tracing-sampling-rate",
    "corrupt-check-time",
    "compact-hash-check-time",
    "compaction-batch-limit",
    "compaction-sleep-interval",
    "watch-progress-notify-interval",
    "downgrade-check-time",
    "warning-apply-duration",
    "warning-unary-request-duration",
    "memory-mlock",
    "bootstrap-defrag-threshold-megabytes",
    "snapshot-catchup-entries",
    "max-learners",
    "backend-bbolt-freelist-type",
];

/// Valid values of flags that accept only a few words, for shell completion.
pub const CHOICES: &[(&str, &[&str])] = &[
    ("initial-cluster-state", &["new", "existing"]),
    ("auto-compaction-mode", &["periodic", "revision"]),
    ("tls-min-version", &["TLS1.2", "TLS1.3"]),
    ("tls-max-version", &["TLS1.2", "TLS1.3"]),
    ("log-level", &["debug", "info", "warn", "error"]),
    ("log-format", &["json", "console"]),
    ("logger", &["zap"]),
    ("metrics", &["basic", "extensive"]),
    ("console", &["off", "read", "write"]),
];

/// A feature that `--feature-gates` switches.
#[derive(Clone, Copy, Debug)]
pub struct Gate {
    /// Its name in the flag.
    pub name: &'static str,
    /// Whether it is on by default.
    pub default: bool,
    /// Its stage in etcd, in capitals; empty for stable features.
    pub stage: &'static str,
    /// How it differs from etcd's; empty if it does not.
    pub differs: &'static str,
}

const fn gate(name: &'static str, default: bool, stage: &'static str, differs: &'static str) -> Gate {
    Gate { name, default, stage, differs }
}

/// Feature gates that etcd 3.6 and 3.7 know.
pub const FEATURE_GATES: &[Gate] = &[
    gate("AllAlpha", false, "ALPHA", ""),
    gate("AllBeta", false, "BETA", ""),
    gate("CompactHashCheck", false, "ALPHA", unused::COMPARED),
    gate("FastLeaseKeepAlive", true, "BETA", "there is only one way to keep leases alive"),
    gate("InitialCorruptCheck", false, "ALPHA", unused::COMPARED),
    gate("LeaseCheckpoint", false, "ALPHA", unused::LEASES),
    gate("LeaseCheckpointPersist", false, "ALPHA", unused::LEASES),
    gate("PriorityRequest", false, "ALPHA", "requests are limited by their size in bytes, all in the same way"),
    gate("SetMemberLocalAddr", false, "ALPHA", ""),
    gate("StopGRPCServiceOnDefrag", false, "ALPHA", "defragmentation does not interrupt the service"),
    gate("TxnModeWriteWithSharedBuffer", true, "BETA", "the storage engine has no such buffer"),
];

const BASICS: &[Flag] = &[
    used("name", Text, "default", "Name of this member, which must be different for every member of the cluster"),
    used("data-dir", Text, "", "Directory for the member's data. Without it: NAME.etcd in the current directory"),
    used("wal-dir", Text, "", "Directory for the write-ahead log, for example on another disk"),
    used(
        "config-file",
        Text,
        "",
        "Read the settings from this YAML or JSON file. Other flags and variables are then ignored",
    ),
];

const ADDRESSES: &[Flag] = &[
    used("listen-client-urls", List, "http://localhost:2379", "Addresses on which this member listens for clients"),
    used(
        "advertise-client-urls",
        List,
        "http://localhost:2379",
        "Addresses at which clients can reach this member; needed if --listen-client-urls is given",
    ),
    used("listen-peer-urls", List, "http://localhost:2380", "Addresses on which this member listens for other members"),
    used(
        "initial-advertise-peer-urls",
        List,
        "http://localhost:2380",
        "Addresses at which the other members can reach this one",
    ),
    used(
        "experimental-set-member-localaddr",
        Bool,
        "false",
        "Connect to other members from the first address in --initial-advertise-peer-urls; the same as \
         --feature-gates=SetMemberLocalAddr=true",
    ),
    used("listen-metrics-urls", List, "", "Additional addresses for /metrics, /health, /livez and /readyz"),
    used(
        "listen-client-http-urls",
        List,
        "",
        "Addresses for HTTP and JSON. The addresses of --listen-client-urls then serve gRPC only",
    ),
    differs(
        "socket-reuse-address",
        Bool,
        "false",
        "Allow listening on an address although connections to it have just ended",
        "this is always done",
    ),
];

const BOOTSTRAP: &[Flag] = &[
    used(
        "initial-cluster",
        Text,
        "default=http://localhost:2380",
        "All members of the cluster, as NAME=PEER-URL,NAME=PEER-URL,… Without it: this member alone",
    ),
    used("initial-cluster-state", Text, "new", "\"new\" to start a new cluster, \"existing\" to join a running one"),
    used(
        "initial-cluster-token",
        Text,
        "etcd-cluster",
        "A text that differs between clusters, so that they cannot mix",
    ),
    used(
        "force-new-cluster",
        Bool,
        "false",
        "Start a new cluster with this member's data and no other members. Only for when a majority of the members is \
         permanently lost",
    ),
];

const DISCOVERY: &[Flag] = &[
    used("discovery-srv", Text, "", "Domain whose SRV records list the members"),
    used("discovery-srv-name", Text, "", "Name of the cluster, if the domain has records of several"),
    used("discovery-endpoints", List, "", "Addresses of another cluster that keeps a list of the members"),
    used("discovery-token", Text, "", "Name of the new cluster in that list"),
    used("discovery-dial-timeout", Duration, "2s", "Longest time to connect to the other cluster"),
    used("discovery-request-timeout", Duration, "5s", "Longest time for a request to the other cluster"),
    used("discovery-keepalive-time", Duration, "2s", "Time without traffic after which the connection is checked"),
    used("discovery-keepalive-timeout", Duration, "6s", "Longest time for the response to such a check"),
    used(
        "discovery-insecure-transport",
        Bool,
        "true",
        "Connect without TLS if an address has neither http:// nor https://",
    ),
    used(
        "discovery-insecure-skip-tls-verify",
        Bool,
        "false",
        "Skip certificate verification of the other cluster. For tests only",
    ),
    used("discovery-cert", Text, "", "This member's client certificate for the other cluster"),
    used("discovery-key", Text, "", "Private key of that certificate"),
    used("discovery-cacert", Text, "", "Certificate authorities that the other cluster's certificate may come from"),
    used("discovery-user", Text, "", "User to log in as at the other cluster: NAME or NAME:PASSWORD"),
    used("discovery-password", Text, "", "Password of that user"),
];

const CLUSTER: &[Flag] = &[
    used("heartbeat-interval", Unsigned, "100", "Milliseconds between the heartbeats of the leader"),
    used("election-timeout", Unsigned, "1000", "Milliseconds without a heartbeat before a new leader is elected"),
    used("pre-vote", Bool, "true", "Before an election, ask the other members whether it could succeed"),
    used(
        "strict-reconfig-check",
        Bool,
        "true",
        "Refuse to add or remove a member if that could cost the cluster its quorum",
    ),
    used("max-learners", Unsigned, "1", "Largest number of learners (members without a vote)"),
    own("auto-promote-learners", Bool, "false", "Give learners a vote as soon as they have caught up with the leader"),
    differs(
        "feature-gates",
        List,
        "",
        "Features to turn on or off, as NAME=true,NAME=false,…",
        "names and values are checked and shown in the metrics, but only SetMemberLocalAddr changes what a member does",
    ),
];

const STORAGE: &[Flag] = &[
    used(
        "quota-backend-bytes",
        Signed,
        "0",
        "Largest size of the data in bytes; above it, writes are refused. 0 means 2 GiB, -1 means no limit",
    ),
    own(
        "auto-disarm-nospace",
        Bool,
        "false",
        "Accept writes again automatically when a tenth of the quota is free, without `alarm disarm`",
    ),
    used(
        "auto-compaction-mode",
        Text,
        "periodic",
        "Compact by time (\"periodic\") or by number of revisions (\"revision\")",
    ),
    used(
        "auto-compaction-retention",
        Text,
        "0",
        "History that compaction keeps: a time such as 30m, hours as a number, or a number of revisions. 0 compacts nothing",
    ),
    used(
        "snapshot-catchup-entries",
        Unsigned,
        "5000",
        "Number of log entries to keep for members that are disconnected for a short time",
    ),
];

const BACKUPS: &[Flag] = &[
    own("backup-to", Text, "", "Make backups in this folder, or in s3://BUCKET/PREFIX. Give it to all members"),
    own("backup-interval", Text, "1h", "Time between two backups"),
    own("backup-retention", Text, "7d", "How long backups and changes are kept. 0 keeps all"),
    own(
        "backup-changes-interval",
        Text,
        "5s",
        "How often the changes between backups are saved, so that any moment can be restored. 0 saves none",
    ),
    own(
        "backup-by",
        Text,
        "leader",
        "Who makes backups: the \"leader\", or \"all\" members if each has a folder of its own",
    ),
    own("backup-age-key-file", Text, "", "Encrypt the backups with the keys in this file, which age-keygen makes"),
    own("backup-s3-endpoint", Text, "", "URL of the storage. Without it: AWS_ENDPOINT_URL, or that of Amazon S3"),
    own("backup-s3-region", Text, "", "Region of the bucket. Without it: AWS_REGION, or us-east-1"),
    own(
        "backup-s3-style",
        Text,
        "auto",
        "Where the bucket's name is in a URL: path, host, or auto for host with Amazon S3 and path otherwise",
    ),
    own("backup-s3-ca-file", Text, "", "Certificate authorities of the storage. Without it: the system's"),
];

const CLIENT_TLS: &[Flag] = &[
    used("cert-file", Text, "", "Certificate for clients, with its chain"),
    used("key-file", Text, "", "Private key of that certificate"),
    used("trusted-ca-file", Text, "", "Certificate authorities that clients' certificates may come from"),
    used("client-cert-auth", Bool, "false", "Accept only clients with a certificate of a trusted authority"),
    used(
        "client-cert-allowed-hostname",
        List,
        "",
        "Accept only client certificates that contain one of these host names",
    ),
    used("client-crl-file", Text, "", "File with revoked client certificates (CRL)"),
    used("client-cert-file", Text, "", "Certificate for connections that this member opens to client addresses"),
    used("client-key-file", Text, "", "Private key of that certificate"),
    used("auto-tls", Bool, "false", "Create a self-signed certificate for the client addresses if none is given"),
];

const PEER_TLS: &[Flag] = &[
    used("peer-cert-file", Text, "", "Certificate of this member, with its chain"),
    used("peer-key-file", Text, "", "Private key of that certificate"),
    used("peer-trusted-ca-file", Text, "", "Certificate authorities that members' certificates may come from"),
    used("peer-client-cert-auth", Bool, "false", "Accept only members with a certificate of a trusted authority"),
    used("peer-cert-allowed-cn", List, "", "Accept only member certificates with one of these common names"),
    used(
        "peer-cert-allowed-hostname",
        List,
        "",
        "Accept only member certificates that contain one of these host names",
    ),
    used("peer-crl-file", Text, "", "File with revoked member certificates (CRL)"),
    used("peer-client-cert-file", Text, "", "Certificate for connections that this member opens to other members"),
    used("peer-client-key-file", Text, "", "Private key of that certificate"),
    used(
        "peer-skip-client-san-verification",
        Bool,
        "false",
        "Accept member certificates that do not contain the member's address",
    ),
    used("peer-auto-tls", Bool, "false", "Create a self-signed certificate for the peer addresses if none is given"),
];

const TLS: &[Flag] = &[
    used("tls-min-version", Text, "TLS1.2", "Oldest accepted TLS version: TLS1.2 or TLS1.3"),
    used("tls-max-version", Text, "", "Newest accepted TLS version: TLS1.2 or TLS1.3. Without it: the newest"),
    used("cipher-suites", List, "", "Cipher suites of TLS 1.2, by their Go names. Without it: all secure ones"),
    used(
        "self-signed-cert-validity",
        Unsigned,
        "1",
        "Years for which the certificates of --auto-tls and --peer-auto-tls are valid",
    ),
];

const AUTH: &[Flag] = &[
    used(
        "auth-token",
        Text,
        "simple",
        "Kind of tokens: simple, or jwt,pub-key=FILE,priv-key=FILE,sign-method=RS256,ttl=10m",
    ),
    used("auth-token-ttl", Unsigned, "300", "Seconds after which an unused simple token expires"),
    used("bcrypt-cost", Unsigned, "10", "Cost of hashing a password, from 4 to 31"),
];

const LIMITS: &[Flag] = &[
    used("max-request-bytes", Unsigned, "1572864", "Largest size of a request in bytes"),
    used("max-txn-ops", Unsigned, "128", "Largest number of operations in a transaction"),
    differs(
        "max-concurrent-streams",
        Unsigned,
        "4294967295",
        "Largest number of calls at the same time on one connection",
        "more than 16,384 count as 16,384",
    ),
    used(
        "grpc-keepalive-min-time",
        Duration,
        "5s",
        "Shortest time between the pings of a client; one that pings more often is disconnected",
    ),
    used("grpc-keepalive-interval", Duration, "2h", "Time between pings to an idle client. 0 sends none"),
    used("grpc-keepalive-timeout", Duration, "20s", "Longest time for the response to a ping"),
    used("watch-progress-notify-interval", Duration, "10m", "Time between progress reports to watches without events"),
];

const WEB: &[Flag] = &[
    used("enable-grpc-gateway", Bool, "true", "Serve JSON under /v3/"),
    own(
        "tenant-ports",
        Text,
        "",
        "Ports for tenants that have one of their own, such as 24000-24999. All members need a range",
    ),
    own(
        "tenant-memory",
        Text,
        "1GiB",
        "Memory for the data of all open tenants. Above it, idle ones become dormant early",
    ),
    own(
        "tenant-idle-timeout",
        Duration,
        "30s",
        "Time without a request or an open stream after which a tenant becomes dormant",
    ),
    own(
        "console",
        Text,
        "read",
        "Serve a page under /ui/ that shows the cluster: \"off\", \"read\", or \"write\" to add buttons that change it",
    ),
    differs(
        "cors",
        List,
        "*",
        "Origins of web pages that may read responses (CORS)",
        "requests from other pages that could change something get status 403 and are not carried out",
    ),
    used("host-whitelist", List, "*", "Host names that HTTP requests without TLS may use"),
    differs(
        "enable-pprof",
        Bool,
        "false",
        "Serve /debug/pprof/",
        "there are no profiles, because there is no Go runtime; the pages show the threads and their processor time",
    ),
];

const LOGGING: &[Flag] = &[
    differs(
        "log-level",
        Text,
        "info",
        "Lowest level of messages to log: debug, info, warn or error",
        "panic, dpanic and fatal mean error",
    ),
    used("log-format", Text, "json", "Format of log lines: json or console"),
    used("log-outputs", List, "default", "Where to log: stderr, stdout or paths of files"),
    used("enable-log-rotation", Bool, "false", "Start a new log file when the file of --log-outputs is full"),
    differs(
        "log-rotation-config-json",
        Text,
        "{\"maxsize\": 100, \"maxage\": 0, \"maxbackups\": 0, \"localtime\": false, \"compress\": false}",
        "Size of a log file in megabytes, and the age in days and number of old files to keep. 0 keeps all",
        "old files are named in UTC and not compressed; localtime and compress only cause a warning",
    ),
    used("logger", Text, "zap", "The logger. \"zap\", which writes lines in etcd's format, is the only choice"),
    used("warning-unary-request-duration", Duration, "300ms", "Log a warning for requests that take longer than this"),
    used("warning-apply-duration", Duration, "100ms", "Log a warning for requests that take longer than this to apply"),
];

const OBSERVE: &[Flag] = &[
    used("metrics", Text, "basic", "\"basic\", or \"extensive\" to add the duration of every kind of call"),
    differs(
        "enable-distributed-tracing",
        Bool,
        "false",
        "Send traces to a collector (OTLP over gRPC)",
        "calls over gRPC become spans; calls over JSON, and the steps within a call, do not",
    ),
    used("distributed-tracing-address", Text, "localhost:4317", "Address of the collector"),
    used("distributed-tracing-service-name", Text, "etcd", "Name of the service in the traces"),
    used("distributed-tracing-instance-id", Text, "", "Name of this process in the traces"),
    used(
        "distributed-tracing-sampling-rate",
        Unsigned,
        "0",
        "Number of calls, out of a million, to trace although the client does not trace them",
    ),
];
