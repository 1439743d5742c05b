//! A cluster with real files, threads and sockets in one process, which several test programs use.

use std::net::TcpListener;
use std::path::Path;
use std::time::Duration;

use crate::ports::fresh_listener;
use bytes::Bytes;
use kontiki_kv::{Command, KeyRange, PutRequest, RangeRequest};
use kontiki_store::{Given, InitialMember, MembershipOptions, Options, Store, Tuning, Upkeep};

pub const TIMEOUT: Duration = Duration::from_secs(20);

pub struct Cluster {
    pub dir: tempfile::TempDir,
    pub members: Vec<InitialMember>,
    pub stores: Vec<Option<Store>>,
}

pub fn options(dir: &Path, members: &[InitialMember], at: usize, listener: TcpListener) -> Options {
    Options {
        name: members[at].name.clone(),
        given: Given { name: true, initial_cluster: true, initial_cluster_token: true },
        data_dir: dir.join(&members[at].name),
        wal_dir: None,
        initial_cluster: members.to_vec(),
        initial_cluster_token: "test".into(),
        new_cluster: true,
        force_new_cluster: false,
        advertise_peer_urls: members[at].peer_urls.clone(),
        advertise_client_urls: vec![format!("http://127.0.0.1:{}", 1 + at)],
        peer_listeners: vec![listener.into()],
        peer_connector: None,
        heartbeat_interval: Duration::from_millis(100),
        election_timeout: Duration::from_secs(1),
        pre_vote: true,
        quota_bytes: 0,
        trailing_entries: 5_000,
        progress_notify_interval: Duration::from_millis(200),
        request_bytes_max: 1 << 20,
        upkeep: Upkeep { lease_error: Duration::from_secs(2), ..Upkeep::default() },
        auth: kontiki_store::AuthOptions::default(),
        membership: MembershipOptions::default(),
        tuning: Tuning::default(),
    }
}

impl Cluster {
    pub async fn of(size: usize) -> Cluster {
        let dir = tempfile::tempdir().unwrap();
        let listeners: Vec<TcpListener> = (0..size).map(|_| fresh_listener()).collect();
        let members: Vec<InitialMember> = listeners
            .iter()
            .enumerate()
            .map(|(at, listener)| InitialMember {
                name: format!("m{at}"),
                peer_urls: vec![format!("http://{}", listener.local_addr().unwrap())],
            })
            .collect();
        let mut stores = Vec::new();
        for (at, listener) in listeners.into_iter().enumerate() {
            stores.push(Some(Store::start(options(dir.path(), &members, at, listener)).await.unwrap()));
        }
        Cluster { dir, members, stores }
    }

    pub fn store(&self, at: usize) -> &Store {
        self.stores[at].as_ref().unwrap()
    }

    pub async fn leader(&self) -> usize {
        let mut seen = self.stores.iter().flatten().next().unwrap().leadership();
        let leader =
            tokio::time::timeout(TIMEOUT, seen.wait_for(|now| now.leader.is_some())).await.unwrap().unwrap().leader;
        let found = self
            .stores
            .iter()
            .position(|store| store.as_ref().is_some_and(|store| Some(store.status().member_id) == leader));
        found.unwrap()
    }

    /// A listener at the address of a member that has stopped.
    pub async fn listener(&self, at: usize) -> TcpListener {
        let address = self.members[at].peer_urls[0].trim_start_matches("http://").to_owned();
        // Tasks of the runtime close the sockets of the stopped member shortly after it has stopped.
        let end = tokio::time::Instant::now() + TIMEOUT;
        loop {
            match TcpListener::bind(&address) {
                Ok(listener) => return listener,
                Err(error) => assert!(tokio::time::Instant::now() < end, "{address}: {error}"),
            }
            tokio::task::yield_now().await;
        }
    }

    pub async fn restart(&mut self, at: usize) {
        let options = options(self.dir.path(), &self.members, at, self.listener(at).await);
        self.stores[at] = Some(Store::start(options).await.unwrap());
    }

    pub async fn stop(&mut self, at: usize) {
        self.stores[at].take().unwrap().stop().await;
    }
}

pub fn put(key: &str, value: &str) -> Command {
    Command::Put(PutRequest {
        key: Bytes::copy_from_slice(key.as_bytes()),
        value: Bytes::copy_from_slice(value.as_bytes()),
        ..PutRequest::default()
    })
}

pub fn one(key: &str) -> KeyRange {
    KeyRange { key: Bytes::copy_from_slice(key.as_bytes()), range_end: Bytes::new() }
}

pub fn all() -> KeyRange {
    KeyRange { key: Bytes::from_static(&[0]), range_end: Bytes::from_static(&[0]) }
}

pub async fn read(store: &Store, key: &str) -> Option<String> {
    store.read_barrier().await.unwrap();
    let (result, _) = store.reader().range(&RangeRequest { range: one(key), ..RangeRequest::default() }).unwrap();
    result.kvs.first().map(|kv| String::from_utf8(kv.value.to_vec()).unwrap())
}
