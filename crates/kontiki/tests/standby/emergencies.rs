//! Cutovers in which a store is silent, comes back, or is disarmed by somebody else.

use std::process::Stdio;
use std::time::Duration;

use rustix::process::Signal;

use super::replication::{Replication, assert_contains, attempt, fails, succeeds, two_clusters, words};
use crate::support::{eventually, kontiki, run, until};

/// Runs `promote` with more flags, which may contain spaces.
fn promote_with(replication: &Replication, flags: &[&str]) -> Result<String, String> {
    let mut command = replication.command("standby promote");
    command.extend(flags.iter().map(|flag| (*flag).to_owned()));
    attempt(&command)
}

#[tokio::test(flavor = "multi_thread")]
async fn a_resumed_cutover_checks_the_source_before_it_switches_again() {
    let (mut first, _second, replication) = two_clusters(&[]).await;
    let Replication { source, standby, directory } = &replication;
    let _follower = replication.follow("");
    promote_with(&replication, &["--switch=kill -9 $PPID"]).unwrap_err();
    source.ctl("alarm disarm");
    source.ctl("put /acknowledged 1");

    first.kill(0);
    let switch = format!("--switch=touch {}/switched", directory.path().display());
    let error = promote_with(&replication, &[&switch, "--timeout=1s"]).unwrap_err();
    assert_contains(&error, "cannot confirm that the source is still fenced");
    first.start_member(0).await;
    assert_contains(&promote_with(&replication, &[&switch]).unwrap_err(), "fence was removed");
    assert!(!directory.path().join("switched").exists());
    standby.shows("get /acknowledged", "/acknowledged");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_replaced_store_cannot_be_disarmed_unless_its_standby_is_declared_gone() {
    let (_first, mut second, replication) = two_clusters(&[]).await;
    let source = &replication.source;
    let _follower = replication.follow("");
    replication.promote("");
    assert_contains(&source.refuses("alarm disarm"), "--standby-is-gone");
    assert_contains(&source.refuses("put /a 1"), "replaced by its standby");

    second.kill(0);
    succeeds(&replication.command("standby abort --standby-is-gone"));
    source.ctl("put /a 1");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_forced_promotion_asks_the_recorded_source_unless_it_makes_an_independent_copy() {
    let (_first, _second, replication) = two_clusters(&[]).await;
    let Replication { source, standby, .. } = &replication;
    replication.follow("").end(Signal::TERM);
    assert_contains(&fails(&standby.command("standby promote --force")), "serves reads");

    succeeds(&standby.command("standby promote --force --independent-copy"));
    succeeds(&replication.command("standby follow"));
    assert_contains(&fails(&replication.command("standby promote")), "independent copy");
    source.ctl("put /a 1");
    standby.ctl("put /a 2");
    succeeds(&standby.command("ctl status"));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_lost_source_is_reported_until_it_is_sealed_or_declared_gone() {
    for returns in [true, false] {
        let (mut first, _second, replication) = two_clusters(&[]).await;
        let Replication { source, standby, .. } = &replication;
        let mut follower = replication.follow("");
        first.kill(0);
        eventually(|| attempt(&replication.command("standby promote --force")));
        let status = standby.command("ctl status");
        until("the status reports it", || attempt(&status).is_err_and(|text| text.contains("has not been fenced")));
        if returns {
            fails(&replication.command("standby promote"));
            first.spawn(0); // it may be sealed before it has ever been healthy
            assert!(follower.ended().success());
            assert_contains(&source.refuses("put /a 1"), "replaced by its standby");
        } else {
            succeeds(&standby.command("standby detach"));
            assert!(follower.ended().success());
        }
        eventually(|| attempt(&status));
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn no_part_of_a_switch_outlives_its_timeout_or_the_command() {
    let (_first, _second, replication) = two_clusters(&[]).await;
    let _follower = replication.follow("");
    let [gate, late] = ["gate", "late"].map(|name| replication.directory.path().join(name));
    let child =
        format!("--switch=(until [ -e {} ]; do sleep 0.05; done; touch {}) >&- 2>&- &", gate.display(), late.display());
    let error = promote_with(&replication, &[&format!("{child} wait"), "--timeout=2s"]).unwrap_err();
    assert_contains(&error, "did not finish");
    if std::process::Command::new("sh")
        .args(["-c", "command -v ps && command -v timeout"])
        .output()
        .unwrap()
        .status
        .success()
    {
        let own_group = format!("--switch=timeout 60 sh -c '{} wait'; true", child.trim_start_matches("--switch="));
        promote_with(&replication, &[&own_group, "--timeout=2s"]).unwrap_err();
    }
    promote_with(&replication, &[&format!("{child} kill -9 $PPID")]).unwrap_err();
    succeeds(&replication.command("standby abort"));
    std::fs::write(&gate, "").unwrap();
    tokio::time::sleep(Duration::from_millis(500)).await;
    assert!(!late.exists());

    std::fs::remove_file(&gate).unwrap();
    promote_with(&replication, &[&child]).unwrap();
    std::fs::write(&gate, "").unwrap();
    until("what a successful switch has started goes on", || late.exists());
}

#[tokio::test(flavor = "multi_thread")]
async fn the_seal_does_not_hit_a_source_that_was_rebuilt_and_has_taken_over_again() {
    let (mut first, _second, replication) = two_clusters(&[]).await;
    let Replication { source, standby, .. } = &replication;
    replication.follow("").end(Signal::TERM);
    first.kill(0);
    succeeds(&replication.command("standby promote --force"));
    standby.ctl("put /a 1");
    std::fs::remove_dir_all(first.data_dir(0)).unwrap();
    first.start_member(0).await;
    let back = Replication::new(standby, source);
    let _follower = back.follow("");
    back.promote("");

    succeeds(&replication.command("standby follow"));
    source.ctl("put /a 2");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_prefix_without_authentication_is_never_reported_as_fenced() {
    let (mut first, _second, replication) = two_clusters(&[]).await;
    replication.follow("--prefix=/").end(Signal::TERM);
    first.kill(0);
    succeeds(&replication.command("standby promote --force"));
    first.start_member(0).await;
    assert_contains(&fails(&replication.command("standby promote")), "cannot be fenced");
    assert_contains(&attempt(&replication.standby.command("standby status")).unwrap_err(), "not fenced yet");
}

#[tokio::test(flavor = "multi_thread")]
async fn the_commands_for_a_migration_refuse_a_kontiki_source() {
    let (_first, _second, replication) = two_clusters(&[]).await;
    for line in ["standby proxy --listen=127.0.0.1:0", "standby follow --keep-way-back --isolated-etcd"] {
        assert_contains(&fails(&replication.command(line)), "etcd cluster as the source");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn the_checks_warn_of_a_standby_with_lower_limits() {
    let (_first, _second, replication) =
        two_clusters(&["--max-request-bytes=500000", "--quota-backend-bytes=90000000"]).await;
    let _follower = replication.follow("");
    let check = replication.command("standby promote --check");
    let (status, _, warnings) = run(replication.directory.path(), &words(&check));
    assert!(status.success(), "{warnings}");
    assert_contains(&warnings, "raise the standby's quota");
    assert_contains(&warnings, "raise its --max-request-bytes");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_cutover_goes_on_when_nobody_reads_its_output() {
    for flag in ["--timeout=30s", "--force"] {
        let (mut first, _second, replication) = two_clusters(&[]).await;
        replication.follow("").end(Signal::TERM);
        if flag == "--force" {
            first.kill(0);
        }
        let switched = replication.directory.path().join("switched");
        let mut command = kontiki();
        command
            .args(replication.command("standby promote"))
            .args([flag, &format!("--switch=touch {}", switched.display())]);
        let mut promote = command.stdout(Stdio::piped()).stderr(Stdio::piped()).spawn().unwrap();
        drop((promote.stdout.take(), promote.stderr.take()));
        assert!(promote.wait().unwrap().success() && switched.exists());
        replication.standby.ctl("put /a 1");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_user_that_is_deleted_after_the_drain_is_not_revived_by_the_promotion() {
    let (_first, _second, replication) = two_clusters(&[]).await;
    let Replication { source, standby, .. } = &replication;
    source.ctl("user add during:word");
    source.ctl("user add between:word");
    let _follower = replication.follow("");
    let delete = source.command("ctl user delete during").join(" ");
    let switch = format!("--switch='{}' {delete}", crate::support::program());
    assert_contains(&promote_with(&replication, &[&switch]).unwrap_err(), "were changed");

    promote_with(&replication, &["--switch=kill -9 $PPID"]).unwrap_err();
    source.ctl("user delete between");
    assert_contains(&promote_with(&replication, &[]).unwrap_err(), "were changed");
    replication.promote("");
    assert_eq!(standby.ctl("user list").trim(), "");
}

#[tokio::test(flavor = "multi_thread")]
async fn an_export_of_a_store_without_a_standby_is_marked_only_on_request() {
    let (_first, _second, Replication { source, directory, .. }) = two_clusters(&[]).await;
    let file = directory.path().join("etcd.db");
    for (flag, is_marked) in [("", false), (" --as-standby", true)] {
        succeeds(&source.command(&format!("export {}{flag}", file.display())));
        let text = String::from_utf8_lossy(&std::fs::read(&file).unwrap()).into_owned();
        assert_eq!(text.contains("kontiki-standby-of-"), is_marked);
    }
}
