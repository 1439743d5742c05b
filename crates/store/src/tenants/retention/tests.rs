#![allow(clippy::unwrap_used)]

use std::path::Path;
use std::sync::atomic::{AtomicI64, AtomicU64, Ordering::Relaxed};

use kontiki_engine::Runtime;
use kontiki_raft::{Configuration, NodeId};
use kontiki_world::{Clock, DirectoryLock, RealClock, Sleep};
use tokio::sync::watch;

use super::*;
use crate::environment::Surroundings;
use crate::tenants::{Change, HostOptions, HostParts, Roster, Template, TenantMachine, Which};
use crate::tests::cluster::{Cluster, options};

const HOUR: Duration = Duration::from_secs(3_600);
const YEAR_MS: i64 = 365 * 24 * 3_600_000;

/// A clock whose time of day can be set.
#[derive(Debug, Default)]
struct WrongClock {
    real: RealClock,
    ahead_ms: AtomicI64,
}

impl Clock for WrongClock {
    fn now(&self) -> Duration {
        self.real.now()
    }

    fn sleep_until(&self, at: Duration) -> Sleep {
        self.real.sleep_until(at)
    }

    fn time_of_day_ms(&self) -> u64 {
        self.real.time_of_day_ms().saturating_add_signed(self.ahead_ms.load(Relaxed))
    }
}

/// The tenants of a cluster with one member.
async fn start(dir: &Path, lock: &Arc<DirectoryLock>, clock: Arc<WrongClock>) -> (Arc<Host>, Runtime<TenantMachine>) {
    let default = Cluster::of(1).await.store(1);
    let founders = Arc::new(Configuration::of([NodeId(1)]));
    let environment = Surroundings { clock: clock.clone(), ..Surroundings::real() };
    let runtime = tokio::runtime::Handle::current();
    let options = HostOptions {
        member_dir: dir.to_owned(),
        lock: Arc::clone(lock),
        cluster_id: 1,
        member_id: 1,
        incarnation: default.0.identity.incarnation,
        roster: watch::channel(Roster { configuration: Arc::clone(&founders), removed: BTreeSet::new() }).1,
        founders,
        levels: default.0.levels.clone(),
        member_name: Arc::new(|id| id.0.to_string()),
        template: Template::of(&options(1, 1)),
        memory_bytes_max: Arc::new(AtomicU64::new(1 << 30)),
        idle_timeout_ms: Arc::new(AtomicU64::new(30_000)),
        open_after_write: Duration::ZERO,
        apply_in_background: Arc::clone(&environment.aside),
        environment,
        spawn: Arc::new(move |task| drop(runtime.spawn(task))),
    };
    let HostParts { host, engine, inbox, tasks, .. } = Host::open(options).unwrap();
    let timings = Arc::clone(&host.site.timings);
    let runtime = Runtime::start_with(engine, inbox, |_, _| (), clock, timings, |error| panic!("{error}")).unwrap();
    tasks.into_iter().for_each(|task| drop(tokio::spawn(task)));
    (host, runtime)
}

#[tokio::test(flavor = "multi_thread")]
async fn a_wrong_clock_does_not_end_the_retention_period() {
    let dir = tempfile::tempdir().unwrap();
    let clock = Arc::new(WrongClock::default());
    let lock = Arc::new(DirectoryLock::unshared(dir.path()));
    let (host, _runtime) = start(dir.path(), &lock, Arc::clone(&clock)).await;
    let delete = async |name: &str, keep: Duration| {
        host.create(name, &Change::default()).await.unwrap();
        host.delete(name, keep, Which::Latest).await.unwrap().id
    };
    clock.ahead_ms.store(-YEAR_MS, Relaxed);
    let while_behind = delete("behind", HOUR).await;
    clock.ahead_ms.store(0, Relaxed);
    let before_jump = delete("jump", HOUR).await;
    let brief = delete("brief", Duration::from_secs(1)).await;
    clock.ahead_ms.store(YEAR_MS, Relaxed);

    assert!(host.until_catalog(Duration::from_secs(60), |catalog| !catalog.has(brief)).await);
    host.purge_expired().await.unwrap();
    assert!(host.record(while_behind).is_some());
    assert!(host.record(before_jump).is_some());

    host.delete("jump", Duration::ZERO, Which::Latest).await.unwrap();
    host.purge_expired().await.unwrap();
    assert!(host.record(before_jump).is_none(), "the operator can still end the period");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_tenant_that_was_deleted_without_a_lease_gets_one() {
    let dir = tempfile::tempdir().unwrap();
    let clock = Arc::new(WrongClock::default());
    let lock = Arc::new(DirectoryLock::unshared(dir.path()));
    let (host, _runtime) = start(dir.path(), &lock, Arc::clone(&clock)).await;
    host.create("old", &Change::default()).await.unwrap();
    let id = host.delete("old", HOUR, Which::Latest).await.unwrap().id;
    let lease = lease_of(host.record(id).unwrap().expiry_ms().unwrap());
    let directory = host.directory().await.unwrap().store;
    directory.propose(kontiki_kv::Command::LeaseRevoke { id: lease }).await.unwrap();

    host.grant_missing_leases().await.unwrap();
    clock.ahead_ms.store(YEAR_MS, Relaxed);
    host.purge_expired().await.unwrap();
    assert!(host.record(id).is_some());
}
