//! Collects facts about the machine and the cluster. Nothing is judged here, and nothing in the cluster is changed.
//! Every step has a time limit, and independent steps run at the same time.

pub mod certificates;
pub mod config;

pub mod member;
pub mod metrics;

pub mod scan;
pub mod traffic;

use futures_util::future::join_all;

use self::config::Config;

use self::member::Visit;
use self::scan::Scan;
use self::traffic::Watched;
use super::args::Options;
use crate::health::facts::{self, Answer, Facts};
use kontiki_cli::doctor::certificates::Certificates;
use kontiki_cli::doctor::machine::{self, Machine};
use kontiki_cli::doctor::now;
use kontiki_etcd_client::trouble::Cause;
use kontiki_etcd_client::{Connection, Context};

/// All facts.
pub struct Seen {
    /// This machine's time at the end, in seconds since 1970.
    pub now: f64,
    pub config: Option<Config>,
    pub machine: Machine,
    /// The certificates in files.
    pub files: Vec<Certificates>,
    /// None with `--machine-only`.
    pub cluster: Option<Cluster>,
}

/// The facts about a cluster.
pub struct Cluster {
    pub facts: Facts,
    /// One for each member that is running, or may be.
    pub visits: Vec<Visit>,
    /// The certificates that members present.
    pub presented: Vec<Certificates>,
    pub scan: Result<Scan, String>,
    /// The writes that a watch has seen. None if all members count their requests themselves.
    pub watched: Option<Result<Watched, String>>,
}

/// Collects all facts.
pub async fn everything(context: &Context, options: &Options, config: Option<Config>) -> Seen {
    let settings = config.as_ref().and_then(|config| config.as_ref().ok());
    let files = certificates::in_files(context, settings);
    let cluster = async { if options.machine_only { None } else { Some(cluster(context, options).await) } };
    let (machine, cluster) = tokio::join!(machine::look(config::directories(options, settings)), cluster);
    Seen { now: now(), config, machine, files, cluster }
}

async fn cluster(context: &Context, options: &Options) -> Cluster {
    let mut facts = facts::gather(context).await;
    let running = running(&facts);
    let connect = async |answer: &&Answer| match &answer.status {
        Ok(_) => context.connect_only(&answer.endpoint).await,
        Err(trouble) => Err(trouble.text.clone()),
    };
    let connections = join_all(running.iter().map(connect)).await;
    let reader = reader(&running, &connections);
    let visit = |(answer, connection)| member::visit(context, answer, Result::as_ref(connection).ok());
    let load = async {
        let visits = join_all(running.iter().copied().zip(&connections).map(visit)).await;
        let is_counted = visits.iter().all(|visit| visit.traffic.is_ok());
        let watched = match reader {
            _ if is_counted && !visits.is_empty() => None,
            Some(reader) => Some(traffic::watch(context, reader).await),
            None => Some(Err(NOBODY.to_owned())),
        };
        (visits, watched)
    };
    let scan = async { scan::scan(context, reader.ok_or(NOBODY)?, options.scan_time).await };
    let ((visits, watched), scan, presented) = tokio::join!(load, scan, certificates::presented(context, &facts));
    add_quotas(&mut facts, &visits);
    Cluster { facts, visits, presented, scan, watched }
}

const NOBODY: &str = "no member is responding to requests";

/// One endpoint for each member that is running. A member without a quorum, or one that refuses this user, still serves
/// its metrics.
fn running(facts: &Facts) -> Vec<&Answer> {
    let id = |answer: &Answer| answer.status.as_ref().ok().and_then(|status| status.header).map(|head| head.member_id);
    let mut running: Vec<&Answer> = Vec::new();
    for answer in facts.answers.iter().filter(|answer| answer.relayed_for.is_none()) {
        let is_new = match &answer.status {
            Ok(_) => running.iter().all(|known| id(known) != id(answer)),
            Err(trouble) => {
                matches!(trouble.cause, Cause::Alone | Cause::OtherHistory | Cause::Refused(_) | Cause::LoginTimeout)
            }
        };
        if is_new {
            running.push(answer);
        }
    }
    running
}

/// The member from which keys are read: a follower if there is one, because the leader has more to do.
fn reader<'a>(running: &[&Answer], connections: &'a [Result<Connection, String>]) -> Option<&'a Connection> {
    let usable = running.iter().zip(connections).filter_map(|(answer, connection)| {
        let status = answer.status.as_ref().ok()?;
        let leads = status.header.is_some_and(|header| header.member_id == status.leader);
        Some(((status.is_learner, status.leader == 0, leads), connection.as_ref().ok()?))
    });
    usable.min_by_key(|(drawbacks, _)| *drawbacks).map(|(_, connection)| connection)
}

/// Up to version 3.5, etcd reports its quota only as a metric.
fn add_quotas(facts: &mut Facts, visits: &[Visit]) {
    for answer in &mut facts.answers {
        let Ok(status) = &mut answer.status else { continue };
        let visit = visits.iter().find(|visit| visit.id == status.header.map(|header| header.member_id));
        if let (0, Some(quota)) = (status.db_size_quota, visit.and_then(|v| v.value("etcd_server_quota_backend_bytes")))
        {
            status.set_quota(quota as i64);
        }
    }
}
