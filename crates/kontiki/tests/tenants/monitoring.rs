//! Metrics and commands cover all tenants, or say that they do not.

use std::collections::BTreeMap;

use kontiki_lab_processes::tenants::populate;

use super::{Site, put};
use crate::support::{http_get, run, told, until, wait_for};

const ALL: &str = "/metrics?verdict=no&tenants=all";
const TOP: &str = "/metrics?verdict=no";
const LAG: &str = "kontiki_tenant_backup_lag_seconds";
const TAKEN: &str = "kontiki_tenant_backup_last_success_timestamp_seconds";

/// The value of a metric for each tenant that a member lists.
async fn scrape(site: &Site, at: usize, path: &str, metric: &str) -> BTreeMap<String, f64> {
    let text = http_get(site.cluster.client_port(at), path).await.unwrap();
    let sample = |line: &str| {
        let (tenant, value) = line.strip_prefix(metric)?.strip_prefix("{tenant=\"")?.split_once("\"} ")?;
        Some((tenant.to_owned(), value.parse().unwrap()))
    };
    text.lines().filter_map(sample).collect()
}

/// Waits until the value of a metric for the tenant `shop` passes a test, and returns it.
async fn until_shop(site: &Site, metric: &str, holds: impl Fn(f64) -> bool) -> f64 {
    wait_for(async || {
        let values = scrape(site, 0, TOP, metric).await;
        values.get("shop").copied().filter(|value| holds(*value)).ok_or_else(|| format!("{metric}: {values:?}"))
    })
    .await
}

#[tokio::test(flavor = "multi_thread")]
async fn one_scrape_has_every_tenant_and_opens_none() {
    let mut site = Site::start(1, &["--tenant-idle-timeout=1s"]).await;
    let names: Vec<String> = (0..14).map(|number| format!("t{number}")).collect();
    populate(&site.cluster.client_url(0), &names).await.unwrap();
    for name in &names[..11] {
        site.told(&format!("ctl --tenant {name} put large {}", "x".repeat(100_000)));
    }
    site.told("tenant set t13 --quota 64KiB");
    let requests = scrape(&site, 0, ALL, "kontiki_tenant_requests_total").await;
    assert!(requests.len() == 14 && requests.values().all(|count| *count >= 1.0), "{requests:?}");
    assert_eq!(scrape(&site, 0, ALL, "kontiki_tenant_delayed_requests_total").await.len(), 14);
    assert!(site.metric(0, "kontiki_tenants_wal_fsync_duration_seconds_count").await.unwrap() > 0.0);

    let own = http_get(site.cluster.client_port(0), &format!("/tenants/t0/etcd{ALL}")).await.unwrap();
    assert!(own.contains("\netcd_server_has_leader 1") && !own.contains("tenant=\""), "{own}");
    let refused = http_get(site.cluster.client_port(0), "/metrics?tenants=every").await.unwrap();
    assert!(refused.starts_with("HTTP/1.1 400"), "{refused}");

    let are_dormant = async |site: &Site| {
        let figures = (site.metric(0, "kontiki_tenants").await, site.metric(0, "kontiki_tenants_open").await);
        if figures == (Some(14.0), Some(0.0)) { Ok(()) } else { Err(format!("{figures:?}")) }
    };
    wait_for(async || are_dormant(&site).await).await;
    site.cluster.terminate(0).await;
    site.cluster.start_member(0).await;
    wait_for(async || are_dormant(&site).await).await;
    let sizes = scrape(&site, 0, ALL, "kontiki_tenant_size_bytes").await;
    assert!(sizes.len() == 14 && sizes["t0"] > 100_000.0, "{sizes:?}");
    assert_eq!(scrape(&site, 0, ALL, "kontiki_tenant_quota_bytes").await.len(), 14);
    // It is not among the largest, but it is the closest to its quota.
    let quotas = scrape(&site, 0, TOP, "kontiki_tenant_quota_bytes").await;
    assert!(quotas.len() < 14 && quotas["t13"] == 65_536.0, "{quotas:?}");
    assert_eq!(are_dormant(&site).await, Ok(()));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_backup_lags_only_while_it_lacks_changes() {
    let destination = tempfile::tempdir().unwrap();
    let flag = format!("--backup-to={}", destination.path().display());
    let mut site = Site::start(1, &[&flag, "--backup-interval=1s"]).await;
    site.told("tenant create shop");
    site.told("ctl --tenant shop put key 1");
    until_shop(&site, LAG, |lag| lag == 0.0).await;
    let first = until_shop(&site, TAKEN, |taken| taken > 0.0).await;

    // A file in place of the tenant's directory makes its backups fail.
    let directory = destination.path().join("tenants/shop");
    let aside = destination.path().join("aside");
    std::fs::rename(&directory, &aside).unwrap();
    std::fs::write(&directory, "").unwrap();
    site.told("ctl --tenant shop put key 2");
    until_shop(&site, LAG, |lag| lag > 2.0).await;
    site.cluster.terminate(0).await;
    std::fs::remove_file(&directory).unwrap();
    std::fs::rename(&aside, &directory).unwrap();
    site.cluster.start_member(0).await;
    let second = until_shop(&site, TAKEN, |taken| taken > first).await;
    until_shop(&site, LAG, |lag| lag == 0.0).await;

    // No backup is due after this restart, so the time can only come from the destination.
    site.cluster.terminate(0).await;
    let flags = site.cluster.flags(0).into_iter().map(|flag| flag.replace("interval=1s", "interval=1h"));
    site.cluster.set_flags(0, flags.collect());
    site.cluster.start_member(0).await;
    until_shop(&site, TAKEN, |taken| taken >= second).await;
    assert_eq!(scrape(&site, 0, ALL, LAG).await["shop"], 0.0);
    assert!(site.told("tenant show shop").contains("(current)"));
}

#[tokio::test(flavor = "multi_thread")]
async fn list_and_show_add_up_all_members() {
    let destination = tempfile::tempdir().unwrap();
    let mut site = Site::start(3, &[&format!("--backup-to={}", destination.path().display())]).await;
    site.told("tenant create shop --port --requests-per-second 5");
    let shop = site.channel("shop", 2);
    site.flags = vec![format!("--endpoints={}", site.cluster.client_url(0))];
    wait_for(async || {
        futures_util::future::join_all((0..8).map(|_| put(&shop, "key", "value"))).await;
        let tenant = site.json("tenant list")["tenants"][0].clone();
        assert_eq!((&tenant["recent_requests"], &tenant["delayed_requests"]), (&0.into(), &0.into()));
        let total = |field: &str| tenant["all_members"][field].as_u64().unwrap();
        if total("recent_requests") > 0 && total("delayed_requests") > 0 { Ok(()) } else { Err(tenant.to_string()) }
    })
    .await;
    for endpoint in site.cluster.endpoints() {
        until("every member leads to the backup and the throttled requests", || {
            let shown = told(site.cluster.directory(), &["tenant", "show", "shop", "--endpoints", &endpoint]);
            shown.contains("Z (") && shown.contains("on all members") && !shown.contains(" 0 requests on")
        });
    }

    site.cluster.kill(2);
    until("the missing member is named", || {
        let (status, out, error) = run(site.cluster.directory(), &site.words("tenant show shop"));
        status.success() && out.contains("on the responding members") && error.contains("no response from m2")
    });
}

#[cfg(target_os = "linux")]
#[tokio::test(flavor = "multi_thread")]
async fn a_stalled_disk_is_reported_although_only_a_tenant_writes() {
    let machine = tempfile::tempdir().unwrap();
    let library = machine.path().join("trouble.so");
    crate::support::build_trouble(&library);
    let mut site = Site::prepare(3, &[]);
    site.cluster.set_variable(2, "LD_PRELOAD", library);
    site.cluster.set_variable(2, "MACHINE", machine.path().to_owned());
    site.cluster.start_all().await;
    site.insists("tenant create shop");
    let status = || run(site.cluster.directory(), &site.words("ctl status")).1;
    until("the cluster is healthy", || status().contains("is healthy"));

    let hung = machine.path().join("hung-disk");
    std::fs::write(&hung, "").unwrap();
    site.insists("ctl --tenant shop put key value");
    until("the status names the disk", || status().contains("Check the disk of m2"));
    assert_eq!(site.metric(2, "kontiki_disk_stalled").await, Some(1.0));
    std::fs::remove_file(hung).unwrap();
    until("the cluster is healthy again", || status().contains("is healthy"));
}

#[tokio::test(flavor = "multi_thread")]
async fn commands_say_when_they_leave_out_tenants() {
    const NOTE: &str = "applies only to the default tenant";
    let mut site = Site::start(1, &[]).await;
    let output = |site: &Site, line: &str| {
        let (status, out, error) = run(site.cluster.directory(), &site.words(line));
        assert!(status.success() && !out.contains(NOTE), "{line}: {out}{error}");
        error
    };
    assert_eq!(output(&site, "ctl alarm list"), "");
    site.told("tenant create shop --port --quota 1MiB");
    site.told("ctl put key value");
    for command in ["alarm list", "defrag", "compaction 2", "endpoint status", "endpoint hashkv", "auth status"] {
        assert!(output(&site, &format!("ctl {command}")).contains(NOTE), "{command}");
    }
    for command in ["alarm list --tenant shop", "get key", "member list", "status"] {
        assert_eq!(output(&site, &format!("ctl {command}")), "", "{command}");
    }
    let own_port = site.url("shop", 0);
    until("a tenant's client learns nothing about other tenants", || {
        let (status, _, error) = run(site.cluster.directory(), &["ctl", "alarm", "list", "--endpoints", &own_port]);
        status.success() && error.is_empty()
    });

    let shop = site.channel("shop", 0);
    for number in 0.. {
        if site.metric(0, "kontiki_tenant_size_bytes{tenant=\"shop\"}").await.unwrap() > 850_000.0 {
            break;
        }
        put(&shop, &format!("key{number}"), vec![1; 20_000]).await.unwrap();
    }
    let (_, findings, _) = run(site.cluster.directory(), &site.words("doctor --scan-time=0"));
    assert!(findings.contains("80% of their quota: shop") && findings.contains("doctor --tenant NAME"), "{findings}");

    site.cluster.terminate(0).await;
    site.flags.clear();
    let dir = site.cluster.data_dir(0);
    assert!(output(&site, &format!("dump {}", dir.display())).contains(NOTE));
    assert!(output(&site, &format!("export etcd.db --data-dir {}", dir.display())).contains(NOTE));
    assert_eq!(output(&site, &format!("dump {} --tenant shop --log", dir.display())), "");
}
