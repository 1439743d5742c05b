//! A watch on all keys that delivers only complete revisions.

use kontiki_api::kv::event::EventType;
use kontiki_api::rpc::{WatchCreateRequest, WatchRequest, WatchResponse, watch_request::RequestUnion};
use kontiki_etcd_client::Connection;
use kontiki_etcd_client::calls::held_open;
use kontiki_etcd_client::messages::Refusal;
use kontiki_etcd_recovery::standby::{CallError, Watch, Watched};
use kontiki_kv::KeyValue;
use kontiki_kv::standby::Revision;
use tokio::sync::oneshot;
use tonic::metadata::MetadataValue;
use tonic::{Status, Streaming};

use super::link::{Link, broken_stream};
use super::messages::key_value;

pub struct GrpcWatch {
    responses: Streaming<WatchResponse>,
    _open: oneshot::Sender<()>,
    /// The last revision of a fragment, which the next fragment may continue.
    unfinished: Option<Revision>,
}

pub async fn open(link: &Link, from: i64) -> Result<GrpcWatch, CallError> {
    let create = WatchCreateRequest {
        key: "\0".into(),
        range_end: "\0".into(),
        start_revision: from,
        fragment: true,
        ..WatchCreateRequest::default()
    };
    let request = WatchRequest { request_union: Some(RequestUnion::CreateRequest(create)) };
    let open = async |at: &Connection| {
        let (requests, open) = held_open(vec![request.clone()]);
        let mut requests = tonic::Request::new(requests);
        // Without this, a member that is cut off from its cluster would keep the watch open.
        requests.metadata_mut().insert("hasleader", MetadataValue::from_static("true"));
        let mut responses = at.watch().watch(requests).await?.into_inner();
        let created = responses.message().await?.ok_or_else(|| Status::unavailable("the watch was closed"))?;
        if created.canceled && created.compact_revision == 0 {
            return Err(refusal_in(&created.cancel_reason));
        }
        Ok((created, GrpcWatch { responses, _open: open, unfinished: None }))
    };
    let (created, watch) = link.call(open).await?;
    link.head_of(created.header)?;
    if created.canceled { Err(CallError::Compacted) } else { Ok(watch) }
}

/// etcd puts the text of a whole gRPC error there.
fn refusal_in(reason: &str) -> Status {
    let status = Status::unknown(reason.rsplit("desc = ").next().unwrap_or(reason));
    if Refusal::of(&status).is_some() { status } else { Status::unavailable(reason) }
}

impl Watch for GrpcWatch {
    async fn next(&mut self) -> Result<Watched, CallError> {
        let response = match self.responses.message().await {
            Ok(Some(response)) => response,
            other => return Err(broken_stream("the watch", other.err())),
        };
        if response.compact_revision > 0 {
            return Err(CallError::Compacted);
        }
        if response.canceled {
            return Err(broken_stream("the watch", Some(refusal_in(&response.cancel_reason))));
        }
        Ok(complete_revisions(&mut self.unfinished, response))
    }
}

fn complete_revisions(unfinished: &mut Option<Revision>, response: WatchResponse) -> Watched {
    let mut revisions: Vec<Revision> = unfinished.take().into_iter().collect();
    for event in response.events {
        let is_deletion = event.r#type() == EventType::Delete;
        let kv = key_value(event.kv.unwrap_or_default());
        let revision = kv.mod_revision;
        let change =
            if is_deletion { KeyValue { key: kv.key, mod_revision: revision, ..KeyValue::default() } } else { kv };
        match revisions.last_mut() {
            Some(last) if last.revision == revision => last.changes.push(change),
            _ => revisions.push(Revision { revision, changes: vec![change] }),
        }
    }
    if response.fragment {
        *unfinished = revisions.pop();
    }
    Watched { revisions, head: response.header.unwrap_or_default().revision }
}

#[cfg(test)]
mod tests {
    use kontiki_api::kv::{Event, KeyValue};

    use super::*;

    #[test]
    fn a_revision_that_spans_fragments_is_delivered_once_and_whole() {
        let mut unfinished = None;
        let mut receive = |revisions: &[i64], fragment| {
            let put = |revision: &i64| KeyValue { mod_revision: *revision, version: 1, ..KeyValue::default() };
            let events = revisions.iter().map(|it| Event { kv: Some(put(it)), ..Event::default() }).collect();
            let watched = complete_revisions(&mut unfinished, WatchResponse { events, fragment, ..Default::default() });
            watched.revisions.iter().map(|it| (it.revision, it.changes.len())).collect::<Vec<_>>()
        };
        assert_eq!(receive(&[2, 3, 3], true), [(2, 1)]);
        assert_eq!(receive(&[3], true), []);
        assert_eq!(receive(&[3, 4], false), [(3, 4), (4, 1)]);
    }
}
