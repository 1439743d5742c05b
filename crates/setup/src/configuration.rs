//! The text of the members' configuration files and of the clients' profiles.

use std::fmt::Write as _;

use crate::cluster::{Cluster, MEMBER_COMMON_NAME, Store};
use crate::member::Member;

/// How a member gets into its cluster.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Start {
    Bootstrap,
    Join,
}

/// A YAML file.
#[derive(Default)]
struct Yaml(String);

impl Yaml {
    fn comment(&mut self, text: &str) {
        let gap = if self.0.is_empty() { "" } else { "\n" };
        let _ = writeln!(self.0, "{gap}# {text}");
    }

    fn section(&mut self, key: &str) {
        let _ = writeln!(self.0, "{key}:");
    }

    /// A value that is not plain text in YAML is written as a JSON string, which YAML reads as well.
    fn set(&mut self, key: &str, value: &str) {
        let is_plain = value.starts_with(|first: char| first.is_ascii_alphanumeric() || first == '/')
            && value.chars().all(|letter| letter.is_ascii_alphanumeric() || "/._-:,=".contains(letter))
            && !value.ends_with(':')
            && !value.eq_ignore_ascii_case("null");
        let value = if is_plain { value.to_owned() } else { serde_json::Value::from(value).to_string() };
        let _ = writeln!(self.0, "{key}: {value}");
    }
}

/// The configuration file of a member that is already listed in `cluster`.
pub fn of_member(cluster: &Cluster, member: &Member, zone: Option<&str>, start: Start) -> String {
    assert!(cluster.members.contains(member), "a member finds itself in the initial cluster");
    let mut file = Yaml::default();
    file.comment(&format!("Member {}. `kontiki {} --help` lists all options.", member.name, cluster.store.command()));
    file.set("data-dir", &cluster.data_dir_of(member));
    let directory = cluster.config_dir_of(member);
    match cluster.store {
        Store::Etcd => etcd_member(&mut file, cluster, member, &directory, start),
        Store::Sharded => sharded_store(&mut file, cluster, member, &directory, zone, start),
    }
    file.comment("Encrypted backups.");
    for (key, value) in &cluster.backups {
        file.set(key, value);
    }
    file.set("backup-age-key-file", &format!("{directory}/backup.key"));
    file.0
}

fn etcd_member(file: &mut Yaml, cluster: &Cluster, member: &Member, directory: &str, start: Start) {
    let url = |address: String| format!("https://{address}");
    file.set("name", &member.name);
    file.set("listen-client-urls", &url(member.listening(member.port)));
    file.set("advertise-client-urls", &url(member.advertised(member.port)));
    file.set("listen-peer-urls", &url(member.listening(member.peer_port())));
    file.set("initial-advertise-peer-urls", &url(member.advertised(member.peer_port())));
    file.set("listen-metrics-urls", &url(member.listening(member.metrics_port())));
    let peers = cluster.members.iter().map(|peer| format!("{}={}", peer.name, url(peer.advertised(peer.peer_port()))));
    file.set("initial-cluster", &peers.collect::<Vec<_>>().join(","));
    file.set("initial-cluster-token", &cluster.id);
    file.set("initial-cluster-state", if start == Start::Bootstrap { "new" } else { "existing" });

    file.comment("Keep one day of revision history. Kubernetes compacts its own history sooner.");
    file.set("auto-compaction-retention", "24h");

    file.comment("Mutual TLS, with separate CAs for clients and for members.");
    for (section, own, authority) in [("client", "server", "client-ca"), ("peer", "peer", "peer-ca")] {
        file.section(&format!("{section}-transport-security"));
        file.set("  cert-file", &format!("{directory}/{own}.crt"));
        file.set("  key-file", &format!("{directory}/{own}.key"));
        file.set("  trusted-ca-file", &format!("{directory}/{authority}.crt"));
        file.set("  client-cert-auth", "true");
    }

    file.comment("Every certificate that is not listed here is confined to its tenant, or rejected.");
    file.set("admin-cert-cn", &format!("{},{MEMBER_COMMON_NAME}", cluster.store.administrator()));
    file.set("enable-auth", "true");
    file.comment("Refuse requests that a proxy may have forwarded with an administrator's certificate.");
    file.set("require-channel-binding", "true");
}

fn sharded_store(
    file: &mut Yaml,
    cluster: &Cluster,
    member: &Member,
    directory: &str,
    zone: Option<&str>,
    start: Start,
) {
    file.set("listen", &member.listening(member.port));
    file.set("advertise", &member.advertised(member.port));
    file.set("peer-listen", &member.listening(member.peer_port()));
    file.set("peer-advertise", &member.advertised(member.peer_port()));
    // A store that is not in its own list never bootstraps a cluster.
    let contacts = cluster.members.iter().filter(|other| start == Start::Bootstrap || *other != member);
    if cluster.members.len() > 1 {
        file.set("join", &contacts.map(|other| other.advertised(other.port)).collect::<Vec<_>>().join(","));
    }
    if let Some(zone) = zone {
        file.set("zone", zone);
    }

    file.comment("Keep old versions for one day. No transaction or change feed can read further back.");
    file.set("gc-keep", "24h");

    file.comment("Mutual TLS, with separate CAs for clients and for stores.");
    for (prefix, own, authority) in [("", "server", "client-ca"), ("peer-", "peer", "peer-ca")] {
        file.set(&format!("{prefix}cert-file"), &format!("{directory}/{own}.crt"));
        file.set(&format!("{prefix}key-file"), &format!("{directory}/{own}.key"));
        file.set(&format!("{prefix}trusted-ca-file"), &format!("{directory}/{authority}.crt"));
    }

    file.comment("Every other client needs permissions from `kontiki ranges access grant`.");
    file.set("initial-admin", cluster.store.administrator());
}

/// A client's profile. Only the administrator's has the backups.
pub fn of_client(cluster: &Cluster, is_administrator: bool) -> String {
    let mut file = Yaml::default();
    file.comment("Use this file with --profile or KONTIKI_PROFILE. Relative paths start at its directory.");
    file.set("store", cluster.store.word());
    file.set("endpoints", &cluster.endpoints());
    file.set("cacert", "ca.crt");
    file.set("cert", "client.crt");
    file.set("key", "client.key");
    if is_administrator {
        for (key, value) in &cluster.backups {
            file.set(key, value);
        }
        file.set("backup-age-key-file", "backup.key");
    }
    file.0
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use kontiki_cli::settings::yaml::{Node, read};

    use super::*;

    #[test]
    fn every_value_is_read_back_as_it_was_given() {
        for value in ["/a/b", "a: b", "a #b", "[::1]:1", "a\nb: c", "null", "~", "", "a:", "\"", "*a", "/ü ", "\\"] {
            let mut file = Yaml::default();
            file.set("key", value);
            let Node::Map(entries) = read(&file.0).unwrap().root else { panic!("{}", file.0) };
            assert_eq!(entries.len(), 1, "{}", file.0);
            assert_eq!(entries[0].value, Node::Text(value.to_owned()), "{}", file.0);
        }
    }
}
