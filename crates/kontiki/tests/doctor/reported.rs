//! Problems that need root, broken hardware or days. A proxy in front of a real member writes them into its responses.

use std::time::Duration;

use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::{TcpListener, TcpStream};
use tokio::task::JoinSet;

use super::{finds, hammer, until};
use crate::support::Cluster;

/// What the proxy changes.
#[derive(Clone, Copy, Default)]
struct Lies {
    /// New values for the header `date` and for metrics. `*` stands for any text in the beginning of a line.
    lines: &'static [(&'static str, &'static str)],
    /// True if `/debug/traffic` does not exist, as in etcd.
    is_old: bool,
    /// True if `/metrics` fails.
    hides_metrics: bool,
    /// For each response to a request for the status.
    delay: Duration,
}

/// Starts a cluster whose first member is reached only through a proxy. Returns the flag with the proxy's address.
async fn behind_proxy(members: usize, lies: Lies) -> (Cluster, String, JoinSet<()>) {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let url = format!("http://{}", listener.local_addr().unwrap());
    let mut cluster = Cluster::prepare(members, &[]);
    cluster.add_flag(0, format!("--advertise-client-urls={url}"));
    cluster.start_all().await;
    let (port, mut proxy) = (cluster.client_port(0), JoinSet::new());
    proxy.spawn(async move {
        while let Ok((client, _)) = listener.accept().await {
            tokio::spawn(pass_on(client, port, lies));
        }
    });
    (cluster, format!("--endpoints={url}"), proxy)
}

async fn pass_on(mut client: TcpStream, port: u16, lies: Lies) -> std::io::Result<()> {
    let mut member = TcpStream::connect(("127.0.0.1", port)).await?;
    let mut piece = vec![0; 1 << 16];
    let length = client.read(&mut piece).await?;
    if piece.starts_with(b"PRI") {
        member.write_all(&piece[..length]).await?;
        let ((mut requests, mut to_client), (mut responses, mut to_member)) = (client.split(), member.split());
        let back = async {
            while let length @ 1.. = responses.read(&mut piece).await? {
                // Only a status is delayed, to keep the test short. It has the version of the API in it.
                if piece[..length].windows(4).any(|bytes| bytes == b"\x12\x053.") {
                    tokio::time::sleep(lies.delay).await;
                }
                to_client.write_all(&piece[..length]).await?;
            }
            Ok(())
        };
        return tokio::select! { ended = back => ended, ended = tokio::io::copy(&mut requests, &mut to_member) => ended.map(drop) };
    }
    if lies.is_old && piece.starts_with(b"POST /debug/traffic")
        || lies.hides_metrics && piece.starts_with(b"GET /metrics")
    {
        return client.write_all(b"HTTP/1.1 404 Not Found\r\n\r\n").await;
    }
    member.write_all(&piece[..length]).await?;
    let mut response = String::new();
    member.read_to_string(&mut response).await?;
    let fits = |line: &str, pattern: &str| {
        let (beginning, later) = pattern.split_once('*').unwrap_or((pattern, ""));
        line.starts_with(beginning) && line.contains(later)
    };
    let change = |line: &str| match lies.lines.iter().find(|(pattern, _)| fits(line, pattern)) {
        Some((_, value)) => format!("{} {value}\n", line.split(' ').next().unwrap()),
        None => line.to_owned(),
    };
    let changed: String =
        response.split_inclusive('\n').filter(|line| !line.starts_with("content-length")).map(change).collect();
    client.write_all(changed.as_bytes()).await
}

#[tokio::test]
async fn what_a_member_reports_about_itself() {
    let lines = &[
        ("date: ", "Sun, 06 Nov 1994 08:49:37 GMT\r"),
        ("etcd_disk_wal_fsync_duration_seconds_bucket{le=\"8.192\"} ", "9000"),
        ("etcd_disk_wal_fsync_duration_seconds_bucket{le=\"+Inf\"} ", "9000"),
        ("etcd_server_leader_changes_seen_total ", "40"),
        ("etcd_debugging_mvcc_slow_watcher_total ", "300"),
        ("etcd_debugging_mvcc_watcher_total ", "50000"),
        ("kontiki_disk_full ", "1"),
        ("kontiki_disk_stalled ", "1"),
        ("kontiki_mended_total ", "2"),
        ("kontiki_backup_interval_seconds ", "3600"),
        ("kontiki_backup_last_success_timestamp_seconds ", "1.7e+09"),
        ("kontiki_backup_failures_total ", "12"),
        ("kontiki_backup_changes_pending_seconds ", "900"),
    ];
    let (_cluster, endpoint, _proxy) = behind_proxy(1, Lies { lines, ..Lies::default() }).await;
    let wanted = [
        ("disk-full", "m0"),
        ("disk-stalled", "m0"),
        ("backup-old", "days old"),
        ("backup-failing", "12"),
        ("backup-behind", "15 minutes"),
        ("slow-disk", "above 4.1 s"),
        ("leader-changes", "40"),
        ("clock-skew", "days behind"),
        ("slow-watchers", "300"),
        ("damage-repaired", "m0"),
        ("many-watches", "50000"),
    ];
    let report = finds(&[&endpoint], &wanted).await;
    let order: Vec<&str> = report.ids().into_iter().filter(|id| wanted.iter().any(|(known, _)| known == id)).collect();
    assert_eq!(order, wanted.map(|(id, _)| id), "the most urgent one is first");
}

#[tokio::test]
async fn a_member_whose_metrics_cannot_be_read_is_a_finding() {
    let (_cluster, endpoint, _proxy) = behind_proxy(1, Lies { hides_metrics: true, ..Lies::default() }).await;
    let report = finds(&[&endpoint], &[("cannot-check", "cannot read the member's metrics")]).await;
    assert!(!report.did_not_check("no member is configured"), "{report:?}");
}

#[tokio::test]
async fn a_slow_member() {
    let (_cluster, endpoint, _proxy) =
        behind_proxy(1, Lies { delay: Duration::from_millis(520), ..Lies::default() }).await;
    finds(&[&endpoint, "--command-timeout=20s", "--scan-time=0"], &[("slow-member", "m0")]).await;
}

#[tokio::test]
async fn an_older_member_that_counts_no_keys_and_has_bad_links() {
    let lines = &[
        ("etcd_network_active_peers{", "0"),
        ("etcd_network_peer_round_trip_time_seconds_bucket*+Inf", "50"),
        ("etcd_network_peer_round_trip_time_seconds_bucket", "0"),
    ];
    let (cluster, endpoint, _proxy) = behind_proxy(3, Lies { lines, is_old: true, ..Lies::default() }).await;
    let _clients = hammer(&cluster, "counter", "1");
    until(&[&endpoint], |report| {
        report.find("versions-differ", "m0: Kontiki (an early version)").is_some()
            && report.find("hot-key", "\"counter\" is written").is_some()
            && report.find("peer-link-down", "m0 has no connection to m1").is_some()
            && report.find("slow-network", "from m0 to m2").is_some()
            && report.did_not_check("frequently read keys on m0")
    })
    .await;
}
