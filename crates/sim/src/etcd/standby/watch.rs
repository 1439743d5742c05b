//! A command's watch on all keys of a member.

use std::rc::Rc;
use std::time::Duration;

use kontiki_etcd_recovery::standby::{CallError, Watch, Watched};
use kontiki_kv::standby::Revision;
use kontiki_store::{SharedEvent, WatchCreate, WatchKind, WatchResponse, WatchStream};

use super::environment::Environment;
use crate::etcd::directory::Connection;
use crate::etcd::requests::every;

pub struct SimWatch {
    environment: Rc<Environment>,
    side: usize,
    connection: Connection,
    stream: WatchStream,
    /// A response in transit, and the time of its arrival.
    arriving: Option<(WatchResponse, Duration)>,
}

impl SimWatch {
    pub fn open(environment: Rc<Environment>, side: usize, connection: Connection, from: i64) -> SimWatch {
        let mut stream = connection.store.watch_stream();
        stream.create(WatchCreate { range: every(), start_revision: from, ..WatchCreate::default() });
        let watches = &environment.sites[side].watches;
        watches.set(watches.get() + 1);
        SimWatch { environment, side, connection, stream, arriving: None }
    }
}

impl Drop for SimWatch {
    fn drop(&mut self) {
        let watches = &self.environment.sites[self.side].watches;
        watches.set(watches.get() - 1);
    }
}

impl Watch for SimWatch {
    async fn next(&mut self) -> Result<Watched, CallError> {
        let environment = &self.environment;
        let broken = || CallError::Unavailable("the watch's connection was closed".to_owned());
        if self.arriving.is_none() {
            let store = self.connection.store.clone();
            let response = tokio::select! {
                biased;
                () = self.connection.broken() => return Err(broken()),
                _ = store.until_replaced(), if !environment.scenario.is_etcd(self.side) => return Err(broken()),
                response = self.stream.next() => response,
            };
            if environment.sites[self.side].is_partitioned.get() || environment.draws_fault() {
                return Err(broken());
            }
            // Responses without a delay let the follower put several of them into one batch.
            let delay = if environment.one_in(2) { environment.latency() } else { Duration::ZERO };
            self.arriving = Some((response, environment.now() + delay));
        }
        if let Some((_, due)) = &self.arriving {
            environment.timers.sleep_until(*due).await;
        }
        let (response, _) = self.arriving.take().expect("a response has been received");
        let revisions = match response.kind {
            WatchKind::Created | WatchKind::Progress => Vec::new(),
            WatchKind::Events(events) => revisions_of(&events),
            WatchKind::Canceled { .. } => return Err(CallError::Compacted),
            WatchKind::Rejected(reason) => return Err(CallError::Rejected(reason)),
        };
        Ok(Watched { revisions, head: response.revision })
    }
}

fn revisions_of(events: &[SharedEvent]) -> Vec<Revision> {
    let revision = |events: &[SharedEvent]| Revision {
        revision: events[0].kv.mod_revision,
        changes: events.iter().map(|event| event.kv.clone()).collect(),
    };
    events.chunk_by(|one, next| one.kv.mod_revision == next.kv.mod_revision).map(revision).collect()
}
