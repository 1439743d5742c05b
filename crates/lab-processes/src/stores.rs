//! The stores of a sharded cluster on this machine, each a process that ends with this one.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::BoxFuture;
use futures_util::future::{join_all, select_all};
use kontiki_shards::{Client, ClusterStatus, Node, Placement, Request, Response, Service as _, Span, StoreStatus};
use kontiki_tikv::Remote;
use kontiki_world::RealClock;
use tokio::time::{sleep, timeout};

use super::error::DemoError;
use super::links::{Door, Links};
use super::plan::{MemberPorts, Plan, free_port};
use super::process::Process;

/// Longest time until all stores have joined and every range has its replicas.
const READY_TIMEOUT: Duration = Duration::from_secs(60);
/// Longest wait for the state of the cluster.
const STATUS_TIMEOUT: Duration = Duration::from_secs(1);
const LOOK_AGAIN: Duration = Duration::from_millis(50);
const ZONES: [&str; 3] = ["a", "b", "c"];

/// All stores. They are counted from zero here, and their names from one.
pub struct Stores {
    directory: PathBuf,
    assignments: Vec<MemberPorts>,
    /// The flags that all stores get.
    flags: Vec<String>,
    running: Vec<Option<(Process, Option<Door>)>>,
    paused: Vec<bool>,
    /// Set if the stores reach each other through this process, so that they can be cut off.
    links: Option<Links>,
    has_zones: bool,
    remote: Arc<Remote>,
}

impl Stores {
    /// Describes the stores of a plan. None runs yet.
    pub fn new(directory: &Path, plan: &Plan, flags: Vec<String>) -> Result<Stores, DemoError> {
        let endpoints: Vec<String> = plan.assignments.iter().map(MemberPorts::client_url).collect();
        let remote = Remote::new(&endpoints, None).map_err(|error| DemoError::Stores(error.to_string()))?;
        Ok(Stores {
            directory: directory.to_owned(),
            assignments: plan.assignments.clone(),
            flags,
            running: plan.assignments.iter().map(|_| None).collect(),
            paused: vec![false; plan.assignments.len()],
            links: None,
            has_zones: false,
            remote: Arc::new(remote),
        })
    }

    /// So many stores on any free ports.
    pub fn anywhere(directory: &Path, count: usize, flags: Vec<String>) -> Result<Stores, DemoError> {
        Stores::new(directory, &Plan::find_stores(directory, Some(count), Some(0))?, flags)
    }

    /// Lets all traffic between the stores pass through this process, so that [`Stores::cut`] works.
    pub fn with_relays(self) -> Stores {
        Stores { links: Some(Links::new(self.assignments.len())), ..self }
    }

    /// Spreads the stores over three zones, if there are enough stores.
    pub fn with_zones(self) -> Stores {
        Stores { has_zones: self.count() >= ZONES.len(), ..self }
    }

    /// The zone of a store.
    pub fn zone(&self, store: usize) -> Option<&'static str> {
        self.has_zones.then_some(ZONES[store % ZONES.len()])
    }

    /// Starts all stores, and waits until every range has its replicas.
    pub fn start_all(&mut self) -> BoxFuture<'_, Result<(), DemoError>> {
        Box::pin(async move {
            let late = DemoError::Stores(format!(
                "the stores were not ready within {} s; their logs are in {}",
                READY_TIMEOUT.as_secs(),
                self.directory.display()
            ));
            timeout(READY_TIMEOUT, self.start_in_order()).await.map_err(|_| late)?
        })
    }

    /// New stores join one after the other, so that their IDs are the numbers in their names.
    async fn start_in_order(&mut self) -> Result<(), DemoError> {
        let (new, old): (Vec<usize>, Vec<usize>) = (0..self.count()).partition(|store| self.is_new(*store));
        for store in old {
            self.start(store).await?;
        }
        for store in new {
            self.start(store).await?;
            while self.status().await.is_none_or(|status| self.find(store, &status).is_none()) {
                self.pause().await?;
            }
        }
        while !self.is_replicated().await {
            self.pause().await?;
        }
        Ok(())
    }

    /// Waits a moment. It is an error if a store has ended.
    async fn pause(&mut self) -> Result<(), DemoError> {
        tokio::select! {
            (store, reason) = self.ended() => Err(DemoError::Stores(format!("{} exited: {reason}", self.name(store)))),
            () = sleep(LOOK_AGAIN) => Ok(()),
        }
    }

    /// True if all stores are up, and placement and every range have a leader and as many voters as they can have.
    pub async fn is_replicated(&self) -> bool {
        let Some(status) = self.status().await else { return false };
        let is_up = |store| self.find(store, &status).is_some_and(|found| found.is_up);
        if !(0..self.count()).all(is_up) || status.placement.descriptor.voters.len() < self.count().min(3) {
            return false;
        }
        let wanted = self.count().min(status.replicas as usize);
        let Ok(Ok(ranges)) = timeout(STATUS_TIMEOUT * 5, self.client().ranges(Span::default())).await else {
            return false;
        };
        ranges.iter().all(|range| range.leader.is_some() && range.descriptor.voters.len() >= wanted)
    }

    /// Starts a store that does not run.
    pub fn start(&mut self, store: usize) -> BoxFuture<'_, Result<(), DemoError>> {
        Box::pin(async move {
            let assignment = &self.assignments[store];
            let failed =
                |error: std::io::Error| DemoError::Stores(format!("cannot start {}: {error}", assignment.name));
            let inner = if self.links.is_some() { free_port()? } else { assignment.peer_port };
            let door = match &self.links {
                Some(links) => Some(links.open(store, assignment.peer_port, inner).await.map_err(failed)?),
                None => None,
            };
            let mut flags = vec![
                "store".to_owned(),
                format!("--data-dir={}", assignment.data_dir(&self.directory).display()),
                format!("--listen={}", self.address(store)),
                format!("--peer-listen=127.0.0.1:{inner}"),
                format!("--peer-advertise={}", assignment.peer_url()),
                format!("--log-outputs={}", self.directory.join(format!("{}.log", assignment.name)).display()),
                "--log-format=console".to_owned(),
            ];
            let others = (0..self.count()).filter(|other| *other != store && !self.is_new(*other));
            flags.extend(others.map(|other| format!("--join={}", self.address(other))));
            flags.extend(self.zone(store).map(|zone| format!("--zone={zone}")));
            flags.extend(self.flags.iter().cloned());
            self.paused[store] = false;
            self.running[store] = Some((Process::start(&flags).map_err(failed)?, door));
            Ok(())
        })
    }

    /// Ends a store at once, as `kill -9` does.
    pub async fn kill(&mut self, store: usize) {
        if let Some((process, _door)) = self.running[store].take() {
            process.kill().await;
        }
    }

    /// Lets a store stop cleanly.
    pub async fn stop(&mut self, store: usize) {
        if let Some((process, _door)) = self.running[store].take() {
            process.stop().await;
        }
    }

    /// Cuts a store off from the others, or connects it again. Clients still reach it.
    pub fn cut(&self, store: usize, cut: bool) {
        let links = self.links.as_ref().expect("only stores with relays are cut off");
        links.cut(store, cut);
    }

    /// True if a store is cut off.
    pub fn is_cut(&self, store: usize) -> bool {
        self.links.as_ref().is_some_and(|links| links.is_cut(store))
    }

    /// Halts the process of a store, or lets it continue.
    pub fn set_paused(&mut self, store: usize, is_paused: bool) {
        if let Some((process, _)) = &self.running[store] {
            if is_paused {
                process.pause()
            } else {
                process.resume()
            }
            self.paused[store] = is_paused;
        }
    }

    /// True if the process of a store is halted.
    pub fn is_paused(&self, store: usize) -> bool {
        self.paused[store] && self.running[store].is_some()
    }

    /// Ends all stores. They are killed, because none is left to take over, and all that they acknowledged is on disk.
    pub fn end(&mut self) -> BoxFuture<'_, ()> {
        Box::pin(async move {
            let running = self.running.iter_mut().filter_map(Option::take);
            join_all(running.map(|(process, _)| process.kill())).await;
        })
    }

    /// Waits until a store ends by itself, and returns it and the reason. This function is cancel-safe.
    pub fn ended(&mut self) -> BoxFuture<'_, (usize, String)> {
        Box::pin(async move {
            let running = self.running.iter_mut().enumerate().filter_map(|(store, run)| Some((store, run.as_mut()?)));
            let endings: Vec<_> =
                running.map(|(store, (process, _))| Box::pin(async move { (store, process.ended().await) })).collect();
            if endings.is_empty() {
                return std::future::pending().await;
            }
            let (ended, ..) = select_all(endings).await;
            self.running[ended.0] = None;
            ended
        })
    }

    /// The cluster as any of its stores sees it.
    pub async fn status(&self) -> Option<ClusterStatus> {
        let asking = self.remote.call(None, Request::Placement(Placement::Cluster));
        let Ok(Ok(Response::Cluster(status))) = timeout(STATUS_TIMEOUT, asking).await else { return None };
        if let Some(links) = &self.links {
            for store in 0..self.count() {
                self.find(store, &status).inspect(|found| links.know(found.info.id.0, store));
            }
        }
        Some(*status)
    }

    /// What the cluster knows about a store.
    pub fn find<'s>(&self, store: usize, status: &'s ClusterStatus) -> Option<&'s StoreStatus> {
        let url = self.assignments[store].peer_url();
        status.stores.iter().rev().find(|found| found.info.peer_url == url)
    }

    /// A new client of the cluster.
    pub fn client(&self) -> Client {
        Client::new(self.remote.clone(), Arc::new(RealClock::default()))
    }

    /// The number of stores.
    pub fn count(&self) -> usize {
        self.assignments.len()
    }

    /// The name of a store, which is also that of its directory.
    pub fn name(&self, store: usize) -> &str {
        &self.assignments[store].name
    }

    /// The address of a store for clients.
    pub fn address(&self, store: usize) -> String {
        format!("127.0.0.1:{}", self.assignments[store].client_port)
    }

    /// The number of a store's process, if it runs.
    pub fn process(&self, store: usize) -> Option<u32> {
        self.running[store].as_ref().and_then(|(process, _)| process.id())
    }

    fn is_new(&self, store: usize) -> bool {
        Node::is_new(&self.assignments[store].data_dir(&self.directory))
    }
}
