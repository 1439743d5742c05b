//! `kontiki standby proxy`: a TCP proxy that moves its clients when a cutover between an etcd and a Kontiki store needs that.

mod forward;

use std::convert::Infallible;
use std::time::Duration;

use kontiki_cli::Failure;
use kontiki_etcd_client::session::asked_to_end;
use kontiki_etcd_client::{Address, Context};
use kontiki_etcd_recovery::standby::routing::{Backend, EtcdState, KontikiState, route};
use kontiki_etcd_recovery::standby::{CallError, Remote as _, StandbyError, status_of};
use kontiki_kv::standby::{Phase, Record};
use tokio::net::TcpListener;
use tokio::sync::watch;
use tokio::time::{Instant, sleep, timeout};

use self::forward::{Backends, Members};
use super::args::{ProxyArgs, Sides};
use crate::remote::{GrpcRemote, failure, say};

/// A cutover waits for twice this time before it raises its fence.
const POLL: Duration = Duration::from_millis(250);
/// Writes are paused until all proxies have switched.
const POLL_IN_CUTOVER: Duration = Duration::from_millis(15);
/// A store that takes longer counts as silent in this round.
const ASK_TIMEOUT: Duration = Duration::from_secs(2);

fn members_of(store: &Context) -> Result<Members, Failure> {
    let addresses = store.settings.endpoints.iter().map(|endpoint| Address::parse(endpoint));
    Ok(Members::new(addresses.collect::<Result<_, _>>().map_err(Failure::arguments)?))
}

pub async fn run(args: &ProxyArgs) -> Result<(), Failure> {
    let etcd = args.sides.source()?;
    let kontiki = args.sides.standby()?;
    if etcd.settings.tenant.is_some() || kontiki.settings.tenant.is_some() {
        return Err(Failure::arguments(
            "a TCP proxy cannot select a tenant: give the tenant a dedicated port, and list that port in --to",
        ));
    }
    let backends = Backends { etcd: members_of(&etcd)?, kontiki: members_of(&kontiki)? };
    let listener = TcpListener::bind(args.listen).await;
    let listener = listener.map_err(|error| Failure::io(format!("cannot listen on {}: {error}", args.listen)))?;
    say(&format!("listening on {}", args.listen));
    let (backend, chosen) = watch::channel(None);
    tokio::select! {
        () = asked_to_end() => Ok(()),
        never = forward::serve(listener, backends, chosen) => match never {},
        failed = keep_routing(&args.sides, &backend) => failed.map(drop),
    }
}

/// Asks a store, and lets the next request go to another member if this one hangs.
async fn ask<T>(store: &GrpcRemote, request: impl Future<Output = Result<T, CallError>>) -> Result<T, CallError> {
    timeout(ASK_TIMEOUT, request).await.unwrap_or_else(|_| {
        store.change_member();
        Err(CallError::Unavailable(format!("no response within {ASK_TIMEOUT:?}")))
    })
}

struct Router {
    etcd: GrpcRemote,
    kontiki: GrpcRemote,
    /// The ID of the cluster at `--from`, once it is known to be an etcd.
    etcd_id: Option<u64>,
    /// False once clients are being served, because an etcd that hangs must not delay a switch.
    must_identify: bool,
    ask_etcd_at: Instant,
    /// The last answer, and why there was none.
    etcd_state: EtcdState,
    etcd_problem: Option<String>,
}

/// What the stores have said in one round.
struct Round {
    kontiki: KontikiState,
    etcd: EtcdState,
    is_in_cutover: bool,
    is_refused: bool,
    /// Why the flags do not fit the stores. Kontiki then counts as silent.
    mistake: Option<StandbyError>,
    problems: Vec<String>,
}

/// Ends only for a mistake in the flags, and only before the first client has been forwarded.
async fn keep_routing(sides: &Sides, backend: &watch::Sender<Option<Backend>>) -> Result<Infallible, Failure> {
    let mut router = Router::new(sides)?;
    let mut said = String::new();
    let mut has_served = false;
    loop {
        let current = *backend.borrow();
        let round = router.ask_stores().await;
        if let Some(mistake) = round.mistake.clone().filter(|_| !has_served) {
            return Err(failure(mistake));
        }
        let chosen = route(round.kontiki, round.etcd, current);
        has_served |= chosen.is_some();
        if chosen != current {
            backend.send_replace(chosen);
        }
        let news = round.describe(chosen);
        if news != said {
            say(&news);
            said = news;
        }
        // A store that has been seeded or bootstrapped again can have another ID, which the connections would go on refusing.
        if round.is_refused
            && let Ok(new) = Router::new(sides)
        {
            router = Router { etcd_state: router.etcd_state, ..new };
        }
        router.must_identify |= !has_served;
        sleep(if round.is_in_cutover { POLL_IN_CUTOVER } else { POLL }).await;
    }
}

impl Router {
    fn new(sides: &Sides) -> Result<Router, Failure> {
        Ok(Router {
            etcd: GrpcRemote::new(sides.source()?),
            kontiki: GrpcRemote::new(sides.standby()?),
            etcd_id: None,
            must_identify: true,
            ask_etcd_at: Instant::now(),
            etcd_state: EtcdState::Silent,
            etcd_problem: None,
        })
    }

    async fn ask_stores(&mut self) -> Round {
        let mut round = Round::silent();
        let is_first = self.must_identify;
        if let Err(mistake) = self.ask_kontiki(&mut round).await {
            round.is_refused = true;
            round.problems.push(mistake.to_string());
            round.mistake = Some(mistake);
        }
        // etcd writes these requests to its log, so it is asked only if its answer matters, and no faster in a cutover. The first
        // round shows whether it can be asked at all.
        if matches!(round.kontiki, KontikiState::PointsTo(_)) && !is_first {
            self.etcd_state = EtcdState::Silent;
            return round;
        }
        if !round.is_in_cutover || Instant::now() >= self.ask_etcd_at {
            self.ask_etcd_at = Instant::now() + POLL;
            let mut state = ask(&self.etcd, EtcdState::read(&self.etcd)).await;
            // Silence can disconnect all clients, and may be that of only one member.
            if matches!(state, Err(CallError::Unavailable(_))) {
                state = ask(&self.etcd, EtcdState::read(&self.etcd)).await;
            }
            self.etcd_problem = state.as_ref().err().map(|error| format!("etcd (--from): {error}"));
            round.is_refused |= matches!(state, Err(CallError::Rejected(_)));
            self.etcd_state = state.unwrap_or(self.etcd_state.when_silent());
        }
        round.etcd = self.etcd_state;
        round.problems.extend(self.etcd_problem.clone());
        round
    }

    async fn ask_kontiki(&mut self, round: &mut Round) -> Result<(), StandbyError> {
        if std::mem::take(&mut self.must_identify) {
            self.identify_etcd().await?;
        }
        match ask(&self.kontiki, KontikiState::read(&self.kontiki)).await {
            Ok((state, status)) => {
                if let Some(record) = &status.record {
                    self.check_peer(record)?;
                    round.is_in_cutover = matches!(record.phase, Phase::Fencing | Phase::Drained | Phase::Aborting);
                }
                round.kontiki = state;
            }
            Err(CallError::Unsupported) => return Err(StandbyError::NotFromEtcd("the proxy")),
            Err(error) => {
                round.is_refused = matches!(error, CallError::Rejected(_));
                round.problems.push(format!("Kontiki (--to): {error}"));
            }
        }
        Ok(())
    }

    async fn identify_etcd(&mut self) -> Result<(), StandbyError> {
        if self.etcd_id.is_some() {
            return Ok(());
        }
        match ask(&self.etcd, status_of(&self.etcd)).await {
            Ok(_) => return Err(StandbyError::NotFromEtcd("the proxy")),
            Err(CallError::Unsupported) => {
                self.etcd_id = ask(&self.etcd, self.etcd.head()).await.ok().map(|head| head.cluster_id);
            }
            Err(_) => {} // it may have been stopped after the cutover
        }
        Ok(())
    }

    /// The record of another replication says nothing about these clients.
    fn check_peer(&self, record: &Record) -> Result<(), StandbyError> {
        if self.etcd_id.is_some_and(|id| id != record.peer.cluster_id) {
            return Err(StandbyError::OtherPeer(record.peer.endpoints.escape_debug().to_string()));
        }
        if !record.prefix.is_empty() || record.peer.is_import {
            return Err(StandbyError::NotWholeStore);
        }
        Ok(())
    }
}

impl Round {
    fn silent() -> Round {
        Round {
            kontiki: KontikiState::Silent,
            etcd: EtcdState::Silent,
            is_in_cutover: false,
            is_refused: false,
            mistake: None,
            problems: Vec::new(),
        }
    }

    fn describe(&self, chosen: Option<Backend>) -> String {
        let state = match chosen {
            Some(Backend::Etcd) => "forwarding clients to etcd",
            Some(Backend::Kontiki) => "forwarding clients to Kontiki",
            None => "holding client connections, because neither side is known to be the primary",
        };
        if chosen.is_none() && matches!(self.kontiki, KontikiState::Empty | KontikiState::Unrelated) {
            return format!("{state}: no replication is set up between this etcd and the store at --to");
        }
        if self.problems.is_empty() { state.to_owned() } else { format!("{state}; {}", self.problems.join("; ")) }
    }
}
