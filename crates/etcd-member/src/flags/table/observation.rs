//! The rows of the flags for logs, metrics and traces.

use super::{differs, own, used};
use crate::flags::Flag;
use crate::flags::Kind::{Bool, Duration, List, Text, Unsigned};

pub(super) const LOGGING: &[Flag] = &[
    differs(
        "log-level",
        Text,
        "info",
        "Minimum level of log messages: debug, info, warn or error",
        "the levels panic, dpanic and fatal are treated as error",
    ),
    used(
        "log-format",
        Text,
        "json",
        "Log format: \"json\" for one JSON object per line, or \"console\" for human-readable text",
    ),
    used(
        "log-outputs",
        List,
        "default",
        "Comma-separated log destinations: stderr, stdout or file paths. \"default\" means stderr",
    ),
    own(
        "audit-log-file",
        Text,
        "",
        "File to which this member appends a JSON record of each write and administrative request that it serves, or \
         \"stdout\". The records contain no values or passwords",
    ),
    own(
        "audit-log-max-bytes",
        Unsigned,
        "1073741824",
        "Size at which the audit log is renamed to FILE.old, which replaces the previous one. 0 means no limit",
    ),
    own(
        "audit-log-prefixes",
        List,
        "",
        "Comma-separated key prefixes. If set, the audit log omits the writes to all other keys",
    ),
    used(
        "enable-log-rotation",
        Bool,
        "false",
        "Rotate the log file as configured by --log-rotation-config-json. Requires exactly one file path in \
         --log-outputs",
    ),
    differs(
        "log-rotation-config-json",
        Text,
        "{\"maxsize\": 100, \"maxage\": 0, \"maxbackups\": 0, \"localtime\": false, \"compress\": false}",
        "Log rotation settings, as a JSON object: maxsize is the size in megabytes at which the file is rotated, \
         maxage is the number of days to keep rotated files, and maxbackups is the number of rotated files to keep. \
         For maxage and maxbackups, 0 means no limit",
        "rotated files are always named in UTC and are never compressed; enabling localtime or compress only logs a \
         warning",
    ),
    used(
        "logger",
        Text,
        "zap",
        "Logging backend. The only supported value is \"zap\", which writes logs in etcd's format",
    ),
    used(
        "warning-unary-request-duration",
        Duration,
        "300ms",
        "Log a warning for each unary (non-streaming) request that takes longer than this duration. 0 disables the \
         warning",
    ),
    used(
        "warning-apply-duration",
        Duration,
        "100ms",
        "Log a warning when applying a request takes longer than this duration",
    ),
];

pub(super) const OBSERVE: &[Flag] = &[
    used(
        "metrics",
        Text,
        "basic",
        "Level of detail of /metrics: \"basic\", or \"extensive\" to add a latency histogram for each gRPC method",
    ),
    differs(
        "enable-distributed-tracing",
        Bool,
        "false",
        "Export OpenTelemetry traces to the collector at --distributed-tracing-address, using OTLP over gRPC",
        "each gRPC request produces a single span; there are no spans for JSON gateway requests or for the steps \
         within a request",
    ),
    used("distributed-tracing-address", Text, "localhost:4317", "Address of the OpenTelemetry collector, as HOST:PORT"),
    used(
        "distributed-tracing-service-name",
        Text,
        "etcd",
        "Service name reported in traces (the service.name attribute)",
    ),
    used(
        "distributed-tracing-instance-id",
        Text,
        "",
        "Identifier of this member in traces (the service.instance.id attribute)",
    ),
    used(
        "distributed-tracing-sampling-rate",
        Unsigned,
        "0",
        "Number of requests per million to sample among those that carry no trace context. Requests that the client \
         has sampled are always traced",
    ),
];
