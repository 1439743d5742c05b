//! The health of the whole cluster, for the console and the metrics. This member asks the others at their ports for members, which
//! needs no login, and judges by the rules of `kontiki ctl status`.

use std::sync::Arc;
use std::time::{Duration, Instant};

use futures_util::future::join_all;
use kontiki_api::rpc::{AlarmMember, AlarmType, Member, ResponseHeader, StatusResponse};
use kontiki_etcd_health::facts::{Answer, Facts};
use kontiki_etcd_health::status::{Details, MemberStatus};
use kontiki_etcd_health::trouble::{Cause, Trouble};
use kontiki_health::notice::Notice;
use kontiki_kv::Alarm;
use kontiki_raft::NodeId;
use prost::Message as _;

use crate::convert;
use crate::services::maintenance::status_with_duties as status;
use crate::shared::Server;

/// Longest wait for another member, and for a majority.
const TIMEOUT: Duration = Duration::from_secs(1);
/// Facts that are younger are used again, so that no number of pages and scrapes becomes a load for the cluster.
const FRESH: Duration = Duration::from_millis(300);

const CERTIFICATES_INTERVAL: Duration = Duration::from_secs(5);

/// What a member tells the others.
#[derive(Clone, PartialEq, prost::Message)]
struct Told {
    #[prost(message, optional, tag = "1")]
    status: Option<StatusResponse>,
    /// The members that it does not hear, if it leads.
    #[prost(uint64, repeated, tag = "2")]
    unheard: Vec<u64>,
    /// The members to which it has no connection.
    #[prost(uint64, repeated, tag = "3")]
    unconnected: Vec<u64>,
    // Tags 4, 5 and 10 stay unused. Release 0.1.3 waits for them before it creates the first tenant or a standby.
    /// True if it runs in strict identity mode.
    #[prost(bool, tag = "9")]
    is_strict: bool,
    /// The [`Details`] of the status, as JSON. Releases before 0.1.4 send none.
    #[prost(string, tag = "11")]
    details: String,
}

/// Lets the other members ask this one, until the future is dropped.
pub(crate) async fn offer(server: Arc<Server>) {
    let Some(transport) = server.store.transport() else { return };
    loop {
        // The answer must be there at once, but only the engine's next turn can say whom it hears.
        let (server, unheard) = (Arc::downgrade(&server), unheard(&server).await); // weak, because the server holds the transport
        let tell = move || {
            let told = |it: Arc<Server>| {
                let status = status(&it);
                Told {
                    status: Some(status.to_etcd()),
                    details: status.details().to_json(),
                    unheard: unheard.clone(),
                    unconnected: unconnected(&it),
                    is_strict: !it.settings.administrators.is_empty(),
                }
            };
            server.upgrade().map(told).unwrap_or_default().encode_to_vec().into()
        };
        transport.offer_status(Some(Arc::new(tell)));
        tokio::time::sleep(FRESH).await;
    }
}

async fn unheard(server: &Server) -> Vec<u64> {
    let leads = server.store.leadership().borrow().is_leader;
    let raft = if leads { server.store.raft_status().await } else { None };
    raft.into_iter().flat_map(|raft| raft.peers).filter(|peer| !peer.active).map(|peer| peer.id.0).collect()
}

fn unconnected(server: &Server) -> Vec<u64> {
    let peers = server.store.transport().map(|transport| transport.statistics()).unwrap_or_default();
    peers.into_iter().filter(|(_, peer)| !peer.connected).map(|(id, _)| id.0).collect()
}

/// Connections between members outlive their certificates, so a wrong one would show only at the next restart. This tries new
/// connections, and puts what is refused into the status of this member.
pub(crate) async fn try_certificates(server: Arc<Server>) {
    let Some(transport) = server.store.transport().filter(|transport| transport.has_tls()) else { return };
    loop {
        tokio::time::sleep(CERTIFICATES_INTERVAL).await;
        let own = server.current_header().member_id;
        let others: Vec<_> = server.store.members().into_iter().filter(|member| member.id != own).collect();
        let failures = join_all(others.iter().map(|member| transport.ask_status(NodeId(member.id), TIMEOUT))).await;
        let refusals = others.iter().zip(failures).filter_map(|(member, asked)| {
            let failure = asked.err().filter(|failure| failure.is_about_tls())?;
            Some(Notice::PeerTls { peer: member.name.clone(), cause: failure.to_string() })
        });
        server.refusals.send_replace(refusals.collect());
    }
}

/// What the members say now.
pub(super) async fn facts(server: &Server) -> Facts {
    facts_within(server, FRESH).await
}

/// What the members have said at most `age` before this call. Concurrent calls share one round of questions.
pub(super) async fn facts_within(server: &Server, age: Duration) -> Facts {
    let called = Instant::now();
    let mut last = server.facts.lock().await;
    if let Some((_, facts)) = last.as_ref().filter(|(at, _)| *at + age > called) {
        return facts.clone();
    }
    let facts = gather(server).await;
    last.insert((Instant::now(), facts)).1.clone()
}

async fn gather(server: &Server) -> Facts {
    let mut members: Vec<Member> = server.store.members().into_iter().map(convert::member).collect();
    // The findings name the addresses that were asked. A member without client URLs was never started.
    members.iter_mut().filter(|it| !it.client_urls.is_empty()).for_each(|it| it.client_urls.clone_from(&it.peer_urls));
    let others = members.iter().filter(|member| member.id != server.current_header().member_id);
    let ask = async |member| (member, told_by(server, member).await);
    let read = tokio::time::timeout(TIMEOUT, server.store.read_barrier());
    let (told, read, mut unheard) = tokio::join!(join_all(others.map(ask)), read, unheard(server));
    // The first answer decides which cluster is meant.
    let mut answers = vec![Answer {
        endpoint: server.store.name().to_owned(),
        aliases: Vec::new(),
        status: Ok(status(server)),
        relayed_for: None,
    }];
    let own = server.current_header().member_id;
    let mut broken_links: Vec<_> = unconnected(server).into_iter().map(|other| (own, other)).collect();
    let leads = |(member, told): &(&Member, Result<Told, Trouble>)| {
        told.clone().ok().filter(|told| told.status.as_ref().is_some_and(|status| status.leader == member.id))
    };
    let leader = told.iter().find_map(leads).unwrap_or_default();
    for (member, mut told) in told {
        // If only the link from here is broken, the leader's word stands for that member.
        if told.as_ref().is_err_and(|why| matches!(why.cause, Cause::Away | Cause::Hung))
            && broken_links.contains(&(own, member.id))
            && !leader.unheard.contains(&member.id)
            && !leader.unconnected.contains(&member.id)
            && let Some(status) = leader.status.clone()
        {
            let header = status.header.map(|header| ResponseHeader { member_id: member.id, ..header });
            told = Ok(Told {
                status: Some(StatusResponse { header, errors: Vec::new(), db_size: 0, ..status }),
                ..Told::default()
            });
        }
        broken_links.extend(told.iter().flat_map(|told| &told.unconnected).map(|other| (member.id, *other)));
        unheard.extend(told.iter().flat_map(|told| &told.unheard));
        let status = told.and_then(|told| {
            let message = told.status.ok_or_else(|| unseen("the member is starting or is running an older version"))?;
            Ok(MemberStatus::received(message, Details::from_json(&told.details)))
        });
        answers.push(Answer::of(member, status));
    }
    let is_cut_off = unheard.contains(&server.current_header().member_id);
    let is_led = |answer: &Answer| answer.status.as_ref().is_ok_and(|status| status.leader != 0);
    let quorum = match read {
        Ok(Ok(())) => Ok(()),
        // This member is the one that is cut off, so its read says nothing about the others.
        _ if (is_cut_off || !is_led(&answers[0])) && answers.iter().any(is_led) => {
            Err(unseen("this member is partitioned from the rest of the cluster"))
        }
        _ => Err(Trouble::away("a linearizable read could not reach a quorum")),
    };
    let alarm = |(member_id, alarm)| {
        let alarm = if alarm == Alarm::NoSpace { AlarmType::Nospace } else { AlarmType::Corrupt };
        AlarmMember { member_id, alarm: alarm.into() }
    };
    let alarms = server.store.reader().alarms().map_err(|error| unseen(&error.to_string()));
    Facts {
        members: Ok(members),
        answers,
        alarms: alarms.map(|all| all.into_iter().map(alarm).collect()),
        quorum,
        unheard,
        broken_links,
    }
}

/// The names of the members that may not enforce certificate bindings.
#[derive(Default)]
pub(super) struct IdentityModes {
    /// These run without strict identity mode.
    pub lenient: Vec<String>,
    /// These did not answer.
    pub unknown: Vec<String>,
}

pub(super) async fn identity_modes(server: &Server) -> IdentityModes {
    let own = server.current_header().member_id;
    let unconnected = unconnected(server);
    let mut modes = IdentityModes::default();
    for member in server.store.members().into_iter().map(convert::member) {
        let is_strict = if member.id == own {
            Some(!server.settings.administrators.is_empty())
        } else if unconnected.contains(&member.id) {
            None
        } else {
            told_by(server, &member).await.ok().filter(|told| told.status.is_some()).map(|told| told.is_strict)
        };
        // A member that has never started has no name.
        let name = if member.name.is_empty() { format!("{:x}", member.id) } else { member.name };
        match is_strict {
            Some(true) => {}
            Some(false) => modes.lenient.push(name),
            None => modes.unknown.push(name),
        }
    }
    modes
}

async fn told_by(server: &Server, member: &Member) -> Result<Told, Trouble> {
    let transport = server.store.transport().ok_or_else(|| unseen("this member is running without peer networking"))?;
    let began = Instant::now();
    let told = transport.ask_status(NodeId(member.id), TIMEOUT).await;
    if told.is_err() && began.elapsed() >= TIMEOUT && is_listening(member).await {
        return Err(Trouble::hung());
    }
    let told = told.map_err(|failure| match failure.is_about_tls() {
        true => unseen(&failure.to_string()),
        false => Trouble::away(failure.to_string()),
    })?;
    Ok(told.and_then(|bytes| Told::decode(bytes).ok()).unwrap_or_default())
}

/// The kernel accepts connections for a process that is suspended, but not for one that has exited.
async fn is_listening(member: &Member) -> bool {
    let mut attempts = Vec::new();
    for url in &member.peer_urls {
        let Some(("http" | "https", address)) = url.split_once("://") else { continue };
        let address = address.trim_end_matches('/').to_owned();
        attempts.push(tokio::time::timeout(TIMEOUT / 4, tokio::net::TcpStream::connect(address)));
    }
    join_all(attempts).await.iter().any(|attempt| matches!(attempt, Ok(Ok(_))))
}

fn unseen(text: &str) -> Trouble {
    Trouble { text: text.to_owned(), cause: Cause::Unseen }
}
