//! `Election`: the first client in the queue is the leader, and its key holds the value that it proclaims.

use std::pin::pin;
use std::sync::Arc;

use bytes::Bytes;
use kontiki_api::election::{
    CampaignRequest, CampaignResponse, LeaderKey, LeaderRequest, LeaderResponse, ProclaimRequest, ProclaimResponse,
    ResignRequest, ResignResponse,
};
use kontiki_kv::{DeleteRangeRequest, EventKind, KeyRange, PutRequest, RequestOp};
use kontiki_store::{WatchCreate, WatchKind, WatchStream};
use tonic::Status;

use crate::access;
use crate::grpc::{self, MessageReader, ResponseStream};
use crate::methods::Method;
use crate::services::exchange::only_request;
use crate::services::queue::{self, QueueEntry};
use crate::shared::Server;
use crate::{convert, metrics, queue_keys};

/// Waits until the caller is the leader.
pub(crate) async fn campaign(server: &Arc<Server>, request: CampaignRequest) -> Result<CampaignResponse, Status> {
    let (mut place, before) = QueueEntry::take(server, &request.name, request.lease, request.value.clone()).await?;
    let header = Some(server.current_header()); // from the time of joining the queue, as in etcd
    if before.is_some_and(|before| before != request.value) {
        write(server, leader_key(&request.name, &place), request.value).await?;
    }
    place.reach_front().await?;
    place.keep();
    Ok(CampaignResponse { header, leader: Some(leader_key(&request.name, &place)) })
}

fn leader_key(name: &Bytes, place: &QueueEntry) -> LeaderKey {
    LeaderKey { name: name.clone(), key: place.key.clone(), rev: place.created, lease: place.lease }
}

/// Changes the leader's value.
pub(crate) async fn proclaim(server: &Server, request: ProclaimRequest) -> Result<ProclaimResponse, Status> {
    let revision = write(server, given(request.leader)?, request.value).await?;
    Ok(ProclaimResponse { header: Some(server.header(revision)) })
}

async fn write(server: &Server, leader: LeaderKey, value: Bytes) -> Result<i64, Status> {
    let put = PutRequest { key: leader.key.clone(), value, lease: leader.lease, ..PutRequest::default() };
    match queue::if_created_at(server, leader.key, leader.rev, RequestOp::Put(put)).await? {
        (true, revision) => Ok(revision),
        (false, _) => Err(Status::unknown("election: not leader")),
    }
}

/// Gives up leadership, or the place in the queue. If it was already lost, that is no error.
pub(crate) async fn resign(server: &Server, request: ResignRequest) -> Result<ResignResponse, Status> {
    let leader = given(request.leader)?;
    let range = KeyRange { key: leader.key.clone(), range_end: Bytes::new() };
    let deletion = RequestOp::DeleteRange(DeleteRangeRequest { range, prev_kv: false });
    let (_, revision) = queue::if_created_at(server, leader.key, leader.rev, deletion).await?;
    Ok(ResignResponse { header: Some(server.header(revision)) })
}

fn given(leader: Option<LeaderKey>) -> Result<LeaderKey, Status> {
    leader.ok_or_else(|| Status::unknown("\"leader\" field must be provided"))
}

/// Returns the leader's key and value.
pub(crate) async fn leader(server: &Server, request: LeaderRequest) -> Result<LeaderResponse, Status> {
    let (first, revision) = queue::first(server, &queue_keys::prefix(&request.name)).await?;
    let kv = first.ok_or_else(|| Status::unknown("election: no leader"))?;
    Ok(LeaderResponse { header: Some(server.header(revision)), kv: Some(convert::key_value(kv)) })
}

/// Sends the current leader with its value, and every change of either.
pub(crate) async fn observe(
    server: &Server,
    counters: &metrics::Call,
    requests: &mut MessageReader,
    responses: &mut ResponseStream,
) -> Result<(), Status> {
    server.allow_blocking().await; // an election can have any number of candidates
    let request: LeaderRequest = only_request(counters, requests).await?;
    let permit = access::admit_stream(server, Method::Observe, &request).await?;
    let mut observer = Observer::new(server, &request.name, permit);
    loop {
        responses.ready().await?;
        let changes = tokio::select! {
            changes = observer.next() => changes?,
            gone = responses.gone() => return Err(gone.into()),
        };
        for change in changes {
            let message = grpc::encode(&change)?;
            counters.sent(1, message.len());
            responses.send(message)?;
        }
    }
}

/// Follows the leaders of an election.
pub(crate) struct Observer<'f> {
    server: &'f Server,
    permit: access::Permit,
    prefix: Bytes,
    /// Watches the leader's key, or the whole queue if there is no leader.
    watch: Option<WatchStream>,
    ready: Vec<LeaderResponse>,
}

impl<'f> Observer<'f> {
    pub(crate) fn new(server: &'f Server, name: &[u8], permit: access::Permit) -> Observer<'f> {
        Observer { server, permit, prefix: queue_keys::prefix(name), watch: None, ready: Vec::new() }
    }

    /// The next leader, or the next values of the current one. The caller charges them to the tenant at once.
    pub(crate) async fn next(&mut self) -> Result<Vec<LeaderResponse>, Status> {
        let server = self.server;
        let changes = server.gated(pin!(self.changes())).await?;
        self.permit.confirm(server)?;
        Ok(changes)
    }

    async fn changes(&mut self) -> Result<Vec<LeaderResponse>, Status> {
        loop {
            if !self.ready.is_empty() {
                return Ok(std::mem::take(&mut self.ready));
            }
            match &mut self.watch {
                None => self.look().await?,
                Some(watch) => {
                    let response = watch.next().await;
                    self.take(response.kind);
                }
            }
        }
    }

    /// Reads the current leader, and starts a watch from that revision.
    async fn look(&mut self) -> Result<(), Status> {
        let (first, revision) = queue::first(self.server, &self.prefix).await?;
        let range = match first {
            None => queue_keys::all(&self.prefix),
            Some(kv) => {
                let range = KeyRange { key: kv.key.clone(), range_end: Bytes::new() };
                let header = Some(self.server.header(revision));
                self.ready.push(LeaderResponse { header, kv: Some(convert::key_value(kv)) });
                range
            }
        };
        let mut watch = self.server.store.watch_stream();
        watch.create(WatchCreate { range, start_revision: revision + 1, ..WatchCreate::default() });
        self.watch = Some(watch);
        Ok(())
    }

    /// A new value of the leader is reported. If the leader leaves, or a key appears in an empty queue, the leader must
    /// be read again.
    fn take(&mut self, kind: WatchKind) {
        match kind {
            WatchKind::Created | WatchKind::Progress => {}
            WatchKind::Rejected(_) | WatchKind::Canceled { .. } => self.watch = None,
            WatchKind::Events(events) => {
                for event in events {
                    let new = event.kv.create_revision == event.kv.mod_revision;
                    if event.kind == EventKind::Delete || new {
                        self.watch = None;
                        return;
                    }
                    let header = Some(self.server.header(event.kv.mod_revision));
                    self.ready.push(LeaderResponse { header, kv: Some(convert::key_value(event.kv.clone())) });
                }
            }
        }
    }
}
