//! A restore gets the last changes of a tenant that is being served, and never repeats a revision.

use super::Site;
use super::restores::{moment, until_saved, warnings};

/// A tenant `shop` whose next changes wait for the interval, because its first change has just been saved.
async fn site_with_interval(destination: &std::path::Path, interval: &str) -> Site {
    let to = format!("--backup-to={}", destination.display());
    let site = Site::start(1, &[&to, &format!("--backup-changes-interval={interval}")]).await;
    site.told("tenant create shop");
    until_saved(&site, destination, "shop");
    site.told("ctl --tenant shop put key first");
    until_saved(&site, destination, "shop");
    site
}

#[tokio::test(flavor = "multi_thread")]
async fn a_restore_waits_for_the_change_log_of_a_served_tenant() {
    let directory = tempfile::tempdir().unwrap();
    let from = directory.path().display();
    let site = site_with_interval(directory.path(), "5s").await;
    site.told("ctl --tenant shop role add crew");
    let said = warnings(&site, &format!("tenant restore copy --of shop --from {from}"));
    assert_eq!(site.told("ctl --tenant copy role list"), "crew\n");
    for wrong in ["MISSING", "ends here", "anyone who can connect"] {
        assert!(!said.contains(wrong), "{said}");
    }

    site.told("ctl --tenant shop put key second");
    let time = moment().await;
    site.told("ctl --tenant shop del key");
    site.told(&format!("tenant restore shop --replace --from {from} --time {time}"));
    assert_eq!(site.get("shop", "key"), "second");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_restore_counts_missing_revisions_and_a_deleted_tenant_saves_them() {
    let directory = tempfile::tempdir().unwrap();
    let from = directory.path().display();
    let site = site_with_interval(directory.path(), "1h").await;
    site.told("ctl --tenant shop put key second");
    site.told("ctl --tenant shop put key third");
    let said = warnings(&site, &format!("tenant restore copy --of shop --from {from}"));
    assert!(said.contains("MISSING") && said.contains("missing revisions: 2"), "{said}");

    site.told("tenant delete shop");
    site.insists(&format!("tenant restore whole --of shop --from {from} --revision 4"));
    assert_eq!(site.get("whole", "key"), "third");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_revision_bump_counts_from_later_restores_too() {
    let directory = tempfile::tempdir().unwrap();
    let from = directory.path().display();
    let site = site_with_interval(directory.path(), "200ms").await;
    let revision = |site: &Site| site.json("ctl --tenant shop get key")["header"]["revision"].as_i64().unwrap();
    let time = moment().await;
    site.told(&format!("tenant restore shop --replace --from {from} --latest --bump-revision 5000"));
    site.told("ctl --tenant shop put key second");
    until_saved(&site, directory.path(), "shop");
    let seen = revision(&site);

    for which in ["--all --without-ports", "shop"] {
        let new = Site::start(1, &[]).await;
        new.told(&format!("tenant restore {which} --from {from} --time {time} --bump-revision 100"));
        assert_eq!(new.get("shop", "key"), "first");
        assert_eq!(revision(&new), seen + 100);
    }
    site.told(&format!("tenant restore shop --replace --from {from} --time {time} --bump-revision 100"));
    assert_eq!(revision(&site), seen + 100);
}
