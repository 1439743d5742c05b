//! Backups that a lifecycle rule has moved to an archive tier, where they cannot be read.

use super::credentials::with_variables;
use super::mock::Mock;
use crate::support::Cluster;

#[tokio::test]
async fn archived_encrypted_backups_block_neither_listing_nor_new_backups() {
    let storage = Mock::start();
    let cluster = Cluster::start(1, &[]).await;
    let key = cluster.directory().join("key");
    std::fs::write(&key, crate::support::AGE_KEY).unwrap();
    let succeeds = |words: &[&str]| {
        let mut command = with_variables(&[("AWS_ACCESS_KEY_ID", "key"), ("AWS_SECRET_ACCESS_KEY", "secret")]);
        command.arg("backup").args(words).args(["--s3-endpoint", &storage.endpoint, "--age-key-file"]).arg(&key);
        let output = command.output().unwrap();
        assert!(output.status.success(), "{words:?}: {output:?}");
    };
    let endpoints = format!("--endpoints={}", cluster.client_url(0));
    succeeds(&["now", "--to=s3://bucket/b", &endpoints]);
    let first: Vec<String> = storage.bucket().objects.keys().cloned().collect();
    storage.bucket().archived.extend(first);

    succeeds(&["list", "--from=s3://bucket/b"]);
    succeeds(&["now", "--to=s3://bucket/b", &endpoints]);
    succeeds(&["verify", "--from=s3://bucket/b"]);
}
