//! One command backs up a cluster with its tenants, one verifies the result, and one restores it.

use std::path::{Path, PathBuf};
use std::process::Command;

use serde_json::Value;

use super::Site;
use super::restores::{OFTEN, files, settings_files, until_saved, until_settings};
use crate::support::{refused, run, told, until};

/// Runs `backup restore --all` for a member that has not started yet.
fn restore(site: &Site, at: usize, destination: &Path, extra: &[&str]) -> Result<String, String> {
    let is_needed = |flag: &&String| {
        ["--name=", "--data-dir=", "--initial-", "--tenant-ports="].iter().any(|it| flag.starts_with(it))
    };
    let flags = site.cluster.arguments(at).to_vec();
    let flags = flags.iter().filter(is_needed);
    let command = ["backup", "restore", "--all", "--from", destination.to_str().unwrap()];
    let words: Vec<&str> = command.into_iter().chain(flags.map(String::as_str)).chain(extra.iter().copied()).collect();
    let (status, out, error) = run(site.cluster.directory(), &words);
    assert!(!error.contains("come from the same copy"), "these clusters have always recorded their history: {error}");
    if status.success() { Ok(out) } else { Err(error) }
}

fn cluster_id(report: &str) -> &str {
    report.split_once("of the new cluster ").unwrap().1.split(' ').next().unwrap()
}

#[tokio::test(flavor = "multi_thread")]
async fn a_manual_backup_brings_back_every_tenant_with_its_settings() {
    let directory = tempfile::tempdir().unwrap();
    let (destination, to) = (directory.path(), directory.path().display());
    let mut site = Site::start(3, &[]).await;
    site.insists("ctl put key default");
    for line in ["create shop --port --quota 5MiB", "create events --admit shop", "create gone", "delete gone"] {
        site.told(&format!("tenant {line}"));
    }
    site.insists("ctl --tenant events put key event");
    site.insists("ctl --tenant shop put key order");
    for line in ["user add root:shop-secret", "auth enable"] {
        site.told(&format!("ctl --tenant shop {line}"));
    }
    for line in ["user add root:secret", "user add guest:secret", "auth enable"] {
        site.told(&format!("ctl {line}"));
    }
    site.refuses(&format!("backup now --all --to {to} --user guest:secret"), "permission denied");
    site.flags.push("--user=root:secret".to_owned());
    let saved = site.json(&format!("backup now --all --to {to}"));
    assert_eq!(saved["tenants"].as_object().unwrap().keys().collect::<Vec<_>>(), ["events", "shop"]);
    told(destination, &["backup", "verify", "--all", "--from", "."]);
    let shop = site.json("tenant show shop");

    for at in 0..3 {
        site.cluster.kill(at);
        std::fs::remove_dir_all(site.cluster.data_dir(at)).unwrap();
    }
    let error = refused(destination, &["backup", "restore", "--all", "--from", "."]);
    assert!(error.contains("--tenant-ports") && !destination.join("default.etcd/member").exists(), "{error}");
    let reports = [0, 1, 2].map(|at| restore(&site, at, destination, &[]).unwrap());
    assert!(reports.iter().all(|report| cluster_id(report) == cluster_id(&reports[0])), "{reports:?}");
    site.cluster.start_all().await;

    assert_eq!(site.insists("ctl get key --print-value-only").trim(), "default");
    site.insists("tenant create later");
    let restored = site.json("tenant show shop");
    assert!(["port", "limits"].iter().all(|field| restored[field] == shop[field]) && restored["id"] != shop["id"]);
    assert_eq!(site.json("tenant show events")["admits"][0], "shop");
    site.refuses("tenant show gone", "gone");
    until("the cluster is healthy", || run(destination, &site.words("ctl status")).0.success());
    site.flags.pop();
    site.cluster.kill(0);
    assert_eq!(site.get("events", "key"), "event");
    site.insists("ctl --tenant events put key later");
    site.refuses("ctl --tenant shop get key", "user name is empty");
    assert_eq!(site.insists("ctl --tenant shop --user root:shop-secret get key --print-value-only").trim(), "order");
}

#[tokio::test(flavor = "multi_thread")]
async fn members_whose_tenants_differ_are_different_clusters_and_a_missing_tenant_restores_nothing() {
    let directory = tempfile::tempdir().unwrap();
    let destination = directory.path();
    let mut site = Site::start(1, &[&format!("--backup-to={}", destination.display()), OFTEN]).await;
    site.told("tenant create shop");
    site.told("tenant create other");
    until_settings(destination, |saved| saved["tenants"].as_array().unwrap().len() == 2);
    until_saved(&site, destination, "other");
    until_saved(&site, destination, "shop");
    let new = Site::prepare(3, &[]);
    let early = restore(&new, 0, destination, &[]).unwrap();
    site.told("ctl --tenant shop put key replayed");
    until_saved(&site, destination, "shop");
    site.cluster.kill(0);
    assert_ne!(cluster_id(&restore(&new, 1, destination, &[]).unwrap()), cluster_id(&early));

    std::fs::remove_dir_all(destination.join("tenants/other")).unwrap();
    let mut new = Site::prepare(1, &[]);
    assert!(restore(&new, 0, destination, &[]).unwrap_err().contains("--except other"));
    restore(&new, 0, destination, &["--except=other", "--bump-revision=1000", "--mark-compacted"]).unwrap();
    new.cluster.start_all().await;
    assert_eq!(new.get("shop", "key"), "replayed");
    assert_eq!(new.json("ctl --tenant shop get key")["header"]["revision"], 1002);
}

#[tokio::test(flavor = "multi_thread")]
async fn an_unreadable_directory_may_hide_a_tenant_so_nothing_is_restored() {
    let directory = tempfile::tempdir().unwrap();
    let destination = directory.path();
    let site = Site::start(1, &[]).await;
    site.told("tenant create shop");
    site.insists(&format!("backup now --all --to {}", destination.display()));
    let hidden = destination.join("tenants/hidden/4000000000000001-4000000000000001");
    std::fs::create_dir_all(&hidden).unwrap();
    // A link to itself is unreadable even for root.
    std::os::unix::fs::symlink("backups", hidden.join("backups")).unwrap();

    let new = Site::prepare(1, &[]);
    assert!(restore(&new, 0, destination, &[]).unwrap_err().contains("--assume-complete-settings"));
    assert!(restore(&new, 0, destination, &["--assume-complete-settings"]).unwrap().contains("Tenants restored: 1."));
    let running = Site::start(1, &[]).await;
    let all = format!("tenant restore --all --from {}", destination.display());
    running.refuses(&all, "--assume-complete-settings");
    running.insists(&format!("{all} --assume-complete-settings"));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_restored_cluster_begins_one_branch_for_each_tenant() {
    let (manual, scheduled) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
    let site = Site::start(1, &[]).await;
    site.told("tenant create shop");
    put_both(&site, "value");
    site.told(&format!("backup now --all --to {}", manual.path().display()));
    site.told(&format!("backup now --tenant shop --to {}", manual.path().display()));
    assert_eq!(std::fs::read_dir(manual.path().join("tenants/shop")).unwrap().count(), 1);

    let mut new = Site::prepare(1, &[&format!("--backup-to={}", scheduled.path().display()), OFTEN]);
    restore(&new, 0, manual.path(), &[]).unwrap();
    new.cluster.start_all().await;
    until_saved(&new, scheduled.path(), "shop");
    until_settings(scheduled.path(), |saved| saved["tenants"][0]["branch"].as_u64() > Some(0));
    assert_eq!(std::fs::read_dir(scheduled.path().join("tenants/shop")).unwrap().count(), 1);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_tenant_with_timelines_keeps_one_token_for_copies_that_have_none() {
    let directory = tempfile::tempdir().unwrap();
    let destination = directory.path();
    let mut site = Site::start(1, &[&format!("--backup-to={}", destination.display()), OFTEN]).await;
    site.told("tenant create shop");
    let mut issued = Vec::new();
    for value in ["first", "second", "third"] {
        site.insists(&format!("ctl --tenant shop put key {value}"));
        until_saved(&site, destination, "shop");
        issued.push(site.json("tenant show shop")["backup_tokens"]["issued"].clone());
        assert!(site.cluster.terminate(0).await.success());
        site.cluster.start_all().await;
    }
    assert_eq!(issued[1], issued[2]);

    let branch = std::fs::read_dir(destination.join("tenants/shop")).unwrap().next().unwrap().unwrap().path();
    let claims: Vec<_> = std::fs::read_dir(branch.join("claims")).unwrap().map(|it| it.unwrap().file_name()).collect();
    let nonces: Vec<_> = issued[2].as_array().unwrap().iter().map(|it| it["nonce"].as_u64().unwrap()).collect();
    let is_own =
        |claim: &std::ffi::OsString| nonces.iter().any(|it| claim.to_string_lossy().ends_with(&format!("{it:08x}")));
    let has_marker = claims.iter().any(|claim| claim.to_string_lossy().starts_with("ffffffffffffffff-"));
    assert!(has_marker && claims.iter().all(is_own), "{claims:?} {nonces:x?}");
    // Release 0.1.3 takes a backup without a token for its own.
    let files = std::fs::read_dir(branch.join("backups")).unwrap().map(|it| it.unwrap().path());
    let receipts = files.filter_map(|path| serde_json::from_slice::<Value>(&std::fs::read(path).ok()?).ok());
    let tokens: Vec<_> = receipts.map(|receipt| receipt["token"]["nonce"].as_u64()).collect();
    assert!(!tokens.is_empty() && tokens.iter().all(|it| it.is_some_and(|it| nonces.contains(&it))), "{tokens:x?}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_tenants_change_log_fills_the_gap_in_a_volume_that_comes_back() {
    let directory = tempfile::tempdir().unwrap();
    let (destination, aside) = (directory.path().join("backups"), directory.path().join("aside"));
    let from = destination.display();
    let site = Site::start(1, &[&format!("--backup-to={from}"), "--backup-changes-interval=1s"]).await;
    site.told("tenant create shop");
    let put = |value: &str| {
        site.insists(&format!("ctl --tenant shop put key {value}"));
        until_saved(&site, &destination, "shop");
    };
    put("first");
    put("second");
    site.cluster.pause(0);
    assert!(Command::new("cp").arg("-pR").args([&destination, &aside]).status().unwrap().success());
    site.cluster.resume(0);
    put("third");

    site.cluster.pause(0);
    std::fs::remove_dir_all(&destination).unwrap();
    std::fs::rename(&aside, &destination).unwrap();
    site.cluster.resume(0);
    put("fourth");
    site.told(&format!("tenant restore trial --from {from} --of shop --latest"));
    assert!(site.insists("ctl --tenant trial get key").contains("fourth"));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_copy_does_not_take_the_originals_later_changes_for_its_own() {
    let directory = tempfile::tempdir().unwrap();
    let (destination, from) = (directory.path(), directory.path().display());
    let original =
        Site::start(1, &[&format!("--backup-to={from}"), "--backup-changes-interval=1s", OUTLASTS_PAUSE]).await;
    original.told("tenant create shop");
    for value in ["first", "common"] {
        original.insists(&format!("ctl --tenant shop put key {value}"));
        until_saved(&original, destination, "shop");
    }
    let mut copy = Site::prepare(1, &[]);
    let identity = original.cluster.flags(0).into_iter().filter(|flag| flag.starts_with("--initial-"));
    identity.for_each(|flag| copy.cluster.add_flag(0, flag));
    std::fs::rename(snapshot_volume(&original), copy.cluster.data_dir(0)).unwrap();
    copy.cluster.start_all().await;

    original.insists("ctl --tenant shop put key original");
    until_saved(&original, destination, "shop");
    let restore = format!("tenant restore trial --from {from} --of shop --latest");
    copy.insists("ctl --tenant shop get key");
    copy.refuses(&restore, "--backup");
    // A number does not say whose backup the operator means.
    copy.refuses(&format!("{restore} --backup 1"), "cannot confirm");
    original.told(&format!("backup now --all --to {from}"));
    copy.refuses(&restore, "--backup");
    original.told(&restore);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_rolled_back_cluster_does_not_take_a_lost_manual_backup_for_its_own() {
    let directory = tempfile::tempdir().unwrap();
    let (destination, from) = (directory.path(), directory.path().display());
    let mut site = Site::start(1, &[]).await;
    site.told("tenant create shop");
    put_both(&site, "common");
    let aside = copy_aside(&mut site).await;
    put_both(&site, "lost");
    let first = site.json(&format!("backup now --all --to {from}"));
    let restore = format!("tenant restore trial --from {from} --of shop");
    site.told(&format!("{restore} --dry-run"));

    roll_back(&mut site, &aside).await;
    put_both(&site, "later");
    site.refuses(&restore, "cannot confirm");

    // `--cluster` leaves only that branch to choose from.
    site.told(&format!("backup now --all --to {from}"));
    let new = Site::start(1, &[]).await;
    assert!(!run(destination, &new.words("tenant restore shop --from .")).0.success());
    new.told(&format!("tenant restore shop --from {from} --cluster {}", branch_of(&first)));
    assert_eq!(new.get("shop", "key"), "lost");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_tenant_cannot_ask_for_the_snapshot_of_another_one() {
    let site = Site::start(1, &[]).await;
    site.told("tenant create shop --port");
    let other = site.json("tenant create other")["id"].as_str().unwrap().to_owned();
    site.get("shop", "key");
    for id in [other.as_str(), "2"] {
        let mut request = tonic::Request::new(kontiki_api::rpc::SnapshotRequest {});
        request.metadata_mut().insert("kontiki-backup-of", id.parse().unwrap());
        let mut client = kontiki_api::rpc::maintenance_client::MaintenanceClient::new(site.channel("shop", 0));
        let first = async { client.snapshot(request).await?.into_inner().message().await };
        assert_eq!(first.await.unwrap_err().code(), tonic::Code::PermissionDenied);
    }
}

/// Copies the data directory of a single member, and returns where the copy is.
async fn copy_aside(site: &mut Site) -> PathBuf {
    assert!(site.cluster.terminate(0).await.success());
    let aside = site.cluster.directory().join("aside");
    assert!(Command::new("cp").arg("-pR").args([&site.cluster.data_dir(0), &aside]).status().unwrap().success());
    site.cluster.start_all().await;
    aside
}

/// On a busy machine, a member is paused for seconds while its volume is copied. If it stepped down for that, its new term
/// would make the copy diverge in every tenant.
const OUTLASTS_PAUSE: &str = "--election-timeout=20s";

/// The same without a restart, after which the member would save the settings again.
fn snapshot_volume(site: &Site) -> PathBuf {
    let aside = site.cluster.directory().join("aside");
    site.cluster.pause(0);
    assert!(Command::new("cp").arg("-pR").args([&site.cluster.data_dir(0), &aside]).status().unwrap().success());
    site.cluster.resume(0);
    aside
}

/// Waits until some settings name this branch of the default tenant.
fn until_named(destination: &Path, branch: u32) {
    let is_record = |file: &PathBuf| file.ends_with(format!("default-{branch}"));
    until("the settings name the branch", || files(&destination.join("tenant-settings")).iter().any(is_record));
}

fn until_default_reaches(destination: &Path, revision: i64) {
    let end = format!("\"to_revision\":{revision}");
    let list = || run(destination, &["backup", "list", "--from", ".", "-w", "json"]).1;
    until("the default tenant is saved", || list().contains(&end));
}

async fn roll_back(site: &mut Site, aside: &Path) {
    site.cluster.kill(0);
    std::fs::remove_dir_all(site.cluster.data_dir(0)).unwrap();
    std::fs::rename(aside, site.cluster.data_dir(0)).unwrap();
    site.cluster.start_all().await;
}

/// The values of `key` in the default tenant and in `shop`, after a restore of the whole cluster.
async fn restored(destination: &Path, flags: &[&str]) -> [String; 2] {
    let mut new = Site::prepare(1, &[]);
    restore(&new, 0, destination, flags).unwrap();
    new.cluster.start_all().await;
    [new.insists("ctl get key --print-value-only").trim().to_owned(), new.get("shop", "key")]
}

fn put_both(site: &Site, value: &str) {
    site.insists(&format!("ctl put key {value}"));
    site.insists(&format!("ctl --tenant shop put key {value}"));
}

/// The value of `--cluster` for the default tenant's backup in the output of `backup now --all`.
fn branch_of(saved: &Value) -> &str {
    saved["default"]["file"].as_str().unwrap().rsplit('/').nth(2).unwrap()
}

#[tokio::test(flavor = "multi_thread")]
async fn manual_backups_of_a_copy_leave_a_tenant_that_is_dormant_in_the_original_alone() {
    let directory = tempfile::tempdir().unwrap();
    let (destination, to) = (directory.path(), directory.path().display());
    let mut site = Site::start(1, &[]).await;
    site.told("tenant create shop");
    put_both(&site, "common");
    let aside = copy_aside(&mut site).await;
    site.insists("ctl put key original");
    let original = site.json(&format!("backup now --all --to {to}"));

    roll_back(&mut site, &aside).await;
    put_both(&site, "copy");
    site.told(&format!("backup now --tenant shop --keep 1 --to {to}"));
    let copy = site.json(&format!("backup now --all --keep 1 --to {to}"));
    assert_eq!(restored(destination, &["--cluster", branch_of(&original)]).await, ["original", "common"]);
    assert_eq!(restored(destination, &["--cluster", branch_of(&copy)]).await, ["copy", "copy"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_backup_of_one_tenant_neither_joins_nor_breaks_a_backup_of_the_whole_cluster() {
    let directory = tempfile::tempdir().unwrap();
    let (destination, to) = (directory.path(), directory.path().display());
    let site = Site::start(1, &[]).await;
    site.told("tenant create shop");
    put_both(&site, "together");
    site.told(&format!("backup now --all --to {to}"));
    site.told(&format!("backup now --tenant shop --to {to}"));
    assert_eq!(restored(destination, &[]).await, ["together", "together"]);

    // A copy of the cluster would write the same files.
    put_both(&site, "alone");
    site.told(&format!("backup now --tenant shop --keep 1 --to {to}"));
    let error = restore(&Site::prepare(1, &[]), 0, destination, &[]).unwrap_err();
    assert!(error.contains("taken separately from the other tenants"), "{error}");
    site.told(&format!("backup now --keep 1 --to {to}"));
    assert_eq!(restored(destination, &["--backup=1"]).await, ["together", "together"]);

    let new = Site::start(1, &[]).await;
    let (status, _, error) = run(destination, &new.words("tenant restore --all --from ."));
    assert!(status.success() && error.contains("of that tenant alone"), "{error}");
}

/// An original with the tenants `shop` and `other` that has saved everything, and a running copy without scheduled backups.
async fn original_and_copy(destination: &Path) -> (Site, Site) {
    let original = Site::start(1, &[&format!("--backup-to={}", destination.display()), OFTEN, OUTLASTS_PAUSE]).await;
    for tenant in ["other", "shop"] {
        original.told(&format!("tenant create {tenant}"));
        original.insists(&format!("ctl --tenant {tenant} put key common"));
        until_saved(&original, destination, tenant);
    }
    original.insists("ctl put key common");
    until_default_reaches(destination, 2);
    until_settings(destination, |saved| saved["tenants"][1]["branch"] == 1);
    until_named(destination, 1);
    let mut copy = Site::prepare(1, &[]);
    let identity = original.cluster.flags(0).into_iter().filter(|flag| flag.starts_with("--initial-"));
    identity.for_each(|flag| copy.cluster.add_flag(0, flag));
    std::fs::rename(snapshot_volume(&original), copy.cluster.data_dir(0)).unwrap();
    copy.cluster.start_all().await;
    copy.insists("ctl put key copy");
    (original, copy)
}

#[tokio::test(flavor = "multi_thread")]
async fn an_open_tenant_adds_nothing_to_a_branch_that_a_copy_has_taken_over() {
    let directory = tempfile::tempdir().unwrap();
    let destination = directory.path();
    let (original, copy) = original_and_copy(destination).await;
    let saved = copy.json(&format!("backup now --all --to {}", destination.display()));
    original.insists("ctl --tenant shop put key original");
    until_saved(&original, destination, "shop");
    let branch = branch_of(&saved);
    assert_eq!(restored(destination, &["--cluster", branch, "--tenants-of", branch]).await, ["copy", "common"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn the_settings_of_a_copy_do_not_claim_or_hide_the_originals_later_changes() {
    let directory = tempfile::tempdir().unwrap();
    let (destination, to) = (directory.path(), directory.path().display());
    let (mut original, copy) = original_and_copy(destination).await;
    original.insists("ctl --tenant shop put key original");
    until_saved(&original, destination, "shop");
    original.cluster.kill(0);
    let first = std::fs::read_dir(destination.join("tenants/shop")).unwrap().next().unwrap().unwrap().path();

    let obstacle = PathBuf::from(format!("{}-2", first.display()));
    std::fs::write(&obstacle, "").unwrap(); // a file in the place of the tenant's new branch makes its backup fail
    copy.refuses(&format!("backup now --all --to {to}"), "were not backed up: shop");
    assert!(restore(&Site::prepare(1, &[]), 0, destination, &[]).unwrap_err().contains("--except shop"));

    std::fs::remove_file(obstacle).unwrap();
    copy.told(&format!("backup now --all --keep 1 --to {to}"));
    let (status, _, warnings) = run(destination, &["backup", "restore", "--all", "--from", "."]);
    assert!(status.success() && warnings.contains("tenant shop has another branch"), "{warnings}");
    assert!(!warnings.contains("tenant other"), "{warnings}");
}

/// A cluster that has saved the tenant `shop`, a copy of its volume, and the value of `--cluster` for its first branch.
async fn saved_and_copied(destination: &Path) -> (Site, PathBuf, String) {
    let site = Site::start(1, &[&format!("--backup-to={}", destination.display()), OFTEN, OUTLASTS_PAUSE]).await;
    site.told("tenant create shop");
    put_both(&site, "common");
    until_saved(&site, destination, "shop");
    until_default_reaches(destination, 2);
    until_named(destination, 1);
    let aside = snapshot_volume(&site);
    let first = std::fs::read_dir(destination.join("tenant-settings")).unwrap().next().unwrap().unwrap().file_name();
    (site, aside, first.into_string().unwrap())
}

#[tokio::test(flavor = "multi_thread")]
async fn tenants_leave_their_directories_when_only_the_default_tenant_shows_a_rollback() {
    let directory = tempfile::tempdir().unwrap();
    let destination = directory.path();
    let (mut site, aside, first) = saved_and_copied(destination).await;
    site.insists("ctl put key original");
    until_default_reaches(destination, 3);

    roll_back(&mut site, &aside).await;
    put_both(&site, "copy");
    until_saved(&site, destination, "shop");
    until_settings(destination, |saved| saved["tenants"][0]["branch"].as_u64() > Some(1));
    until_named(destination, 2);
    assert_eq!(restored(destination, &["--cluster", &first]).await, ["original", "common"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_manual_backup_is_restored_as_a_whole_after_later_ones() {
    let directory = tempfile::tempdir().unwrap();
    let (destination, to) = (directory.path(), directory.path().display());
    let site = Site::start(1, &[]).await;
    site.told("tenant create shop");
    site.told(&format!("backup now --to {to}"));
    let (status, problems, _) = run(destination, &["backup", "verify", "--all", "--from", "."]);
    assert!(!status.success() && problems.contains("no backup of their settings"), "{problems}");
    for value in ["second", "third", "fourth"] {
        put_both(&site, value);
        site.told(&format!("backup now --all --keep 2 --to {to}"));
    }
    site.insists("ctl put key fifth");
    site.told(&format!("backup now --to {to}"));

    let new = Site::prepare(1, &[]);
    assert!(restore(&new, 0, destination, &[]).unwrap_err().contains("was not taken together"));
    assert!(restore(&new, 0, destination, &["--backup=5"]).unwrap_err().contains("was not taken by"));
    assert_eq!(restored(destination, &["--backup=3"]).await, ["third", "third"]);
    assert_eq!(settings_files(destination).len(), 2);
}

#[tokio::test(flavor = "multi_thread")]
async fn the_settings_of_a_manual_backup_do_not_expire() {
    let directory = tempfile::tempdir().unwrap();
    let (destination, to) = (directory.path(), directory.path().display());
    let site = Site::start(1, &[&format!("--backup-to={to}"), "--backup-interval=1s", "--backup-retention=1s"]).await;
    site.told("tenant create shop");
    put_both(&site, "manual");
    let saved = site.json(&format!("backup now --all --to {to}"));
    let manual = PathBuf::from(saved["settings"].as_str().unwrap());
    put_both(&site, "later");
    let later = || settings_files(destination).into_iter().find(|file| *file > manual);
    until("later settings are saved", || later().is_some());
    let first_later = later();
    until("those have expired", || later() != first_later);
    let backup = saved["default"]["file"].as_str().unwrap();
    assert_eq!(restored(destination, &["--backup", backup]).await, ["manual", "manual"]);
    assert!(manual.with_file_name("retention").is_dir(), "the settings have retention periods of their own");
}

#[tokio::test(flavor = "multi_thread")]
async fn the_whole_cluster_leaves_its_branch_when_only_a_dormant_tenant_shows_a_rollback() {
    let directory = tempfile::tempdir().unwrap();
    let destination = directory.path();
    let (mut site, aside, first) = saved_and_copied(destination).await;
    site.insists("ctl --tenant shop put key lost");
    until_saved(&site, destination, "shop");

    roll_back(&mut site, &aside).await;
    site.insists("ctl put key copy");
    until_default_reaches(destination, 3);
    until_settings(destination, |saved| saved["tenants"][0]["branch"].as_u64() > Some(1));
    until_named(destination, 2);
    until("the tenant is saved again", || run(destination, &["backup", "verify", "--all", "--from", "."]).0.success());
    assert_eq!(restored(destination, &["--cluster", &first]).await, ["common", "lost"]);
    assert_eq!(restored(destination, &["--cluster", &format!("{first}-2")]).await, ["copy", "common"]);

    // The verification of one branch includes its own tenants, and no others.
    site.cluster.kill(0);
    let directories = std::fs::read_dir(destination.join("tenants/shop")).unwrap().map(|entry| entry.unwrap().path());
    let moved = directories.max().unwrap().join("backups");
    for file in std::fs::read_dir(moved).unwrap().map(|entry| entry.unwrap().path()) {
        if file.extension().is_some_and(|extension| extension == "db") {
            let mut bytes = std::fs::read(&file).unwrap();
            bytes[300] ^= 1;
            std::fs::write(file, bytes).unwrap();
        }
    }
    let verifies =
        |branch: &str| run(destination, &["backup", "verify", "--all", "--from=.", "--cluster", branch]).0.success();
    assert_eq!([verifies(&first), verifies(&format!("{first}-2"))], [true, false]);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_copy_that_has_deleted_a_tenant_does_not_inherit_the_originals_changes_of_it() {
    let directory = tempfile::tempdir().unwrap();
    let destination = directory.path();
    let (mut original, mut copy) = original_and_copy(destination).await;
    original.insists("ctl --tenant shop put key original");
    until_saved(&original, destination, "shop");
    let originals = original.json("tenant show shop")["backup_tokens"]["branch"].as_u64().unwrap();
    original.cluster.kill(0);

    copy.told("tenant delete shop");
    copy.cluster.kill(0);
    copy.cluster.add_flag(0, format!("--backup-to={}", destination.display()));
    copy.cluster.start_all().await;
    until_default_reaches(destination, 3);
    let report = restore(&Site::prepare(1, &[]), 0, destination, &[]).unwrap();
    assert!(report.contains("Tenant other") && !report.contains("Tenant shop"), "{report}");

    // Either the tenant or the whole cluster leaves its branch, depending on which of them notices the other history first.
    copy.insists("tenant undelete shop");
    until_settings(destination, |saved| {
        let shop = saved["tenants"].as_array().unwrap().iter().find(|it| it["name"] == "shop");
        shop.is_some_and(|it| it["deleted_ms"].is_null() && it["branch"].as_u64() > Some(originals))
    });
    // A new branch of the settings names the default tenant's branch a moment after its first file.
    // That is a new branch too only if the copy was still comparing its tenants.
    let is_record = |file: &PathBuf| file.file_name().unwrap().to_string_lossy().starts_with("default-");
    until("all settings name a branch", || {
        let mut branches = std::fs::read_dir(destination.join("tenant-settings")).unwrap();
        branches.all(|branch| files(&branch.unwrap().path()).iter().any(is_record))
    });
    until("the tenant is saved again", || run(destination, &["backup", "verify", "--all", "--from", "."]).0.success());
    copy.cluster.kill(0);
    let mut restored = 0;
    for branch in std::fs::read_dir(destination.join("tenant-settings")).unwrap() {
        let mut new = Site::prepare(1, &[]);
        let branch = branch.unwrap();
        let tenants = branch.file_name().into_string().unwrap();
        let default = if branch.path().join("default-1").exists() { tenants.trim_end_matches("-2") } else { &tenants };
        let report = restore(&new, 0, destination, &["--cluster", default, "--tenants-of", &tenants]).unwrap();
        if report.contains("Tenant shop") {
            new.cluster.start_all().await;
            assert_eq!(new.get("shop", "key"), "common");
            restored += 1;
        }
    }
    assert_eq!(restored, 1);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_corrupt_tenant_directory_does_not_stop_the_backups_of_the_default_tenant() {
    let directory = tempfile::tempdir().unwrap();
    let destination = directory.path();
    let (mut site, ..) = saved_and_copied(destination).await;
    site.cluster.terminate(0).await;
    let is_state = |file: &PathBuf| file.ends_with("tenants/0000000000000002/state.redb");
    std::fs::write(files(&site.cluster.data_dir(0)).into_iter().find(is_state).unwrap(), [7; 8_192]).unwrap();
    site.cluster.start_all().await;
    site.insists("ctl put key later");
    until_default_reaches(destination, 3);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_copy_from_before_the_first_tenant_does_not_continue_the_default_tenant() {
    let directory = tempfile::tempdir().unwrap();
    let destination = directory.path();
    let mut site = Site::start(1, &[&format!("--backup-to={}", destination.display()), OFTEN, OUTLASTS_PAUSE]).await;
    site.insists("ctl put key common");
    until_default_reaches(destination, 2);
    let aside = snapshot_volume(&site);
    site.told("tenant create shop");
    site.insists("ctl --tenant shop put key original");
    until_saved(&site, destination, "shop");
    until_settings(destination, |saved| saved["tenants"][0]["name"] == "shop");
    until_named(destination, 1);

    roll_back(&mut site, &aside).await;
    site.insists("ctl put key copy");
    until_default_reaches(destination, 3);
    let first = std::fs::read_dir(destination.join("tenant-settings")).unwrap().next().unwrap().unwrap().file_name();
    assert_eq!(restored(destination, &["--cluster", first.to_str().unwrap()]).await, ["common", "original"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn keep_deletes_nothing_that_unreadable_settings_may_name() {
    let directory = tempfile::tempdir().unwrap();
    let to = directory.path().display();
    let site = Site::start(1, &[]).await;
    site.told("tenant create shop");
    let saved = site.json(&format!("backup now --all --to {to}"));
    let settings = saved["settings"].as_str().unwrap();
    std::fs::write(settings, "corrupt").unwrap();
    site.refuses(&format!("backup now --tenant shop --keep 1 --to {to}"), settings);
    assert!(Path::new(saved["tenants"]["shop"]["file"].as_str().unwrap()).exists());
}

#[tokio::test(flavor = "multi_thread")]
async fn a_copy_that_takes_over_the_tenants_takes_the_default_tenant_too() {
    let directory = tempfile::tempdir().unwrap();
    let (destination, to) = (directory.path(), directory.path().display());
    let mut site = Site::start(1, &[]).await;
    site.told("tenant create shop");
    put_both(&site, "common");
    site.told(&format!("backup now --all --to {to}"));
    let aside = copy_aside(&mut site).await;
    site.insists("ctl --tenant shop put key copy");
    let copy = site.json(&format!("backup now --all --to {to}"));

    roll_back(&mut site, &aside).await;
    site.insists("ctl put key original");
    let original = site.json(&format!("backup now --all --to {to}"));
    assert_ne!(branch_of(&original), branch_of(&copy));
    assert_eq!(restored(destination, &["--cluster", branch_of(&original)]).await, ["original", "common"]);
    assert_eq!(restored(destination, &["--cluster", branch_of(&copy)]).await, ["common", "copy"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn manual_backups_of_a_cluster_with_a_schedule_need_no_choice() {
    let (directory, elsewhere) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
    let (destination, to) = (directory.path(), directory.path().display());
    let site = Site::start(1, &[&format!("--backup-to={to}"), OFTEN]).await;
    site.told("tenant create shop");
    put_both(&site, "value");
    until_saved(&site, destination, "shop");
    until_settings(destination, |saved| saved["tenants"][0]["name"] == "shop");
    until_default_reaches(destination, 2);
    site.told(&format!("backup now --all --to {}", elsewhere.path().display()));
    for destination in [destination, elsewhere.path()] {
        site.told(&format!("backup now --tenant shop --to {}", destination.display()));
        assert_eq!(std::fs::read_dir(destination.join("tenants/shop")).unwrap().count(), 1);
    }
    site.told(&format!("backup now --to {to}"));

    assert_eq!(restored(destination, &[]).await, ["value", "value"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn members_agree_on_the_settings_although_their_destinations_have_different_branches() {
    let directories = [(); 2].map(|()| tempfile::tempdir().unwrap());
    let mut site = Site::prepare(2, &["--backup-by=all", "--backup-interval=1s", OFTEN]);
    for (at, directory) in directories.iter().enumerate() {
        site.cluster.add_flag(at, format!("--backup-to={}", directory.path().display()));
    }
    site.cluster.start_all().await;
    site.insists("tenant create shop");
    directories.iter().for_each(|directory| until_named(directory.path(), 1));

    // This is the head of a copy that only the first destination has seen.
    let first = directories[0].path();
    let is_head = |file: &PathBuf| file.parent().unwrap().ends_with("heads") && file.ancestors().nth(3) == Some(first);
    let head = files(first).into_iter().rfind(is_head).unwrap();
    let mut parts: Vec<&str> = head.file_name().unwrap().to_str().unwrap().split('-').collect();
    let sequence = format!("{:0width$}", parts[0].parse::<u64>().unwrap() + 1, width = parts[0].len());
    (parts[0], parts[3]) = (&sequence, "1234567812345678");
    std::fs::write(head.with_file_name(parts.join("-")), "\n").unwrap();
    until_named(first, 2);

    let branches = || std::fs::read_dir(first.join("tenant-settings")).unwrap().count();
    let saved = settings_files(first).len();
    until("the settings are saved several times", || settings_files(first).len() > saved + 5);
    assert!(branches() <= 3, "the cluster keeps moving: {}", branches());

    for (at, directory) in directories.iter().enumerate() {
        let (endpoint, to) = (site.cluster.client_url(at), directory.path().to_str().unwrap());
        let saved =
            told(first, &["backup", "now", "--tenant=shop", "--endpoints", &endpoint, "--to", to, "-w", "json"]);
        let file = PathBuf::from(serde_json::from_str::<Value>(&saved).unwrap()["file"].as_str().unwrap());
        assert!(files(file.parent().unwrap()).len() > 2, "it must join the scheduled backups: {saved}");
    }
}
