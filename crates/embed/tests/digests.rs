//! Digests that describe only the last change.

use std::io::Read;
use std::sync::atomic::{AtomicUsize, Ordering::SeqCst};

use kontiki_embed::typed::*;

use crate::support::{GROUP, quick, soon};

static DIGESTS: AtomicUsize = AtomicUsize::new(0);

/// Its snapshots do not contain the last change.
#[derive(Default)]
struct Forgetful {
    last_change: Option<u64>,
}

impl StateMachine for Forgetful {
    type Command = Option<u64>;
    type Output = ();
    type Error = ();
    type Storage = InMemory;

    fn apply(&mut self, change: Option<u64>, _: &Context) -> Result<(), ApplyError<()>> {
        self.last_change = Some(change.ok_or(())?);
        Ok(())
    }

    fn snapshot(&self) -> Result<Snapshot, Failure> {
        Snapshot::encode(&())
    }

    fn restore(&mut self, snapshot: &mut dyn Read) -> Result<(), Failure> {
        Snapshot::decode(snapshot)
    }

    fn digest(&self) -> Option<u64> {
        DIGESTS.fetch_add(1, SeqCst);
        Some(self.last_change.unwrap_or(0))
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_restored_state_machine_is_compared_only_from_its_first_change() {
    let dir = tempfile::tempdir().unwrap();
    for _ in 0..2 {
        let builder = Node::builder(NodeId(1)).data_dir(dir.path()).settings(quick());
        let node = builder.start(|_| Forgetful::default()).await.unwrap();
        let group = node.group(GROUP);
        soon(group.leadership()).await.unwrap();
        assert_eq!(group.propose(None).await, Err(ProposeError::Rejected(())));
        assert_eq!(DIGESTS.load(SeqCst), 0);

        group.propose(Some(5)).await.unwrap();
        // Another member might accept this command, so rejections are compared too.
        assert_eq!(group.propose(None).await, Err(ProposeError::Rejected(())));
        assert_eq!(DIGESTS.swap(0, SeqCst), 2);
        group.checkpoint().await.unwrap();
        node.shutdown().await.unwrap();
    }
}
