//! Where the members are. A program names some of them; the others tell their addresses when they connect, and members pass on
//! what they were told. So a node that joins needs to know one member, and members can move.
//!
//! The file `addresses` and the answer to other members have the same text: a line with an ID and an address for each member.
//! Both are only hints, because the handshake of a connection shows who is at the other end.

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::{Arc, Weak};
use std::time::{Duration, Instant};

use kontiki_code_size::CollectTree;
use kontiki_raft::{Index, NodeId};
use kontiki_sync::Mutex;
use kontiki_tls::Connector;
use kontiki_transport::{Transport, ask};
use kontiki_world::Disk;

use crate::adapter::common::Common;
use crate::checked::{Reader, replace};
use crate::replica::Status;

const LOOK_AGAIN: Duration = Duration::from_millis(200);
/// Time between two rounds of questions while a member cannot be reached, and the time limit of each question.
const ASK_AGAIN: Duration = Duration::from_secs(1);

type Book = BTreeMap<NodeId, String>;

/// The addresses of the other members.
pub struct Addresses {
    /// From the program. They are always dialed, and first.
    given: Book,
    learned: Book,
    /// The members that the log named at the start. The groups show older ones until they have a leader and have applied it.
    logged: BTreeSet<NodeId>,
    disk: Arc<dyn Disk>,
    path: PathBuf,
}

fn encode(book: impl IntoIterator<Item = (NodeId, String)>) -> Vec<u8> {
    book.into_iter().flat_map(|(id, address)| format!("{} {address}\n", id.0).into_bytes()).collect()
}

fn decode(bytes: &[u8]) -> Book {
    let entry = |line: &str| {
        line.split_once(' ').and_then(|(id, address)| Some((NodeId(id.parse().ok()?), address.to_owned())))
    };
    String::from_utf8_lossy(bytes).lines().filter_map(entry).collect_map()
}

impl Addresses {
    /// Reads what was learned before. This blocks. A file that cannot be read is written anew.
    pub fn open(given: Book, logged: BTreeSet<NodeId>, disk: Arc<dyn Disk>, path: PathBuf) -> Addresses {
        let block = Reader::open(&*disk, &path).ok().flatten().and_then(|mut reader| reader.next_block().ok()?);
        Addresses { given, learned: block.map(|block| decode(&block)).unwrap_or_default(), logged, disk, path }
    }

    /// The given peers, and those of `members` whose address is known.
    pub fn peers(&self, members: &BTreeSet<NodeId>) -> Vec<(NodeId, Vec<String>)> {
        let mut peers: BTreeMap<_, _> =
            self.given.iter().map(|(id, address)| (*id, vec![address.clone()])).collect_map();
        for (id, address) in self.learned.iter().filter(|(id, _)| members.contains(id)) {
            let addresses = peers.entry(*id).or_default();
            addresses.extend((!addresses.contains(address)).then(|| address.clone()));
        }
        peers.into_iter().collect()
    }

    /// Keeps the peers of a transport in line with the members of all groups. Never returns.
    pub async fn follow<M>(
        mut self,
        transport: Arc<Transport>,
        connector: Option<Arc<Connector>>,
        common: Arc<Common<M>>,
    ) {
        let teller = Arc::downgrade(&transport);
        transport
            .answer_with(Arc::new(move || encode(teller.upgrade().iter().flat_map(|it| it.told_addresses())).into()));
        let (mut members, mut saved, mut asked) = (BTreeSet::new(), self.learned.clone(), None::<Instant>);
        loop {
            if common.has_other_members.swap(false, Relaxed) {
                members = common.replicas.members();
                if !self.logged.is_empty() {
                    let all: Vec<Status> = common.replicas.all().iter().map(|replica| replica.status()).collect();
                    if all
                        .iter()
                        .all(|status| status.leader.is_some() && status.applied >= status.committed.max(Index(1)))
                    {
                        self.logged.clear();
                    } else if all.iter().all(|status| status.leader.is_some()) {
                        common.has_other_members.store(true, Relaxed); // a state machine is still at work, so look again
                    }
                }
                members.extend(&self.logged);
                members.remove(&common.member);
            }
            let states = transport.statistics();
            let is_connected = |id: &NodeId| states.get(id).is_some_and(|peer| peer.connected);
            if !members.iter().all(is_connected) && asked.is_none_or(|at| at.elapsed() >= ASK_AGAIN) {
                for (_, addresses) in self.peers(&members).into_iter().filter(|(id, _)| is_connected(id)) {
                    // The learned one is the newer.
                    let answer = ask(&addresses[addresses.len() - 1], connector.as_deref(), ASK_AGAIN).await;
                    let heard = decode(&answer.unwrap_or_default());
                    self.learned.extend(heard.into_iter().filter(|(id, _)| members.contains(id) && !is_connected(id)));
                }
                asked = Some(Instant::now());
            }
            self.learned.extend(transport.told_addresses().into_iter().filter(|(id, _)| members.contains(id)));
            transport.set_peers(self.peers(&members));
            if saved != self.learned {
                saved.clone_from(&self.learned);
                self.save().await;
            }
            tokio::time::sleep(LOOK_AGAIN).await;
        }
    }

    async fn save(&self) {
        let (disk, path, text) = (Arc::clone(&self.disk), self.path.clone(), encode(self.learned.clone()));
        let write = move || replace(&*disk, &path, |writer| writer.write_block(&text));
        if let Ok(Err(error)) = tokio::task::spawn_blocking(write).await {
            tracing::warn!(path = %self.path.display(), %error, "cannot save the other members' addresses");
        }
    }
}

/// Lets a leader find out whether a new member and the others know each other's addresses.
pub struct Introductions {
    pub transport: Weak<Transport>,
    pub connector: Option<Arc<Connector>>,
    /// The members for which that was waited for.
    pub done: Mutex<BTreeSet<NodeId>>,
}

impl Introductions {
    /// Waits a moment until those of `voters` that are connected with this node are connected with `learner` too. Otherwise the
    /// only member that knows the way to a new voter could fail, and take the majority with it.
    pub async fn until_known(&self, learner: NodeId, voters: &[NodeId]) {
        let deadline = Instant::now() + 3 * ASK_AGAIN;
        while !self.done.lock().contains(&learner) {
            let told: Book = self.transport.upgrade().iter().flat_map(|it| it.told_addresses()).collect_map();
            if let Some(address) = told.get(&learner) {
                let known = decode(&ask(address, self.connector.as_deref(), ASK_AGAIN).await.unwrap_or_default());
                let is_known = voters.iter().all(|id| !told.contains_key(id) || known.contains_key(id));
                // A learner of an earlier release never says.
                if is_known || Instant::now() >= deadline {
                    self.done.lock().insert(learner);
                    return;
                }
            } else if Instant::now() >= deadline {
                return;
            }
            tokio::time::sleep(LOOK_AGAIN / 4).await;
        }
    }
}
