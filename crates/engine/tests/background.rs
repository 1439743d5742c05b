//! Work that the runtime does on its own threads without being asked.

use std::path::Path;
use std::sync::Arc;
use std::time::{Duration, Instant};

use kontiki_engine::{Engine, GroupStart, Runtime, Settings};
use kontiki_log::{Identity, Log, Options};
use kontiki_raft::{Configuration, GroupId, NodeId};
use kontiki_transport::Transport;
use kontiki_world::{Clock, Disk, OpenMode, RealClock, SimDisk};

use crate::support::ledger::Ledger;

#[tokio::test]
async fn the_scrub_finds_a_damaged_state() {
    let (disk, clock): (Arc<dyn Disk>, Arc<dyn Clock>) = (Arc::new(SimDisk::new(1)), Arc::new(RealClock::default()));
    let options = Options { segment_bytes: 16 << 10, ..Options::default() };
    let log = Log::open(disk.clone(), Path::new("/wal"), Identity { cluster_id: 1, member_id: 1 }, options).unwrap().0;
    let never = Duration::from_secs(3_600);
    let settings =
        Settings { checkpoint_quiet: never, checkpoint_age: never, scrub_round: Duration::ZERO, ..Settings::default() };
    let mut engine = Engine::new(NodeId(1), log, settings, clock.now());
    let configuration = Arc::new(Configuration::of([NodeId(1)]));
    let start = GroupStart { group: GroupId(1), configuration, incarnation: None, seed: 1, force_new_cluster: false };
    engine.add_group(start, None, Ledger::open(disk.clone(), Path::new("/state"))).unwrap();
    let state = Path::new("/state/ledger");
    disk.open(state, OpenMode::New).unwrap().write_all_at(b"no checkpoint", 0).unwrap();

    let identity = kontiki_transport::Identity { cluster_id: 1, member_id: NodeId(1), boot: 1 };
    let transport = Transport::start(identity, vec![], vec![], None, Arc::new(|_| {}), Default::default()).unwrap();
    let failed = |error| panic!("the engine stopped: {error}");
    let _runtime = Runtime::start(engine, Arc::default(), Arc::new(transport), clock, Arc::default(), failed).unwrap();
    let (end, mut looks) = (Instant::now() + Duration::from_secs(60), tokio::time::interval(Duration::from_millis(10)));
    while disk.exists(state).unwrap() {
        assert!(Instant::now() < end, "the damaged state is still there");
        looks.tick().await;
    }
}
