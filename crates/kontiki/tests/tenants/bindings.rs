//! Certificates whose names pass from one customer to another, and their fate in restores.

use serde_json::json;

use super::Site;
use super::identity::{OWNER, create, warnings};
use super::restores::{OFTEN, until_saved, until_settings};
use super::secured::{STRICT, Secured};
use crate::support::{run, until};

#[test]
fn a_name_that_is_bound_again_does_not_bring_its_old_certificates() {
    let secured = Secured::start(1, &[STRICT]);
    let site = &secured.site;
    secured.issue("first", "apiserver");
    secured.issue("former", "kontiki-tenant:shop");
    create(&secured, "shop", "--bind apiserver");
    site.told("tenant set shop --unbind apiserver");
    site.told("tenant set shop --bind apiserver");
    assert_eq!(secured.told("first", OWNER), "shop");

    site.told("tenant delete shop");
    create(&secured, "shop", "");
    assert!(site.told("tenant set shop --bind apiserver").contains("apiserver (if issued after"));
    secured.issue("second", "apiserver");
    assert_eq!(secured.told("second", OWNER), "shop");
    secured.refuses("first", OWNER, "was issued before its common name");
    site.told("tenant set shop --bind mover --certificates-since any");
    secured.refuses("first", OWNER, "was issued before its common name");
    secured.refuses("former", OWNER, "issue a new certificate");

    site.told("tenant set shop --certificates-since now");
    secured.refuses("second", OWNER, "has been revoked");
    site.told("tenant set shop --unbind apiserver");
    site.told("tenant set shop --bind apiserver");
    secured.refuses("second", OWNER, "has been revoked");
    site.told("tenant set shop --certificates-since any");
    assert_eq!(secured.told("first", OWNER), "shop");

    let shown = site.json(r"tenant create bank --bind one,two --bind Bank\,Inc");
    assert_eq!(shown["certificate_names"], json!(["Bank,Inc", "one", "two"]));
}

#[test]
fn an_undeleted_tenant_rejects_certificates_from_the_time_when_its_name_was_free() {
    let secured = Secured::start(1, &[STRICT]);
    secured.issue("before", "kontiki-tenant:shop");
    create(&secured, "shop", "");
    secured.site.told("tenant delete shop");
    secured.issue("between", "kontiki-tenant:shop");
    secured.site.told("tenant undelete shop");
    secured.issue("after", "kontiki-tenant:shop");
    assert_eq!([secured.told("before", OWNER), secured.told("after", OWNER)], ["shop", "shop"]);
    secured.refuses("between", OWNER, "issue a new certificate");
}

#[test]
fn the_doctor_explains_that_the_default_tenant_is_closed() {
    let secured = Secured::start(1, &[STRICT, "--require-tenant"]);
    let (_, report, _) = run(secured.site.cluster.directory(), &secured.site.words("doctor -w json"));
    assert!(report.contains("the default tenant is closed"), "{report}");
}

#[test]
fn a_tenant_that_is_not_restored_does_not_pass_on_its_certificates() {
    let directory = tempfile::tempdir().unwrap();
    let from = directory.path().display();
    let mut secured = Secured::start(1, &[STRICT, &format!("--backup-to={from}"), OFTEN]);
    secured.issue("former", "kontiki-tenant:left");
    create(&secured, "left", "");
    create(&secured, "shop", "--bind marker");
    until_settings(directory.path(), |settings| settings["identities"]["bindings"]["marker"].is_object());
    until_saved(&secured.site, directory.path(), "shop");
    secured.site.cluster.kill(0);
    std::fs::remove_dir_all(secured.site.cluster.data_dir(0)).unwrap();
    secured.start_all();
    warnings(&secured, &format!("tenant restore --all --from {from} --except left"));
    create(&secured, "left", "");
    secured.refuses("former", OWNER, "issue a new certificate");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_restore_to_an_earlier_time_keeps_later_revocations() {
    let directory = tempfile::tempdir().unwrap();
    let from = directory.path().display();
    let mut secured = Secured::start(1, &[STRICT, &format!("--backup-to={from}"), OFTEN]);
    for name in ["kept", "unbound", "moved"] {
        secured.issue(name, name);
    }
    secured.issue("first", "kontiki-tenant:gone");
    create(&secured, "gone", "--bind moved");
    create(&secured, "shop", "--bind kept,unbound");
    until_settings(directory.path(), |settings| settings["identities"]["bindings"]["kept"].is_object());
    for name in ["gone", "shop"] {
        until_saved(&secured.site, directory.path(), name);
    }
    let time = jiff::Timestamp::now();
    secured.site.told("tenant delete gone");
    create(&secured, "gone", "--bind moved");
    secured.issue("second", "kontiki-tenant:gone");
    secured.site.told("tenant set shop --unbind unbound");
    until_settings(directory.path(), |settings| settings["identities"]["bindings"]["unbound"]["is_revoked"] == true);
    secured.site.cluster.kill(0);
    let lost = std::fs::read_dir(directory.path().join("tenant-settings")).unwrap().next().unwrap().unwrap();
    let lost = lost.file_name().into_string().unwrap();

    // The first tenant brings the bindings of the others, and a cluster without strict mode is warned about.
    let lenient = Site::start(1, &[]).await;
    let all = format!("tenant restore --all --from {from} --time {time}");
    let (status, _, warned) = run(lenient.cluster.directory(), &lenient.words(&format!("{all} --except shop")));
    assert!(status.success() && warned.contains("bindings require strict identity mode"), "{warned}");

    std::fs::remove_dir_all(secured.site.cluster.data_dir(0)).unwrap();
    secured.start_all();
    let warned = warnings(&secured, &format!("{all} --except shop"));
    assert!(warned.contains("bound to another tenant") && warned.contains("took the name gone"), "{warned}");
    secured.refuses("kept", OWNER, "its tenant has been deleted");
    assert!(warnings(&secured, &all).contains("\"unbound\" is not bound to tenant shop"));
    assert_eq!([secured.told("first", OWNER), secured.told("kept", OWNER)], ["gone", "shop"]);
    secured.refuses("second", OWNER, "issue a new certificate");
    for file in ["unbound", "moved"] {
        secured.refuses(file, OWNER, "has been unbound");
    }

    // The restore of a single tenant brings its bindings too.
    let other = Site::start(1, &[]).await;
    let single = format!("tenant restore shop --from {from} --cluster {lost}");
    let (status, _, warned) = run(other.cluster.directory(), &other.words(&single));
    assert!(status.success() && warned.contains("bindings require strict identity mode"), "{warned}");
    assert_eq!(other.json("tenant show shop")["certificate_names"], json!(["kept"]));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_member_that_cannot_read_the_bindings_makes_no_certificate_an_administrator() {
    let mut secured = Secured::start(1, &[STRICT]);
    secured.issue("plane", "apiserver");
    create(&secured, "shop", "--bind apiserver");
    secured.site.cluster.terminate(0).await;
    let directory = secured.site.cluster.data_dir(0).join("member/tenants/0000000000000002/state.redb");
    std::fs::write(directory, [7; 8_192]).unwrap();
    let strict = secured.site.cluster.flags(0);
    secured.site.cluster.set_flags(0, strict.iter().filter(|flag| *flag != STRICT).cloned().collect());
    secured.site.cluster.spawn(0);
    let endpoint = format!("--endpoints={}", secured.url(0));
    let put = ["ctl", "put", "key", "value", &endpoint, "--cacert=ca.crt", "--cert=plane.crt", "--key=plane.key"];
    until("the member refuses the certificate", || {
        let (status, _, error) =
            run(secured.site.cluster.directory(), &[&put[..], &["--command-timeout=10s"]].concat());
        assert!(!status.success(), "the tenant's client has written to the default tenant");
        error.contains("cannot tell whether the certificate is bound")
    });
    let status = [&["ctl", "status"], &put[4..], &["--command-timeout=10s"]].concat();
    until("the status has the reason", || {
        let (status, shown, _) = run(secured.site.cluster.directory(), &status);
        !status.success() && shown.contains("tenant directory")
    });

    secured.site.cluster.kill(0);
    secured.site.cluster.set_flags(0, strict);
    secured.site.cluster.spawn(0);
    secured.site.insists("ctl put key value");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_restore_of_an_earlier_backup_does_not_revive_an_admission() {
    let directory = tempfile::tempdir().unwrap();
    let from = directory.path().display();
    let site = Site::start(1, &[]).await;
    for line in ["create kept", "create revoked", "create shop --admit kept,revoked"] {
        site.told(&format!("tenant {line}"));
    }
    site.insists(&format!("backup now --all --to {from}"));
    let time = jiff::Timestamp::now();
    site.told("tenant set shop --admit kept");
    site.insists(&format!("backup now --all --to {from}"));

    let new = Site::start(1, &[]).await;
    let all = format!("tenant restore --all --from {from} --time {time}");
    let (status, _, warned) = run(new.cluster.directory(), &new.words(&all));
    assert!(status.success() && warned.contains("certificates of tenant revoked"), "{warned}");
    assert_eq!(new.json("tenant show shop")["admits"], json!(["kept"]));
}
