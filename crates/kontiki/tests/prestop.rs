//! `/prestop` holds a member back while the cluster needs it.

use std::time::Duration;

use tokio::time::{Instant, sleep, timeout};

use crate::support::{Cluster, PATIENCE, http_get};

#[tokio::test(flavor = "multi_thread")]
async fn a_member_is_not_let_go_while_another_one_is_down() {
    let mut cluster = Cluster::prepare(3, &[]);
    (1..3).for_each(|at| cluster.spawn(at));
    cluster.wait_ready(2).await;
    let mut hook = tokio::spawn(http_get(cluster.client_port(2), "/prestop"));
    let deadline = Instant::now() + PATIENCE;
    while !cluster.log(2).contains("/prestop is waiting") {
        assert!(Instant::now() < deadline && !hook.is_finished(), "{}", cluster.log(2));
        sleep(Duration::from_millis(20)).await;
    }
    assert!(timeout(Duration::from_secs(4), &mut hook).await.is_err(), "it responds after three seconds otherwise");
    cluster.spawn(0);
    let response = timeout(PATIENCE, hook).await.unwrap().unwrap().unwrap();
    assert!(response.starts_with("HTTP/1.1 200"), "{response}");
}
