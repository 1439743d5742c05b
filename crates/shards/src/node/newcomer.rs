//! How a store without data finds its place: it founds a cluster, or [joins](super::join) one.

use std::sync::Arc;
use std::time::{Duration, Instant};

use kontiki_world::entropy;

use super::directory::Directory;
use super::error::{NodeError, io};
use super::identity::Identity;
use super::join::{Applicant, Setback, save};
use super::options::{NodeOptions, Waiting};
use super::reception::{Claim, Reception};
use crate::api::StoreId;
use crate::bootstrap::{NextStep, Standing};
use crate::service::Service;

/// The pause after the first attempt. It doubles up to the second value.
const PAUSE: (Duration, Duration) = (Duration::from_millis(20), Duration::from_millis(500));
/// Time between two lines in the log that say why the store waits.
const REMINDER: Duration = Duration::from_secs(10);

struct Newcomer<'a> {
    options: &'a NodeOptions,
    directory: &'a Arc<Directory>,
    /// What was saved when the store began to join a cluster, or when one called it.
    begun: Option<Identity>,
    reception: Reception,
    began: Instant,
    token: u64,
}

/// Waits until the store has an ID. `begun` is what an earlier start has saved.
pub async fn identify(
    options: &NodeOptions,
    directory: &Arc<Directory>,
    begun: Option<Identity>,
) -> Result<Identity, NodeError> {
    let reception = open_reception(options, directory)?;
    let mut newcomer = Newcomer { options, directory, begun, reception, began: Instant::now(), token: entropy() };
    match &options.join {
        Some(service) => newcomer.find_cluster(&**service).await,
        None => newcomer.found_alone().await,
    }
}

fn open_reception(options: &NodeOptions, directory: &Directory) -> Result<Reception, NodeError> {
    Reception::open(&options.peer_listener, options.peer_tls.as_ref())
        .map_err(io("open the peer port for the store in", directory.path()))
}

fn founder(because: &str) -> Identity {
    // Some clients keep the ID in a signed number, and all take zero for none.
    let cluster = (entropy() >> 1).max(1);
    tracing::info!(cluster, "bootstrapping a new cluster, because {because}");
    Identity { cluster, store: Some(StoreId(1)), token: entropy(), founder: true, ..Identity::default() }
}

impl Newcomer<'_> {
    fn has_listened(&self) -> bool {
        self.began.elapsed() >= self.options.listen_before_founding
    }

    /// The cluster that calls this address. That is saved, so that no later start founds a cluster while it happens to be down.
    async fn claim(&mut self) -> Result<Option<Claim>, NodeError> {
        let claim = self.reception.claim();
        if let Some(claim) = claim.as_ref().filter(|_| self.begun.is_none()) {
            let identity = Identity { cluster: claim.cluster, token: entropy(), ..Identity::default() };
            self.begun = Some(save(self.directory, identity).await?);
        }
        Ok(claim)
    }

    async fn found_alone(&mut self) -> Result<Identity, NodeError> {
        loop {
            let has_listened = self.has_listened();
            if let Some(claim) = self.claim().await? {
                return Err(NodeError::AddressTaken(claim.explain()));
            }
            match &self.begun {
                _ if !has_listened => tokio::time::sleep(PAUSE.0).await,
                None => return Ok(founder("the data directory is empty and --join is not set")),
                Some(begun) => {
                    return Err(NodeError::Directory(format!(
                        "the store in {} had started joining cluster {}, or was contacted by that cluster: start it \
                         with --join again. To bootstrap a new cluster instead, delete the directory",
                        self.directory.path().display(),
                        begun.cluster
                    )));
                }
            }
        }
    }

    async fn find_cluster(&mut self, service: &dyn Service) -> Result<Identity, NodeError> {
        let (mut pause, mut reminded) = (PAUSE.0, None::<Instant>);
        loop {
            let reason = match self.attempt(service).await {
                Ok(identity) => return Ok(identity),
                Err(Setback::Final(error)) => return Err(error),
                Err(Setback::Wait(reason)) => reason,
            };
            if reminded.is_none_or(|at| at.elapsed() >= REMINDER) {
                tracing::warn!(
                    reason,
                    "waiting for the cluster to become available. To bootstrap a new cluster, start every store listed \
                     in --join with an empty data directory and the same list, or start one store without --join"
                );
                reminded = Some(Instant::now());
            }
            self.options.waiting.send_modify(|waiting| waiting.reason = reason);
            tokio::time::sleep(pause).await;
            pause = (pause * 2).min(PAUSE.1);
        }
    }

    /// Tells others what this store is, and returns that.
    async fn publish_standing(&mut self) -> Result<Standing, NodeError> {
        let has_listened = self.has_listened();
        self.claim().await?;
        let standing = match (&self.begun, &self.options.contacts) {
            (Some(begun), _) => Standing::Expected(begun.cluster),
            (None, Some(contacts)) if has_listened => Standing::Empty { token: self.token, list: contacts.list() },
            (None, _) => Standing::Starting,
        };
        self.options.waiting.send_modify(|Waiting { standing: shown, .. }| *shown = standing.clone());
        Ok(standing)
    }

    async fn attempt(&mut self, service: &dyn Service) -> Result<Identity, Setback> {
        let (options, own) = (self.options, self.publish_standing().await.map_err(Setback::Final)?);
        let mut reason = None;
        if let Some(contacts) = &options.contacts {
            let list = contacts.list();
            let asking = list.iter().map(async |address| (address.clone(), contacts.ask(address).await));
            match own.next_step(&futures_util::future::join_all(asking).await) {
                // A cluster may have called meanwhile.
                NextStep::Found if self.reception.claim().is_none() && options.replaces.is_none() => {
                    return Ok(founder(
                        "all stores listed in --join have empty data directories, and this store is first in the list",
                    ));
                }
                NextStep::Found | NextStep::Join(_) => {}
                NextStep::Wait(why) => reason = Some(why),
                NextStep::Refuse(why) => return Err(Setback::Final(NodeError::Join(why))),
            }
        }
        // This also finds out whether the silence of a store is due to a mistake in the flags.
        let applicant = Applicant {
            directory: self.directory,
            client_url: &options.client_url,
            peer_url: &options.peer_url,
            connector: options.peer_tls.as_ref().map(|tls| &*tls.connector),
            claim: self.reception.claim(),
            replaces: options.replaces,
        };
        let identity = applicant.prepare(service, &mut self.begun).await.map_err(|setback| match setback {
            Setback::Wait(why) => Setback::Wait(reason.unwrap_or(why)),
            refusal @ Setback::Final(_) => refusal,
        })?;
        // The cluster calls as soon as it has recorded this store, and must not hear that it is empty.
        self.reception.close();
        let joined = applicant.request(service, identity).await;
        match &joined {
            Ok(identity) => tracing::info!(cluster = identity.cluster, "joined the cluster"),
            Err(_) => self.reception = open_reception(options, self.directory).map_err(Setback::Final)?,
        }
        joined
    }
}
