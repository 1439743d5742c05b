//! Leader tasks that fail.

use kontiki_embed::typed::*;

use crate::journal::*;
use crate::support::{GROUP, soon};

async fn until_written(node: &Node<Journal>) -> String {
    soon(node.group(GROUP).wait_for(|journal| journal.words().pop())).await.unwrap()
}

#[tokio::test(flavor = "multi_thread")]
async fn a_task_that_panics_is_counted_and_restarted() {
    let dir = tempfile::tempdir().unwrap();
    let node = start(builder(dir.path(), 1)).await;
    let mut run = 0;
    tokio::spawn(node.group(GROUP).run_as_leader(move |leader| {
        run += 1;
        assert!(run > 1, "a panic in the closure");
        async move {
            assert!(run > 5, "a panic in the future");
            leader.propose(word(&format!("run {run}"))).await?;
            Ok(())
        }
    }));
    assert_eq!(until_written(&node).await, "run 6");
    assert!(node.metrics().to_prometheus().contains("\nkontiki_embed_leader_task_failures_total 5\n"));
}

#[tokio::test(flavor = "multi_thread")]
async fn leadership_moves_to_the_only_member_on_which_the_task_works() {
    let dir = tempfile::tempdir().unwrap();
    let network = network();
    let nodes = three(|id| builder(dir.path(), id).network(&network)).await;
    for node in &nodes {
        let works = node.id() == NodeId(3);
        tokio::spawn(node.group(GROUP).run_as_leader(move |leader| async move {
            if !works {
                return Err("this member cannot reach the mail server".into());
            }
            leader.propose(word("sent")).await?;
            Ok(())
        }));
    }
    assert_eq!(until_written(&nodes[0]).await, "sent");
}
