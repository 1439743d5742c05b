//! Users and roles with `kontiki ctl`, and their import.

use crate::support::{Cluster, Process, kontiki, run, until};

/// Runs `kontiki ctl`, and returns the exit code, and the output or the errors.
fn ctl(cluster: &Cluster, line: &str) -> (i32, String) {
    let endpoint = format!("--endpoints={}", cluster.client_url(0));
    let words: Vec<&str> = ["ctl", &endpoint].into_iter().chain(line.split(' ')).collect();
    let (status, out, err) = run(tempfile::tempdir().unwrap().path(), &words);
    let code = status.code().unwrap();
    (code, if code == 0 { out } else { err })
}

/// A server with users root and alice; alice may write below `boat/`.
async fn with_users() -> Cluster {
    let cluster = Cluster::start(1, &[]).await;
    let script = [
        ("put boat/name Fram", "OK\n"),
        ("put secret x", "OK\n"),
        ("user add root:rootpw", "User root created\n"),
        ("user add alice --new-user-password=alicepw", "User alice created\n"),
        ("user add bob:b", "User bob created\n"),
        ("role add sailor", "Role sailor created\n"),
        ("role grant-permission sailor readwrite boat/ --prefix", "Role sailor updated\n"),
        ("user grant-role alice sailor", "Role sailor is granted to user alice\n"),
        (
            "user get alice --detail",
            "User: alice\n\nRole sailor\nKV Read:\n\t[boat/, boat0) (prefix boat/)\nKV Write:\n\t[boat/, boat0) (prefix boat/)\n",
        ),
        ("auth enable", "Authentication Enabled\n"),
    ];
    for (line, expected) in script {
        assert_eq!(ctl(&cluster, line), (0, expected.to_string()), "{line}");
    }
    cluster
}

#[tokio::test(flavor = "multi_thread")]
async fn a_watch_survives_other_changes_of_roles_but_not_the_loss_of_its_permission() {
    let cluster = with_users().await;
    let log = cluster.directory().join("watch");
    let endpoint = format!("--endpoints={}", cluster.client_url(0));
    let words = ["ctl", &endpoint, "--user=alice:alicepw", "watch", "boat/name", "--rev=1"];
    let mut watch = Process::with_log(kontiki().args(words), &log);
    let seen = || std::fs::read_to_string(&log).unwrap();
    let as_root = |line: &str| assert_eq!(ctl(&cluster, &format!("--user=root:rootpw {line}")).0, 0, "{line}");
    until("the watch is open", || seen().contains("Fram"));
    as_root("role add other");
    as_root("put boat/name Maud");
    until("the watch goes on", || seen().contains("Maud"));

    as_root("user revoke-role alice sailor");
    as_root("put boat/name Belgica");
    assert!(!watch.ended().success());
    assert!(!seen().contains("Belgica"), "{}", seen());
}

#[tokio::test(flavor = "multi_thread")]
async fn who_may_do_what() {
    let cluster = with_users().await;
    // The first line is the server's own message, because scripts look for it. The second one says what to do.
    let error = |text: &str, advice: &str| format!("Error: etcdserver: {text}\n  {advice}\n");
    assert_eq!(
        ctl(&cluster, "get boat/name"),
        (
            1,
            error(
                "user name is empty",
                "Authentication is enabled in this cluster: specify credentials with --user (or ETCDCTL_USER) in the form NAME:PASSWORD."
            )
        )
    );
    assert_eq!(ctl(&cluster, "--user alice:alicepw get boat/name"), (0, "boat/name\nFram\n".into()));
    let (code, denied) = ctl(&cluster, "--user alice --password alicepw get secret");
    assert!(code == 1 && denied.starts_with("Error: etcdserver: permission denied\n"), "{denied}");
    let advice = "Check --user (or ETCDCTL_USER) and --password (or ETCDCTL_PASSWORD).";
    assert_eq!(
        ctl(&cluster, "--user alice:wrong get boat/name"),
        (2, error("authentication failed, invalid user ID or password", advice))
    );
    let (code, status) = ctl(&cluster, "--user root:rootpw status");
    assert!(code == 0 && status.contains("is healthy"), "{status}");
    assert_eq!(ctl(&cluster, "--user root:rootpw user list"), (0, "alice\nbob\nroot\n".into()));
    assert_eq!(ctl(&cluster, "--user root:rootpw auth disable"), (0, "Authentication Disabled\n".into()));
    assert_eq!(ctl(&cluster, "get secret"), (0, "secret\nx\n".into()));
}

#[tokio::test(flavor = "multi_thread")]
async fn users_come_over_and_those_whose_password_is_known_can_log_in() {
    let source = with_users().await;
    let target = Cluster::start(1, &[]).await;
    let (from, to) = (format!("--from={}", source.client_url(0)), format!("--to={}", target.client_url(0)));
    let directory = tempfile::tempdir().unwrap();
    std::fs::write(directory.path().join("passwords"), "\u{feff}# old ones\r\n bob : \"b\"\r\nnobody:x\r\n").unwrap();
    let words = ["import", &from, "--from-user=root:rootpw", &to, "--passwords=passwords"];
    let (status, out, err) = run(directory.path(), &words);
    assert!(status.success(), "{out}{err}");
    assert!(out.contains("authentication: on") && out.contains("user passwd NAME` for alice"), "{out}");
    assert!(err.contains("--passwords lists the user nobody"), "{err}");
    assert_eq!(ctl(&target, "get secret").0, 1, "the check is on");
    assert_eq!(ctl(&target, "--user root:rootpw get secret"), (0, "secret\nx\n".into()));
    assert_eq!(ctl(&target, "--user root:rootpw user get alice"), (0, "User: alice\nRoles: sailor\n".into()));
    assert_eq!(ctl(&target, "--user alice:alicepw get boat/name").0, 2);
    let (_, denied) = ctl(&target, "--user bob:b get boat/name");
    assert!(denied.contains("permission denied"), "the password is known, and the user has no role: {denied}");
}
