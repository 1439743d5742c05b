//! Commands help an operator who mistypes a subcommand, names a member, runs into a timeout or enters a limit.

use crate::support::{Cluster, eventually, run, told};

#[test]
fn a_mistyped_subcommand_gets_a_suggestion_in_every_command_group() {
    let directory = tempfile::tempdir().unwrap();
    for (line, code, tip) in [
        ("ctl gte a", 1, "did you mean `kontiki ctl get`?"),
        ("ctl --command-timeout 1s membr list", 1, "did you mean `kontiki ctl member`?"),
        ("ctl help membr", 1, "did you mean `kontiki ctl member`?"),
        ("ctl member delete m0", 1, "did you mean `kontiki ctl member remove`?"),
        ("ctl endpoint helth", 1, "did you mean `kontiki ctl endpoint health`?"),
        ("ctl health", 1, "did you mean `kontiki ctl endpoint health`?"),
        ("ctl alarm xyzzy", 1, "the subcommands of `kontiki ctl alarm` are: list, disarm"),
        ("snapshot svae s.db", 1, "did you mean `kontiki snapshot save`?"),
        ("tenant craete shop", 2, "did you mean `kontiki tenant create`?"),
        ("backup lst", 2, "did you mean `kontiki backup list`?"),
        ("ranges keyspace craete shop", 2, "did you mean `kontiki ranges keyspace create`?"),
        ("bench pt", 2, "did you mean `kontiki bench put`?"),
        ("docotr", 2, "did you mean `kontiki doctor`?"),
    ] {
        let words: Vec<&str> = line.split(' ').collect();
        let (status, _, err) = run(directory.path(), &words);
        assert_eq!(status.code(), Some(code), "{line}: {err}");
        assert!(err.contains(tip), "{line}: {err}");
        assert_eq!(err.matches("tip:").count(), 1, "{line}: {err}");
    }
}

/// Runs `kontiki ctl` against the first member. Returns its output, or its errors if it fails.
fn ctl(cluster: &Cluster, line: &str) -> Result<String, String> {
    let endpoint = cluster.client_url(0);
    let words: Vec<&str> = ["ctl", "--endpoints", endpoint.as_str()].into_iter().chain(line.split(' ')).collect();
    let (status, out, err) = run(cluster.directory(), &words);
    if status.success() { Ok(out) } else { Err(err) }
}

/// The ID and the peer URLs of a member, from `member list`.
fn listed(cluster: &Cluster, name: &str) -> Option<(String, String)> {
    let list = eventually(|| ctl(cluster, "member list"));
    let mut rows = list.lines().map(|line| line.split(", ").collect::<Vec<_>>());
    let row = rows.find(|row| row[2] == name)?;
    Some((row[0].to_owned(), row[3].to_owned()))
}

#[tokio::test(flavor = "multi_thread")]
async fn commands_accept_the_name_of_a_member() {
    let cluster = Cluster::start(3, &[]).await;
    cluster.wait_leader().await;
    let (first, _) = eventually(|| listed(&cluster, "m0").ok_or_else(|| "m0 is not listed".to_owned()));
    let (last, peer_urls) = eventually(|| listed(&cluster, "m2").ok_or_else(|| "m2 is not listed".to_owned()));

    let out = eventually(|| ctl(&cluster, "move-leader m0"));
    assert!(out.ends_with(&format!(" to {first}\n")), "{out}");
    let out = eventually(|| ctl(&cluster, &format!("member update m2 --peer-urls={peer_urls}")));
    assert!(out.contains(&format!("{last} updated in cluster")), "{out}");
    let err = ctl(&cluster, "member promote m2").unwrap_err();
    assert!(err.contains("can only promote a learner member"), "{err}");
    let err = ctl(&cluster, "member replace m2").unwrap_err();
    assert!(err.contains("still responding"), "{err}");

    // The cluster refuses a removal until its members have been connected for a few seconds.
    let out = eventually(|| ctl(&cluster, "member remove m2"));
    assert!(out.contains(&format!("{last} removed from cluster")), "{out}");
    assert_eq!(listed(&cluster, "m2"), None);
    assert!(listed(&cluster, "m0").is_some() && listed(&cluster, "m1").is_some());
}

#[tokio::test(flavor = "multi_thread")]
async fn an_unknown_name_lists_the_members_and_changes_nothing() {
    let cluster = Cluster::start(1, &[]).await;
    // This member has an empty name, because it is never started.
    eventually(|| ctl(&cluster, "member add m1 --learner --peer-urls=http://127.0.0.1:1"));
    let before = ctl(&cluster, "member list").unwrap();
    for (line, reason) in [
        ("member remove m1", "no member has the name or ID \"m1\""),
        ("member remove ", "no member has the name or ID \"\""),
        ("member replace ", "no member has the name or ID \"\""),
        ("member promote m1", "no member has the name or ID \"m1\""),
        ("move-leader m1", "no member has the name or ID \"m1\""),
        ("member remove db1", "etcdserver: member not found"),
    ] {
        let err = ctl(&cluster, line).unwrap_err();
        assert!(err.contains(reason), "{line}: {err}");
        assert!(err.contains("  m0  ") && err.contains("(no name until it is started)"), "{line}: {err}");
    }
    assert_eq!(ctl(&cluster, "member list").unwrap(), before);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_timeout_keeps_the_line_of_etcdctl_and_points_to_the_status() {
    let cluster = Cluster::start(1, &[]).await;
    cluster.pause(0);
    let outcomes = ["put a 1", "get a"].map(|line| ctl(&cluster, &format!("--command-timeout=200ms {line}")));
    let health = ctl(&cluster, "--command-timeout=200ms endpoint health");
    cluster.resume(0);
    for outcome in outcomes {
        let err = outcome.unwrap_err();
        let (error, hint) = err.split_once('\n').unwrap();
        assert!(error.starts_with("Error: context deadline exceeded"), "{err}");
        assert!(hint.contains("`kontiki ctl status`"), "{err}");
        assert!(hint.contains("may still take effect"), "{err}");
    }
    let err = health.unwrap_err();
    assert!(err.contains("Error: unhealthy cluster\n") && err.contains("`kontiki ctl status`"), "{err}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_quota_is_echoed_in_the_unit_in_which_it_was_entered() {
    let cluster = Cluster::start(1, &[]).await;
    let directory = cluster.directory();
    let endpoints = format!("--endpoints={}", cluster.client_url(0));
    told(directory, &["tenant", &endpoints, "create", "shop"]);
    for (entered, echoed) in [("100GiB", "100 GiB"), ("1.5GiB", "1.5 GiB"), ("20GB", "20 GB")] {
        let out = told(directory, &["tenant", &endpoints, "set", "shop", "--quota", entered]);
        let quota = out.lines().find_map(|line| line.strip_prefix("quota"));
        assert_eq!(quota.map(str::trim), Some(echoed), "{out}");
    }
}
