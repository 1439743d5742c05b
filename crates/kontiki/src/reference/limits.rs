//! The limits reference. Its template names the source of each value, in one of three forms:
//!
//! - `{{UNIT --FLAG}}`: the default of a flag of `kontiki server`;
//! - `{{UNIT FILE NAME}}`: a constant in a file below `crates/`;
//! - `{{UNIT NAME}}`: one of the exported defaults in [`exported`].

use kontiki_etcd_member::flags;

use super::{page, source};

const TEMPLATE: &str = include_str!("templates/limits.md.in");

fn limit(placeholder: &str) -> String {
    let words: Vec<&str> = placeholder.split(' ').collect();
    let value = match words[..] {
        [_, file, name] => source::constant(&format!("crates/{file}"), name),
        [_, name] => match name.strip_prefix("--") {
            Some(flag) => server_default(flag),
            None => exported(name),
        },
        _ => panic!("invalid placeholder {placeholder}"),
    };
    match words[0] {
        "count" => count(value),
        "bytes" => bytes(value),
        "seconds" => format!("{} s", count(value)),
        "milliseconds" => format!("{} ms", count(value)),
        other => panic!("unknown unit {other}"),
    }
}

fn server_default(name: &str) -> u64 {
    let flag = flags::find(name).unwrap_or_else(|| panic!("`kontiki server` has no flag --{name}"));
    flag.default.parse().unwrap_or_else(|_| panic!("the default of --{name} is not a number"))
}

fn exported(name: &str) -> u64 {
    let etcd = kontiki_server::ServerOptions::default();
    let tenant = kontiki_store::tenants::Limits::default();
    let sharded = kontiki_tikv::LIMITS;
    let settings = kontiki_shards::Settings::default();
    match name {
        "etcd.connections" => etcd.limits.connections_max as u64,
        "etcd.connections-per-address" => etcd.limits.connections_per_address_max as u64,
        "etcd.streams" => u64::from(etcd.streams_max),
        "etcd.first-request" => etcd.limits.first_words.as_secs(),
        "etcd.tls-handshake" => etcd.limits.tls_handshake.as_secs(),
        "tenant.requests" => u64::from(tenant.requests_per_second),
        "tenant.bytes" => tenant.bytes_per_second,
        "tenant.cpu" => u64::from(tenant.cpu_percent),
        "tenant.watches" => u64::from(tenant.watches),
        "sharded.connections" => sharded.connections_max as u64,
        "sharded.connections-per-address" => sharded.connections_per_address_max as u64,
        "sharded.first-request" => sharded.first_words.as_secs(),
        "sharded.range" => settings.range_bytes,
        "sharded.request-timeout" => settings.request_timeout.as_secs(),
        other => panic!("unknown default {other}"),
    }
}

/// A number with commas between the thousands.
fn count(value: u64) -> String {
    if value < 1000 { value.to_string() } else { format!("{},{:03}", count(value / 1000), value % 1000) }
}

/// A size in the largest unit of which it is a whole or a half multiple.
fn bytes(value: u64) -> String {
    const UNITS: [(&str, u64); 3] = [("GiB", 1 << 30), ("MiB", 1 << 20), ("KiB", 1 << 10)];
    for (name, unit) in UNITS {
        if value >= unit && value.is_multiple_of(unit / 2) {
            return format!("{} {name}", value as f64 / unit as f64);
        }
    }
    format!("{} bytes", count(value))
}

#[test]
fn the_page_has_the_values_of_the_code() {
    page::finish("docs/reference/limits.md", &page::fill(TEMPLATE, limit));
}

#[test]
fn values_are_written_exactly() {
    assert_eq!(count(999), "999");
    assert_eq!(count(1_000_024), "1,000,024");
    assert_eq!(bytes(72), "72 bytes");
    assert_eq!(bytes(1_572_864), "1.5 MiB");
    assert_eq!(bytes(2 << 30), "2 GiB");
    assert_eq!(bytes(1_025), "1,025 bytes");
}
