//! What counts toward a tenant's quota, and how a full tenant recovers.

use kontiki_api::rpc::AuthRoleAddRequest;
use kontiki_api::rpc::auth_client::AuthClient;
use tonic::Code;

use super::{Site, put};
use crate::support::until;

#[tokio::test(flavor = "multi_thread")]
async fn roles_count_toward_the_quota() {
    let site = Site::start(1, &[]).await;
    site.told("tenant create small --port --quota 1MiB");
    let small = site.channel("small", 0);
    put(&small, "key", "value").await.unwrap();
    site.told("ctl --tenant small role add short");
    let mut added = 0;
    for number in 0..30 {
        let name = format!("{number}{}", "x".repeat(100_000));
        match AuthClient::new(small.clone()).role_add(AuthRoleAddRequest { name }).await {
            Ok(_) => added += 1,
            Err(status) => assert_eq!(status.code(), Code::ResourceExhausted),
        }
    }
    assert!((1..=12).contains(&added), "{added}");
    until("the operator sees it", || site.told("tenant list").contains("full"));
    site.told("ctl --tenant small role delete short");
}
