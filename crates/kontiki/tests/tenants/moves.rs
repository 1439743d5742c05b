//! A data directory that is copied while its member runs, and again after the member has stopped.

use std::fs;
use std::path::Path;

use super::{Site, put};
use crate::copy::{copy_over, finish_move};
use crate::support::until;

fn note(tenant: &Path) -> Vec<u8> {
    fs::read(tenant.join("dormant")).unwrap_or_default()
}

#[tokio::test(flavor = "multi_thread")]
async fn a_copy_in_two_passes_has_the_last_writes_and_no_deleted_tenant() {
    let mut site = Site::start(1, &[]).await;
    let original = site.cluster.data_dir(0);
    let copy = site.cluster.directory().join("copy");
    let [shop, legacy, gone] = ["shop", "legacy", "gone"].map(|name| {
        site.told(&format!("tenant create {name} --port"));
        site.dir(name, 0)
    });
    until("the tenants are dormant", || !note(&shop).is_empty() && !note(&legacy).is_empty());
    copy_over(&original, &copy);

    site.told("tenant delete gone --keep 0s");
    until("the tenant's files are removed", || !gone.exists());
    for name in ["shop", "legacy"] {
        // This is enough for checkpoints, after which the log no longer has the first write.
        let channel = site.channel(name, 0);
        site.told(&format!("ctl --tenant {name} put key kept"));
        for _ in 0..18 {
            put(&channel, "filler", vec![7; 1 << 20]).await.unwrap();
        }
    }
    assert!(site.cluster.terminate(0).await.success());
    // Earlier releases have no such file while the tenant is open.
    fs::remove_file(legacy.join("dormant")).unwrap();
    finish_move(&original, &copy);

    site.cluster.start_all().await;
    assert_eq!(site.get("shop", "key"), "kept");
    assert_eq!(site.get("legacy", "key"), "kept");
    assert!(!site.told("tenant list").contains("gone"));
    until("the copied files of the deleted tenant are removed", || !gone.exists());
}
