//! Users, roles and leases at the moments that are restored.

use super::{Folder, OFTEN, ctl, has, until};
use crate::support::Cluster;

const ROOT: &str = "--user=root:pw";

fn close(cluster: &Cluster) {
    for line in ["user add root:pw", "user grant-role root root", "auth enable"] {
        ctl(cluster, line).unwrap();
    }
}

/// A running member with a restored state, and what the restore has said.
async fn restored(folder: &Folder, words: &[&str]) -> (Cluster, String) {
    let mut cluster = Cluster::prepare(1, &[]);
    let told = folder.restore(&cluster, 0, words).unwrap();
    cluster.start_all().await;
    (cluster, told)
}

/// The names of the users, and the number of leases.
fn users_and_leases(cluster: &Cluster) -> (String, usize) {
    let list = |what: &str| ctl(cluster, &format!("{ROOT} {what} list")).unwrap();
    (list("user").trim().replace('\n', " "), list("lease").lines().count() - 1)
}

#[tokio::test]
async fn every_moment_has_its_own_users_roles_and_leases() {
    let folder = Folder::new();
    let cluster = Cluster::start(1, &[&folder.flag(), OFTEN, "--bcrypt-cost=4"]).await;
    let root = |line: &str| ctl(&cluster, &format!("{ROOT} {line}")).unwrap();
    let grant = || root("lease grant 900").split(' ').nth(1).unwrap().to_owned();
    folder.reaches(1).await;
    close(&cluster);
    for line in
        ["user add ann:a", "role add crew", "role grant-permission crew read secret", "user grant-role ann crew"]
    {
        root(line);
    }
    let (_, held) = (grant(), grant());
    root(&format!("put secret classified --lease={held}"));
    root("user delete ann");
    root(&format!("lease revoke {held}"));
    let time = folder.reaches(3).await["to_time"].as_str().unwrap().to_owned();
    root("user add bob:b");
    until("the user is saved", async || (folder.reaches(3).await["to_time"] != time).then_some(())).await;

    let (second, told) = restored(&folder, &["--revision=2"]).await;
    has(&told, "Authentication is enabled");
    ctl(&second, "get secret").unwrap_err();
    assert_eq!(ctl(&second, "--user=ann:a get secret").unwrap(), "secret\nclassified\n");
    assert_eq!(users_and_leases(&second), ("ann root".into(), 2));
    assert_eq!(users_and_leases(&restored(&folder, &["--time", &time]).await.0), ("root".into(), 1));
    assert_eq!(users_and_leases(&restored(&folder, &[]).await.0), ("bob root".into(), 1));
    has(&folder.command("restore", &["--revision=1", "--data-dir=first"]).unwrap(), "Authentication is enabled");
    has(&folder.command("restore", &["--backup=1", "--data-dir=backup"]).unwrap(), "Authentication is disabled");

    // The line for the other members leads to the same state, also after the last revision.
    let mut pair = Cluster::prepare(2, &[]);
    let told = folder.restore(&pair, 0, &[]).unwrap();
    let same: Vec<&str> = told.lines().last().unwrap().split_once("use: ").unwrap().1.split(' ').collect();
    folder.restore(&pair, 1, &same).unwrap();
    pair.start_all().await;
    assert_eq!(users_and_leases(&pair), ("bob root".into(), 1));
}

#[tokio::test]
async fn revisions_that_are_saved_after_a_restart_are_not_open() {
    let folder = Folder::new();
    let mut cluster = Cluster::start(1, &[&folder.flag(), "--backup-changes-interval=1h", "--bcrypt-cost=4"]).await;
    folder.reaches(1).await;
    close(&cluster);
    for line in ["put secret 1", "lease grant 900", "put secret 2"] {
        ctl(&cluster, &format!("{ROOT} {line}")).unwrap();
    }
    cluster.kill(0);
    cluster.add_flag(0, OFTEN.to_owned());
    cluster.spawn(0);
    let is_saved = async || {
        folder.reaches(3).await;
        folder.files("changes").iter().any(|file| file.extension().unwrap() == "notes").then_some(())
    };
    until("the leases are saved", is_saved).await;
    has(&folder.command("restore", &["--revision=2", "--data-dir=second"]).unwrap(), "Authentication is enabled");
    assert_eq!(users_and_leases(&restored(&folder, &[]).await.0), ("root".into(), 1));
}

#[tokio::test]
async fn the_newest_backup_is_used_even_if_no_key_has_changed() {
    let folder = Folder::new();
    let cluster = Cluster::start(1, &[&folder.flag(), "--backup-changes-interval=0", "--bcrypt-cost=4"]).await;
    folder.reaches(1).await;
    close(&cluster);
    folder.now(&cluster, &[ROOT]);
    let told = folder.command("restore", &[]).unwrap();
    has(&told, "backup 2 (revision 1)");
    has(&told, "Authentication is enabled");
}
