//! One customer of a shared store.

use rustix::process::Signal;

use super::replication::{Replication, Store, assert_contains, attempt, fails, succeeds};
use crate::support::{Cluster, eventually};

/// Creates the customers `a` and `b`, and returns the store as root and the lease of `b`.
fn shared(cluster: &Cluster) -> (Store, String) {
    let store = Store::of(cluster);
    let mut lease = String::new();
    for name in ["a", "b"] {
        lease = store.grant(600);
        store.ctl(&format!("put /{name}/key 1 --lease={lease}"));
        store.ctl(&format!("role add {name}"));
        store.ctl(&format!("role grant-permission {name} readwrite /{name}/ --prefix"));
        store.ctl(&format!("user add {name}:word"));
        store.ctl(&format!("user grant-role {name} {name}"));
    }
    (store.enable_auth(), lease)
}

fn assert_has_only_customer_a(store: &Store, other_lease: &str) {
    assert!(!store.ctl("get / --prefix --keys-only").contains("/b/"));
    assert_eq!(store.ctl("user list"), "a\nroot\n");
    let leases = store.ctl("lease list");
    assert!(leases.contains("found 1 leases") && !leases.contains(other_lease), "{leases}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_prefix_is_taken_over_while_the_other_customers_keep_writing() {
    let (first, second) = (Cluster::start(1, &[]).await, Cluster::start(1, &[]).await);
    let (source, other_lease) = shared(&first);
    let standby = Store::of(&second).new_tenant("a", "").as_user("root:secret");
    let replication = Replication::new(&source, &standby);
    let _follower = replication.follow("--prefix=/a/");
    assert_contains(&fails(&replication.command("standby follow --prefix=/b/")), "differs from --prefix");
    source.ctl("put /a/new 1");
    source.ctl("put /b/new 1");
    assert_contains(&fails(&replication.command("standby promote --switch=false")), "aborted");
    source.as_user("a:word").ctl("put /a/new 2");
    assert_contains(&fails(&replication.command("import --prefix=/a/")), "which fences the source");
    // A permission that is granted behind the fence would leave the customer two writable stores.
    let grant = source.command("ctl role grant-permission a readwrite /a/sub/ --prefix").join(" ");
    let switch = format!("--switch='{}' {grant}", crate::support::program());
    assert_contains(&fails(&[replication.command("standby promote"), vec![switch]].concat()), "were changed");

    // A password that is changed behind the fence would go on working at the standby. Other customers do not matter.
    let new_password = |user: &str| {
        let change = source.command(&format!("ctl user passwd {user} --interactive=false")).join(" ");
        let switch = format!("--switch=echo word | '{}' {change}", crate::support::program());
        [replication.command("standby promote"), vec![switch]].concat()
    };
    assert_contains(&fails(&new_password("a")), "were changed");
    succeeds(&new_password("b"));
    assert_has_only_customer_a(&standby, &other_lease);
    assert_contains(&source.as_user("a:word").refuses("get /a/new"), "permission denied");
    source.as_user("b:word").ctl("put /b/new 2");
    assert_contains(&standby.ctl("get /a/new -w fields"), "\"ModRevision\" : 6 ");

    // The skipped revisions must survive a round trip through etcd's format.
    let directory = tempfile::tempdir().unwrap();
    let file = directory.path().join("etcd.db").display().to_string();
    succeeds(&standby.command(&format!("export {file}")));
    succeeds(&Store::of(&second).command(&format!("tenant restore copy --snapshot={file}")));
    assert_eq!(Store { tenant: Some("copy"), ..standby.clone() }.contents(""), standby.contents(""));
    standby.as_user("a:word").ctl("put /a/new 3");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_prefix_is_imported_once_into_a_new_tenant() {
    let (first, second) = (Cluster::start(1, &[]).await, Cluster::start(1, &[]).await);
    let (source, other_lease) = shared(&first);
    let target = Store { tenant: Some("a"), ..Store::of(&second).as_user("root:secret") };
    let import = Replication::new(&source, &target).command("import --prefix=/a/");
    assert_contains(&succeeds(&import), "Verified: both clusters hold 1 keys");
    assert_has_only_customer_a(&target, &other_lease);
    assert_contains(&target.ctl("get /a/key -w fields"), "\"ModRevision\" : 2 ");
    for store in [&source, &target] {
        store.as_user("a:word").ctl("put /a/key 2");
    }
    assert_contains(&fails(&import), "already has keys");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_second_standby_of_a_prefix_reports_the_fence_and_does_not_lift_it() {
    let (first, second) = (Cluster::start(1, &[]).await, Cluster::start(1, &[]).await);
    let (source, _) = shared(&first);
    let into = |tenant| Replication::new(&source, &Store::of(&second).new_tenant(tenant, "").as_user("root:secret"));
    let (abandoned, unused, chosen) = (into("abandoned"), into("unused"), into("chosen"));
    let _followers = [&abandoned, &unused, &chosen].map(|replication| replication.follow("--prefix=/a/"));
    assert_contains(&fails(&abandoned.command("standby promote --switch=false")), "aborted");
    chosen.promote("");

    assert_contains(&succeeds(&abandoned.command("standby abort")), "No cutover is in progress");
    assert_contains(&source.as_user("a:word").refuses("put /a/key 2"), "permission denied");
    let status = unused.command("standby status");
    eventually(|| attempt(&status).err().filter(|out| out.contains("may have fenced")).ok_or("it is healthy".into()));
    assert_contains(&fails(&unused.command("standby promote --ignore-clients")), "may have fenced");
    assert_contains(&unused.standby.as_user("a:word").ctl("get /a/key"), "/a/key");

    // Users are still replicated, so that the operator can lock one out.
    source.ctl("user delete a");
    eventually(|| Some(unused.standby.ctl("user list")).filter(|users| users == "root\n").ok_or("a exists".into()));
    source.ctl("role delete a");
    eventually(|| attempt(&status));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_rollback_is_noticed_even_if_the_last_revision_belongs_to_another_customer() {
    let (mut first, second) = (Cluster::start(1, &[]).await, Cluster::start(1, &[]).await);
    let replication = Replication::new(&Store::of(&first), &Store::of(&second));
    let Replication { source, standby, .. } = &replication;
    source.ctl("put /a/lost 1");
    source.ctl("put /b/key 1");
    replication.follow("--prefix=/a/").end(Signal::TERM);
    first.kill(0);
    std::fs::remove_dir_all(first.data_dir(0)).unwrap();
    first.start_member(0).await;
    for key in ["/a/missed", "/b/key", "/a/new"] {
        source.ctl(&format!("put {key} 1"));
    }
    let follow = replication.command("standby follow --prefix=/a/ --compare-interval=0s");
    assert_contains(&fails(&follow), "differs from its source");
    assert_eq!(standby.ctl("get / --prefix"), "/a/lost\n1\n");
}

#[tokio::test(flavor = "multi_thread")]
async fn only_one_standby_takes_over_a_prefix_even_if_the_other_is_copied_after_the_fence() {
    let (first, second) = (Cluster::start(1, &[]).await, Cluster::start(1, &[]).await);
    let (source, _) = shared(&first);
    let into = |tenant| Replication::new(&source, &Store::of(&second).new_tenant(tenant, "").as_user("root:secret"));
    let (chosen, late) = (into("chosen"), into("late"));
    let _follower = chosen.follow("--prefix=/a/");
    chosen.promote("");
    let _follower = late.follow("--prefix=/a/k");
    let promote = late.command("standby promote --ignore-clients");
    assert_contains(&fails(&promote), "another standby has taken over keys with this prefix");

    let claim = source.ctl("role list").lines().find(|role| role.starts_with("kontiki-fence-")).unwrap().to_owned();
    source.ctl(&format!("role delete {claim}"));
    succeeds(&promote);
}

#[tokio::test(flavor = "multi_thread")]
async fn of_two_simultaneous_cutovers_of_a_prefix_one_store_remains_writable() {
    let (first, second) = (Cluster::start(1, &[]).await, Cluster::start(1, &[]).await);
    let (source, _) = shared(&first);
    let into = |tenant| Replication::new(&source, &Store::of(&second).new_tenant(tenant, "").as_user("root:secret"));
    let both = [into("one"), into("other")];
    let _followers = both.each_ref().map(|replication| replication.follow("--prefix=/a/"));
    let commands = both.each_ref().map(|replication| replication.command("standby promote"));
    let running = commands.map(|command| std::thread::spawn(move || attempt(&command)));
    let results = running.map(|thread| thread.join().unwrap());

    let stores = [&source, &both[0].standby, &both[1].standby];
    let is_writable = |store: &&Store| attempt(&store.as_user("a:word").command("ctl put /a/key 2")).is_ok();
    let writable = stores.into_iter().filter(is_writable).count();
    assert_eq!(writable, 1, "{results:?}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_resumed_cutover_of_a_prefix_notices_a_deleted_role_and_a_cutover_of_the_whole_store() {
    let (first, second) = (Cluster::start(1, &[]).await, Cluster::start(1, &[]).await);
    let (source, _) = shared(&first);
    let into = |tenant| Replication::new(&source, &Store::of(&second).new_tenant(tenant, "").as_user("root:secret"));
    let (of_a, of_b, whole) = (into("a"), into("b"), into("whole"));
    let _followers = [of_a.follow("--prefix=/a/"), of_b.follow("--prefix=/b/"), whole.follow("")];
    let interrupt = |replication: &Replication| {
        let promote = [replication.command("standby promote"), vec!["--switch=kill -9 $PPID".to_owned()]].concat();
        attempt(&promote).unwrap_err()
    };

    interrupt(&of_b);
    source.ctl("role delete b");
    assert_contains(&fails(&of_b.command("standby promote")), "were changed");

    interrupt(&of_a);
    assert_contains(&interrupt(&whole), "prefixes have been fenced");
    assert_contains(&fails(&of_a.command("standby promote")), "the cutover of another standby");
    assert_contains(&of_a.standby.refuses("put /a/key 2"), "standby");
}
