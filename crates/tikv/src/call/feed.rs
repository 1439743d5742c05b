//! The stream `EventFeed` of `cdcpb`.
//!
//! A client registers regions, and TiKV ends a registration when its region splits or moves. The Java client does not notice
//! that, and never gets further changes. So here a registration stands for the keys that the region had, and this store follows
//! them to whichever ranges and stores have them later. Every change is one row that is committed already.

use std::collections::BTreeMap;
use std::pin::pin;
use std::time::Instant;

use kontiki_shards::{Error, Feed, Placement, RangeId, Request, Response, Right, Span, TxnError};
use kontiki_tikv_api::cdcpb::{self, ChangeDataEvent, ChangeDataRequest, change_data_request::Other};
use kontiki_txn::{KeyChange, Timestamp};
use tonic::Status;

use crate::access::{Caller, Session};
use crate::grpc::{Frame, MessageReader, ResponseStream, decode};
use crate::method::Method;
use crate::services;
use crate::shared::{Server, Share};

/// Limit for the registrations of a stream.
const REGISTRATIONS_MAX: usize = 1 << 17;

/// Changes are read only while the connection has room for about one page of them.
const ROOM_BYTES: usize = 1 << 20;

struct Registration {
    region: u64,
    request: u64,
    right: Right,
    /// The last resolved timestamp that was sent, or else the one at which it begins.
    resolved: Timestamp,
    is_initialized: bool,
}

struct Stream {
    feed: Feed,
    /// By their tags in the feed.
    registrations: BTreeMap<u64, Registration>,
    next_tag: u64,
}

/// Serves the stream until the client ends it or the server stops. The next changes are read only when the last ones have left.
pub(super) async fn serve(
    server: &Server,
    share: &Share,
    caller: &Caller,
    incoming: &mut MessageReader,
    outgoing: &mut ResponseStream,
) -> Result<(), Status> {
    let mut stream = Stream { feed: server.client.empty_feed(), registrations: BTreeMap::new(), next_tag: 0 };
    let (mut stop, mut is_open) = (pin!(server.stopping()), true);
    while is_open || !stream.registrations.is_empty() {
        let step = async {
            outgoing.ready().await?;
            drop(share.unsent.until_room(ROOM_BYTES).await);
            tokio::select! {
                found = stream.feed.step(), if !stream.registrations.is_empty() => Ok(found),
                gone = outgoing.gone() => Err(Status::from(gone)),
            }
        };
        tokio::select! {
            biased;
            () = &mut stop => return Err(services::stopping()),
            message = incoming.message(), if is_open => {
                let Some(message) = message? else {
                    is_open = false;
                    continue;
                };
                let began = Instant::now();
                let taken = stream.take(&services::session(server, caller).await?, decode(message.bytes)?).await;
                server.calls.record(Method::EventFeed, began.elapsed(), taken.is_err());
                taken?;
            }
            found = step => match found? {
                Ok(found) => {
                    let events = stream.events(found);
                    // Without placement there are no events, and the stream must outlast that.
                    if events.is_empty() {
                        continue;
                    }
                    // A right may have been taken away.
                    let session = services::session(server, caller).await?;
                    stream.registrations.values().try_for_each(|registration| session.need(registration.right))?;
                    for event in events {
                        let frame = Frame::of(&event);
                        let room = share.unsent.until_room(frame.message().len()).await;
                        outgoing.send(frame.charged(&share.budget, room)?.finish()?)?;
                    }
                }
                // The Java client cannot use a store again whose stream has failed. The resolved timestamp shows the pause.
                Err(TxnError::Store(Error::Unavailable(_) | Error::Unknown(_) | Error::Busy)) => {}
                Err(error) => return Err(Status::failed_precondition(format!("the change feed cannot continue: \
                    {error}"))),
            },
        }
    }
    Ok(())
}

impl Stream {
    async fn take(&mut self, server: &Session<'_>, request: ChangeDataRequest) -> Result<(), Status> {
        let (region, id) = (request.region_id, request.request_id);
        match request.other {
            Some(Other::NotifyTxnStatus(_)) => return Ok(()),
            Some(Other::Deregister(_)) => {
                self.registrations.retain(|_, it| it.request != id || region != 0 && it.region != region);
                self.feed.retain(|tag| self.registrations.contains_key(&tag));
                return Ok(());
            }
            None => {}
        }
        let (asked, cluster) = (request.header.unwrap_or_default().cluster_id, server.store.cluster());
        if asked != 0 && asked != cluster {
            return Err(Status::failed_precondition(format!(
                "the request is for cluster {asked}, but this store is in cluster {cluster}"
            )));
        }
        if request.kv_api() == cdcpb::KvApi::RawKv {
            return Err(Status::unimplemented(
                "raw keys are not versioned in Kontiki, so change feeds are available only for transactional keys",
            ));
        }
        if self.registrations.len() >= REGISTRATIONS_MAX {
            return Err(Status::resource_exhausted(format!(
                "a stream can follow at most {REGISTRATIONS_MAX} regions: open another stream"
            )));
        }
        let (after, span) = (Timestamp(request.checkpoint_ts), span_of(server, &request).await?);
        let right = Session::right_to_follow(&span);
        server.need(right)?;
        self.feed.follow(self.next_tag, span, after);
        if request.extra_op() == cdcpb::ExtraOp::ReadOldValue {
            self.feed.include_previous();
        }
        self.registrations
            .insert(self.next_tag, Registration { region, request: id, right, resolved: after, is_initialized: false });
        self.next_tag += 1;
        Ok(())
    }

    /// The rows come first, and then the timestamps that they have resolved.
    fn events(&mut self, mut found: BTreeMap<u64, Vec<KeyChange>>) -> Vec<ChangeDataEvent> {
        let (mut events, mut risen) = (Vec::new(), BTreeMap::<_, Vec<u64>>::new());
        for (tag, resolved) in self.feed.resolved_by_tag() {
            let Some(registration) = self.registrations.get_mut(&tag) else { continue };
            let mut entries: Vec<cdcpb::Row> = found.remove(&tag).into_iter().flatten().map(row).collect();
            if resolved > registration.resolved {
                if !registration.is_initialized {
                    entries.push(cdcpb::Row { r#type: cdcpb::LogType::Initialized.into(), ..Default::default() });
                }
                (registration.resolved, registration.is_initialized) = (resolved, true);
                risen.entry((resolved.0, registration.request)).or_default().push(registration.region);
            }
            if !entries.is_empty() {
                let (region_id, request_id) = (registration.region, registration.request);
                events.push(cdcpb::Event { region_id, request_id, entries: Some(cdcpb::Entries { entries }) });
            }
        }
        let rows = (!events.is_empty()).then_some(ChangeDataEvent { events, resolved_ts: None });
        let resolved =
            risen.into_iter().map(|((ts, request_id), regions)| cdcpb::ResolvedTs { regions, ts, request_id });
        rows.into_iter()
            .chain(resolved.map(|it| ChangeDataEvent { events: Vec::new(), resolved_ts: Some(it) }))
            .collect()
    }
}

/// The keys of a registration, in the form of bounds. If the region has changed since the client saw it, its end at that time is
/// not known. Then more keys are followed rather than fewer, and the client gets some changes twice.
async fn span_of(server: &Server, request: &ChangeDataRequest) -> Result<Span, Status> {
    let asked = Span::new(request.start_key.clone(), request.end_key.clone());
    let asked = if asked.is_encoded() { asked } else { asked.encoded() };
    let found = server.client.call(Request::Placement(Placement::Range(RangeId(request.region_id)))).await;
    let Response::Ranges(found) = found.map_err(|error| Status::unavailable(error.to_string()))? else {
        return Err(Status::internal("unexpected response from the store"));
    };
    let region = found.into_iter().next().map(|range| range.descriptor).map_or(Span::default(), |range| {
        let is_same = range.epoch.version == request.region_epoch.unwrap_or_default().version;
        if is_same { range.span } else { Span::new(range.span.start, "") }
    });
    let outside =
        || Status::invalid_argument(format!("region {} contains none of the requested keys", request.region_id));
    asked.intersect(&region).ok_or_else(outside)
}

fn row(KeyChange { key, start, commit, value, previous, .. }: KeyChange) -> cdcpb::Row {
    cdcpb::Row {
        start_ts: start.0,
        commit_ts: commit.0,
        r#type: cdcpb::LogType::Committed.into(),
        op_type: if value.is_some() { cdcpb::OpType::Put } else { cdcpb::OpType::Delete }.into(),
        key,
        value: value.unwrap_or_default(),
        old_value: previous.unwrap_or_default(),
    }
}
