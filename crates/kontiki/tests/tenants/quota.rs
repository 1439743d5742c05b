//! What counts toward a tenant's quota, and how a full tenant recovers.

use kontiki_api::rpc::auth_client::AuthClient;
use kontiki_api::rpc::kv_client::KvClient;
use kontiki_api::rpc::{AuthRoleAddRequest, AuthenticateRequest, PutRequest, RequestOp, TxnRequest, request_op};
use tonic::Code;

use super::{Site, put};
use crate::support::{until, wait_for};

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

#[tokio::test(flavor = "multi_thread")]
async fn a_raised_quota_takes_effect_while_the_member_that_raised_the_alarm_is_down() {
    let mut site = Site::start(3, &[]).await;
    site.told("tenant create small --port --quota 1MiB");
    let at_last = site.channel("small", 2);
    wait_for(async || match put(&at_last, "key", vec![1; 400_000]).await {
        Err(status) if status.code() == Code::ResourceExhausted => Ok(()),
        other => Err(format!("{other:?}")),
    })
    .await;
    site.cluster.kill(2);
    site.insists("tenant set small --quota 1GiB");
    site.insists("ctl --tenant small put key value");
}

#[tokio::test(flavor = "multi_thread")]
async fn the_tokens_of_a_user_with_a_huge_name_count_toward_the_quota() {
    let site = Site::start(1, &["--bcrypt-cost=4"]).await;
    site.told("tenant create small --port --quota 1MiB");
    let name = "x".repeat(100_000);
    for command in [&format!("user add {name}:word"), "user add root:word", "auth enable"] {
        site.told(&format!("ctl --tenant small {command}"));
    }
    let mut client = AuthClient::new(site.channel("small", 0));
    let mut log_in = async |name: &str| {
        client.authenticate(AuthenticateRequest { name: name.to_owned(), password: "word".to_owned() }).await
    };
    let mut tokens = 0;
    for _ in 0..30 {
        tokens += usize::from(log_in(&name).await.is_ok());
    }
    assert!((1..=12).contains(&tokens), "{tokens}");
    log_in("root").await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_full_tenant_is_compacted_when_an_api_server_tries_to() {
    let site = Site::start(1, &[]).await;
    site.told("tenant create small --port --quota 1MiB");
    let small = site.channel("small", 0);
    let write_in_txn = async |key: &'static str| {
        let put = PutRequest { key: key.into(), value: "1".into(), ..PutRequest::default() };
        let success = vec![RequestOp { request: Some(request_op::Request::RequestPut(put)) }];
        KvClient::new(small.clone()).txn(TxnRequest { success, ..TxnRequest::default() }).await
    };
    for number in 0..30 {
        let _ = put(&small, &format!("object{number}"), vec![1; 100_000]).await;
    }
    site.told("ctl --tenant small del object --prefix");

    for key in ["other", "compact_rev_key"] {
        assert_eq!(write_in_txn(key).await.unwrap_err().code(), Code::ResourceExhausted);
    }
    site.told("ctl --tenant small get object0 --rev 2");
    wait_for(async || write_in_txn("compact_rev_key").await.map_err(|status| status.to_string())).await;
    site.refuses("ctl --tenant small get object0 --rev 2", "compacted");
}
