//! Stalls each background duty of the etcd store, and watches health and the metrics change, and change back.

use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

use kontiki_api::rpc::maintenance_client::MaintenanceClient;
use kontiki_api::rpc::{AlarmRequest, AlarmType, alarm_request::AlarmAction};

use crate::guarantees::authority::{Authority, replace};
use crate::support::{Cluster, PATIENCE, free_ports, http_get, run, wait_for};

const DAY: Duration = Duration::from_secs(86_400);

/// The output of a command at the first member.
fn command(cluster: &Cluster, line: &str) -> Result<String, String> {
    let endpoints = format!("--endpoints={}", cluster.client_url(0));
    let words: Vec<&str> = line.split(' ').chain([endpoints.as_str()]).collect();
    let (status, out, error) = run(cluster.directory(), &words);
    if status.success() { Ok(out) } else { Err(out + &error) }
}

async fn succeeds(cluster: &Cluster, line: &str) {
    wait_for(async || command(cluster, line)).await;
}

async fn has_samples(cluster: &Cluster, samples: &[&str]) -> Result<(), String> {
    let page = http_get(cluster.client_port(0), "/metrics").await.unwrap();
    if samples.iter().all(|sample| page.lines().any(|line| line == *sample)) {
        return Ok(());
    }
    let related: Vec<_> =
        page.lines().filter(|it| it.starts_with("kontiki_duty") || it.starts_with("kontiki_c")).collect();
    Err(format!("expected {samples:?} in {related:#?}\n{:?}", command(cluster, "ctl status")))
}

async fn is_on_time(cluster: &Cluster, duty: &str) {
    let sample = format!("kontiki_duty_overdue{{duty=\"{duty}\"}} 0");
    wait_for(async || has_samples(cluster, &[&sample, "kontiki_cluster_state{state=\"healthy\"} 1"]).await).await;
    succeeds(cluster, "ctl status").await;
}

/// Waits for the documented number of seconds, and for as long as a busy machine may add.
async fn becomes_overdue(cluster: &Cluster, duty: &str, seconds: u64, cause: &str) {
    let deadline = Instant::now() + Duration::from_secs(seconds) + PATIENCE;
    let sample = format!("kontiki_duty_overdue{{duty=\"{duty}\"}} 1");
    while let Err(why) = has_samples(cluster, &[&sample, "kontiki_cluster_state{state=\"healthy\"} 0"]).await {
        assert!(Instant::now() < deadline, "{why}");
        tokio::time::sleep(Duration::from_secs(2)).await;
    }
    wait_for(async || match command(cluster, "ctl status") {
        Err(report) if report.lines().any(|line| line.contains("is overdue")) && unwrapped(&report).contains(cause) => {
            Ok(())
        }
        other => Err(format!("expected {cause:?} in {other:?}")),
    })
    .await;
}

fn unwrapped(text: &str) -> String {
    text.split_whitespace().collect::<Vec<_>>().join(" ")
}

async fn with_backups() -> Cluster {
    let mut cluster = Cluster::prepare(1, &["--backup-interval=2s", "--backup-changes-interval=500ms"]);
    let backups = cluster.directory().join("backups");
    std::fs::create_dir(&backups).unwrap();
    cluster.add_flag(0, format!("--backup-to={}", backups.display()));
    cluster.start_all().await;
    cluster
}

#[tokio::test]
async fn a_broken_destination_stalls_backups_and_the_change_log() {
    let cluster = with_backups().await;
    cluster.wait_logged(0, "saved and verified a backup").await;
    is_on_time(&cluster, "backup").await;

    let backups = cluster.directory().join("backups");
    cluster.pause(0);
    std::fs::rename(&backups, cluster.directory().join("unmounted")).unwrap();
    std::fs::write(&backups, "").unwrap();
    cluster.resume(0);
    succeeds(&cluster, "ctl put key value").await;
    becomes_overdue(&cluster, "change-log", 31, "directory").await;
    becomes_overdue(&cluster, "backup", 3, "the scheduled backup is overdue").await;
    assert!(command(&cluster, "doctor").unwrap_err().contains("duty-overdue"));
    // Probes and etcd's own tools must not conclude that the member is broken.
    wait_for(async || cluster.is_healthy(0).await.then_some(()).ok_or("/health fails".to_owned())).await;
    let status = wait_for(async || cluster.status(0).await.ok_or("no status".to_owned())).await;
    assert!(!status.errors.concat().contains("overdue"), "{status:?}");

    cluster.pause(0);
    std::fs::remove_file(&backups).unwrap();
    std::fs::rename(cluster.directory().join("unmounted"), &backups).unwrap();
    cluster.resume(0);
    is_on_time(&cluster, "backup").await;
    is_on_time(&cluster, "change-log").await;
}

#[tokio::test]
async fn a_takeover_does_not_hide_a_broken_destination() {
    let mut cluster = with_backups().await;
    cluster.wait_logged(0, "saved and verified a backup").await;
    cluster.kill(0);
    let backups = cluster.directory().join("backups");
    std::fs::remove_dir_all(&backups).unwrap();
    std::fs::write(&backups, "").unwrap();
    cluster.start_all().await;

    // A member whose attempts have not failed gets more than 30 seconds.
    let started = SystemTime::now().duration_since(UNIX_EPOCH).unwrap().as_secs_f64();
    wait_for(async || {
        let page = http_get(cluster.client_port(0), "/metrics").await.unwrap();
        let sample = "kontiki_duty_due_timestamp_seconds{duty=\"change-log\"} ";
        let due = page.lines().find_map(|line| line.strip_prefix(sample)?.parse::<f64>().ok());
        due.filter(|due| *due < started + 20.0).ok_or(format!("due at {due:?}, started at {started}"))
    })
    .await;
    becomes_overdue(&cluster, "change-log", 10, "directory").await;
}

#[tokio::test]
async fn the_stalled_backups_of_one_tenant_are_named_but_not_shown_to_other_tenants() {
    let cluster = with_backups().await;
    let blocked = cluster.directory().join("backups/tenants/shop");
    std::fs::create_dir_all(blocked.parent().unwrap()).unwrap();
    std::fs::write(&blocked, "").unwrap();
    for line in ["tenant create shop", "tenant create bank", "ctl put key value --tenant=shop"] {
        succeeds(&cluster, line).await;
    }
    becomes_overdue(&cluster, "change-log", 31, "for tenant shop").await;
    becomes_overdue(&cluster, "backup", 8, "for tenant shop").await;
    succeeds(&cluster, "ctl status --tenant=bank").await;

    std::fs::remove_file(&blocked).unwrap();
    is_on_time(&cluster, "backup").await;
}

#[tokio::test]
async fn an_alarm_stalls_automatic_compaction() {
    let cluster = Cluster::start(1, &["--auto-compaction-retention=10s"]).await;
    is_on_time(&cluster, "compaction").await;
    succeeds(&cluster, "ctl put key value").await;
    let alarm = AlarmRequest { action: AlarmAction::Activate.into(), member_id: 1, alarm: AlarmType::Corrupt.into() };
    MaintenanceClient::new(cluster.channel(0)).alarm(alarm).await.unwrap();
    becomes_overdue(&cluster, "compaction", 80, "corrupt cluster").await;

    succeeds(&cluster, "ctl alarm disarm").await;
    is_on_time(&cluster, "compaction").await;
}

#[cfg(target_os = "linux")]
#[tokio::test]
async fn a_read_that_hangs_stalls_the_scrub() {
    let mut cluster = Cluster::prepare(1, &[]);
    let machine = cluster.directory().to_owned();
    crate::support::build_trouble(&machine.join("trouble.so"));
    cluster.set_variable(0, "LD_PRELOAD", machine.join("trouble.so"));
    cluster.set_variable(0, "MACHINE", machine.clone());
    std::fs::write(machine.join("hung-scrub"), "").unwrap();
    cluster.start_all().await;
    // If a checkpoint is the first to read, it holds up the scrub, and has more time.
    becomes_overdue(&cluster, "scrub", 400, "the background scrub is overdue").await;

    std::fs::remove_file(machine.join("hung-scrub")).unwrap();
    is_on_time(&cluster, "scrub").await;
}

#[tokio::test]
async fn the_survivor_of_a_forced_recovery_is_degraded_unless_it_is_meant_to_stay_alone() {
    let mut cluster = Cluster::start(3, &[]).await;
    is_on_time(&cluster, "re-replication").await;
    let flags = cluster.flags(0);
    (0..3).for_each(|index| cluster.kill(index));
    cluster.add_flag(0, "--force-new-cluster".to_owned());
    cluster.start_member(0).await;
    becomes_overdue(&cluster, "re-replication", 0, "only 1 of the 3 voting members").await;

    cluster.kill(0);
    cluster.set_flags(0, flags);
    cluster.start_member(0).await;
    becomes_overdue(&cluster, "re-replication", 0, "after its forced recovery").await;

    cluster.kill(0);
    cluster.add_flag(0, "--expected-voters=1".to_owned());
    cluster.start_member(0).await;
    is_on_time(&cluster, "re-replication").await;
}

#[tokio::test]
async fn the_certificate_in_use_is_overdue_before_it_expires_and_until_a_renewal_has_loaded() {
    let mut cluster = Cluster::prepare(1, &[]);
    let own = cluster.directory().join("own");
    let authority = Authority::new("current");
    let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap();
    let issue = |age, end| authority.issue_between("member", "127.0.0.1", &own, now - age, end);
    let path = |ending| own.with_extension(ending).display().to_string();

    // A retired certificate in the CA bundle does not count, nor does a short lifetime.
    Authority::new("retired").issue_between("old", "127.0.0.1", &own, now - 9 * DAY, now - DAY);
    replace(&own.with_extension("ca"), &(std::fs::read_to_string(path("crt")).unwrap() + &authority.pem));
    issue(DAY, now + DAY);
    let urls = format!("{},https://127.0.0.1:{}", cluster.client_url(0), free_ports(1)[0]);
    cluster.add_flag(0, format!("--listen-client-urls={urls}"));
    for (flag, ending) in [("cert-file", "crt"), ("key-file", "key"), ("trusted-ca-file", "ca")] {
        cluster.add_flag(0, format!("--{flag}={}", path(ending)));
    }
    cluster.start_all().await;
    is_on_time(&cluster, "certificates").await;
    let labels = format!("use=\"cert-file\",file=\"{}\"", path("crt"));
    let expiry = format!("kontiki_certificate_expiry_timestamp_seconds{{{labels}}} {}", (now + DAY).as_secs());
    has_samples(&cluster, &[&expiry]).await.unwrap();

    issue(360 * DAY, now + 5 * DAY);
    becomes_overdue(&cluster, "certificates", 0, "expires in 5 days").await;
    issue(360 * DAY, now - 3 * DAY);
    becomes_overdue(&cluster, "certificates", 0, "expired 3 days ago").await;

    let renewed = cluster.directory().join("renewed");
    authority.issue_as("member", "127.0.0.1", &renewed);
    std::fs::rename(renewed.with_extension("crt"), path("crt")).unwrap();
    becomes_overdue(&cluster, "certificates", 0, "does not match the private key").await;
    std::fs::rename(renewed.with_extension("key"), path("key")).unwrap();
    is_on_time(&cluster, "certificates").await;
}

/// A new background task fails this test until somebody has decided how an operator learns that it has stopped.
#[test]
fn every_background_task_has_a_duty_or_fails_visibly() {
    let without_duty = [
        ("alarms", "the alarm stays active"),
        ("configuration", "the membership request times out"),
        ("connections", "health reports the missing connection"),
        ("foreign_members", "it only reports alarms"),
        ("leader_log", "it only logs what the metrics also show"),
        ("naming", "backups continue in the directory without a lineage"),
        ("priority", "the member keeps its former priority, and a refusal is logged"),
        ("publishing", "health reports a member that has never started"),
        ("removal", "the removed member reports that it has no leader"),
        ("renewals", "keep-alive requests time out"),
    ];
    let upkeep = std::path::Path::new(env!("CARGO_MANIFEST_DIR")).join("../store/src/upkeep");
    let files = upkeep.read_dir().unwrap().map(|entry| entry.unwrap().path()).filter(|path| path.is_file());
    let untracked = files.filter(|path| !std::fs::read_to_string(path).unwrap().contains(".progressed("));
    let mut names: Vec<_> = untracked.map(|path| path.file_stem().unwrap().to_str().unwrap().to_owned()).collect();
    names.sort();
    assert_eq!(names, without_duty.map(|(name, _)| name), "see \"Add a background task\" in CONTRIBUTING.md");
}
