//! Names and ports that pass from one tenant to another. The simulator tries the same with broken links.

use super::{Site, get};
use crate::support::{Cluster, consecutive_ports, told, until, wait_for};

#[tokio::test(flavor = "multi_thread")]
async fn a_fenced_tenant_is_served_again_after_undelete_restart_and_restore() {
    let mut site = Site::start(3, &[]).await;
    site.told("tenant create shop");
    site.insists("ctl --tenant shop put owner first");
    site.told("tenant delete shop");
    site.told("tenant create shop");
    site.insists("ctl --tenant shop put owner second");
    site.told("tenant undelete shop --as former");
    site.insists("ctl --tenant former put after undelete");

    // Its checkpoint has the fence, which a restore must drop.
    (0..3).for_each(|at| site.cluster.kill(at));
    site.cluster.start_all().await;
    assert_eq!([site.get("former", "after"), site.get("shop", "owner")], ["undelete", "second"]);
    told(
        site.cluster.directory(),
        &["snapshot", "save", "former.db", "--tenant=former", "--endpoints", &site.cluster.client_url(0)],
    );
    site.told("tenant restore shop --replace --snapshot former.db --allow-other-tenant");
    site.insists("ctl --tenant shop put after restore");
    assert_eq!(site.get("shop", "owner"), "first");
}

#[tokio::test(flavor = "multi_thread")]
async fn ports_keep_their_tenants_when_the_range_is_widened_at_its_lower_end() {
    let ports = consecutive_ports(3);
    let mut cluster = Cluster::prepare(1, &[]);
    cluster.add_flag(0, format!("--tenant-ports={}-{}", ports[1], ports[2]));
    cluster.start_all().await;
    let flags = vec![format!("--endpoints={}", cluster.client_url(0))];
    let mut site = Site { cluster, flags };
    let create = |site: &Site, name: &str| {
        site.told(&format!("tenant create {name} --port"));
        site.insists(&format!("ctl --tenant {name} put owner {name}"));
    };
    create(&site, "a");
    create(&site, "b");

    site.cluster.kill(0);
    site.cluster.add_flag(0, format!("--tenant-ports={}-{}", ports[0], ports[2]));
    site.cluster.start_all().await;
    until("the new port can be assigned", || {
        crate::support::run(site.cluster.directory(), &site.words("tenant create c --port")).0.success()
    });
    site.insists("ctl --tenant c put owner c");
    for (port, owner) in ports.iter().zip(["c", "a", "b"]) {
        let channel = super::Endpoint::from_shared(format!("http://127.0.0.1:{port}")).unwrap().connect_lazy();
        let found = wait_for(async || get(&channel, "owner").await.map_err(|status| status.to_string())).await;
        assert_eq!(found.unwrap(), owner);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_restore_that_was_undone_does_not_return_with_the_next_one() {
    let dir = tempfile::tempdir().unwrap();
    let backups = dir.path().display();
    let site = Site::start(1, &[&format!("--backup-to={backups}")]).await;
    site.told("tenant create shop");
    site.told("ctl --tenant shop put state wrong");
    site.told("backup now --tenant shop --to wrong");
    site.told("ctl --tenant shop put state good");
    let mut number = 0;
    let mut until_newest_backup_has = |state: &str| {
        until("the newest backup has the state", || {
            number += 1;
            site.insists(&format!("tenant restore try{number} --from {backups} --of shop"));
            site.get(&format!("try{number}"), "state") == state
        });
    };
    site.told(&format!("backup now --tenant shop --to {backups}"));
    until_newest_backup_has("good");
    site.told("tenant restore shop --replace --from wrong");
    until_newest_backup_has("wrong");

    site.told("tenant undelete shop --as former");
    site.told("tenant delete shop");
    site.told("tenant delete former");
    site.told("tenant undelete former --as shop");
    until_newest_backup_has("good");
    site.told(&format!("tenant restore shop --replace --from {backups}"));
    assert_eq!(site.get("shop", "state"), "good");
}
