//! A command that is pointed at the other kind of cluster, directory or backup changes nothing, and names the right one.

use rustix::process::Signal;

use super::cluster::Store;
use crate::support::{Cluster, refused, run, told};

#[test]
fn commands_of_the_etcd_store_recognise_a_sharded_store() {
    let mut store = Store::ready(&[]);
    let (place, endpoints) = (&store.place().to_owned(), format!("--endpoints={}", store.address));
    for command in [
        "ctl put greeting hello",
        "ctl get greeting",
        "ctl endpoint health",
        "ctl status",
        "snapshot save file",
        "export file",
        "bench put",
    ] {
        let words: Vec<&str> = command.split(' ').chain([endpoints.as_str()]).collect();
        let (status, out, err) = run(place, &words);
        let said = out + &err;
        assert!(!status.success() && said.contains("`kontiki ranges`"), "{command}: {said}");
        assert!(
            !["unreachable", "start a member", "start the member"].iter().any(|words| said.contains(words)),
            "{command}: {said}"
        );
    }
    assert!(told(place, &["status", &endpoints]).contains("1 of 1 store up"));
    told(place, &["backup", "now", "--to=backups", &endpoints]);
    assert!(told(place, &["backup", "verify", "--from=backups"]).contains("all intact"));
    assert!(refused(place, &["ranges", &endpoints, "backup", "verify"]).contains("verify"));
    assert!(!place.join("verify").exists());
    told(place, &["ranges", &endpoints, "backup", "saved"]);
    store.end(Signal::TERM);

    for command in [
        "snapshot save file --data-dir data",
        "snapshot restore data",
        "export file --data-dir data",
        "import --data-dir data",
        "backup list --from data",
        "ranges check data",
    ] {
        let said = refused(place, &command.split(' ').collect::<Vec<_>>());
        assert!(said.contains("Start the store with `kontiki store`"), "{command}: {said}");
    }
    for command in ["snapshot status saved", "snapshot restore saved", "backup restore --from saved"] {
        let said = refused(place, &command.split(' ').collect::<Vec<_>>());
        assert!(said.contains("`kontiki ranges restore`"), "{command}: {said}");
    }
    assert!(refused(place, &["demo", "--data-dir=data"]).contains("not to a demo"));
    assert!(!place.join("file").exists() && !place.join("data/demo.lock").exists());
}

#[tokio::test]
async fn commands_of_the_sharded_store_recognise_the_etcd_store() {
    let cluster = Cluster::start(1, &[]).await;
    let (place, endpoints) = (cluster.directory(), format!("--endpoints={}", cluster.client_url(0)));
    assert!(refused(place, &["ranges", &endpoints, "put", "greeting", "hello"]).contains("`kontiki ctl`"));
    told(place, &["snapshot", "save", "saved", &endpoints]);
    assert!(refused(place, &["ranges", "check", "saved"]).contains("`kontiki snapshot restore`"));
}
