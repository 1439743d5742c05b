//! Digests that describe only the last change.

use std::io::Read;
use std::path::Path;

use kontiki_embed::typed::*;

use crate::support::{GROUP, quick, soon};

/// Its snapshots do not contain the last change. Each member rejects its own number.
struct Forgetful {
    member: u64,
    last_change: u64,
}

impl StateMachine for Forgetful {
    type Command = u64;
    type Output = ();
    type Error = ();
    type Storage = InMemory;

    fn apply(&mut self, change: u64, _: &Context) -> Result<(), ApplyError<()>> {
        self.last_change = 0;
        if change == self.member {
            return Err(().into());
        }
        self.last_change = change;
        Ok(())
    }

    fn snapshot(&self) -> Result<Snapshot, Failure> {
        Snapshot::encode(&())
    }

    fn restore(&mut self, snapshot: &mut dyn Read) -> Result<(), Failure> {
        Snapshot::decode(snapshot)
    }

    fn digest(&self) -> Option<u64> {
        Some(self.last_change)
    }
}

async fn start(dir: &Path, network: &Network, id: u64) -> Node<Forgetful> {
    let builder = Node::builder(NodeId(id)).data_dir(dir.join(id.to_string())).network(network).settings(quick());
    builder.start(move |_| Forgetful { member: id, last_change: 0 }).await.unwrap()
}

#[tokio::test(flavor = "multi_thread")]
async fn a_restart_is_no_divergence_but_a_rejection_by_one_member_is() {
    let dir = tempfile::tempdir().unwrap();
    let network = Network::new([1, 2].map(NodeId));
    let first = start(dir.path(), &network, 1).await;
    let second = start(dir.path(), &network, 2).await;
    second.group(GROUP).propose(5).await.unwrap();
    second.group(GROUP).checkpoint().await.unwrap();
    second.shutdown().await.unwrap();
    let _second = start(dir.path(), &network, 2).await;

    let group = first.group(GROUP);
    soon(group.retry(|| group.transfer(NodeId(1)))).await.unwrap();
    soon(group.leadership()).await.unwrap();
    // A change of the leader can skip a comparison, so the command is repeated.
    let mut disputed = Vec::new();
    soon(async {
        while first.metrics().diverged == 0 {
            disputed.extend(group.propose(2).await.map(|reply| reply.index));
            tokio::time::sleep(quick().election_timeout).await;
        }
    })
    .await;
    assert!(group.report().await.unwrap().divergence.unwrap().index >= disputed[0]);
}
