//! The connections between the demo's members. The others reach a member at its peer port, where this process listens
//! and passes everything on. So a member can be cut off: then nothing arrives any more in either direction, and
//! connections stay open, as if a cable had been unplugged.

use std::collections::{HashMap, HashSet};
use std::io;
use std::sync::Arc;

use futures_util::future::BoxFuture;
use kontiki_sync::Mutex;
use tokio::io::{AsyncRead, AsyncReadExt as _, AsyncWrite, AsyncWriteExt as _};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::watch;
use tokio::task::{JoinHandle, JoinSet};

/// A connection begins with these bytes, and with the sender's ID at this place (docs/internals/formats/peer.md).
const GREETING: &[u8] = b"kontiki\n";
const SENDER_AT: usize = 20;
/// With this class, the sender offers the socket for a connection in the opposite direction.
const OFFER: u8 = 3;
const CLASS_AT: usize = 10;
const HEAD_BYTES: usize = SENDER_AT + 8;

/// All connections.
#[derive(Clone)]
pub struct Links(Arc<LinkState>);

struct LinkState {
    cut: watch::Sender<Cuts>,
    /// The members by their IDs.
    ids: Mutex<HashMap<u64, usize>>,
}

struct Cuts {
    /// For each member, whether it is cut off.
    members: Vec<bool>,
    /// Connections that the first member opens to the second one.
    blocked: HashSet<(usize, usize)>,
}

/// The port of a running member. When this is dropped, the port and its connections are closed.
pub struct Door(JoinHandle<()>);

impl Drop for Door {
    fn drop(&mut self) {
        self.0.abort();
    }
}

impl Links {
    /// Connections between so many members.
    pub fn new(members: usize) -> Links {
        let cuts = Cuts { members: vec![false; members], blocked: HashSet::new() };
        Links(Arc::new(LinkState { cut: watch::channel(cuts).0, ids: Mutex::default() }))
    }

    /// Remembers the ID with which a member introduces itself.
    pub fn know(&self, id: u64, member: usize) {
        self.0.ids.lock().insert(id, member);
    }

    /// Cuts off a member, or connects it again.
    pub fn cut(&self, member: usize, cut: bool) {
        self.0.cut.send_modify(|all| all.members[member] = cut);
    }

    /// Stops the connections that one member opens to another, or lets them go on. Reverse connections between the two
    /// stop as well, because they would bypass this one-way partition.
    pub fn block(&self, from: usize, to: usize, blocks: bool) {
        self.0.cut.send_modify(|all| {
            _ = if blocks { all.blocked.insert((from, to)) } else { all.blocked.remove(&(from, to)) }
        });
    }

    /// True if the member is cut off.
    pub fn is_cut(&self, member: usize) -> bool {
        self.0.cut.borrow().members[member]
    }

    /// Passes on what arrives at `port` to the member, which listens at `inner`.
    pub fn open(&self, member: usize, port: u16, inner: u16) -> BoxFuture<'_, io::Result<Door>> {
        Box::pin(async move {
            let listener = TcpListener::bind(("127.0.0.1", port)).await?;
            let shared = Arc::clone(&self.0);
            Ok(Door(tokio::spawn(async move {
                let mut connections = JoinSet::new(); // all end when this task is aborted
                loop {
                    tokio::select! {
                        accepted = listener.accept() => {
                            let Ok((stream, _)) = accepted else { continue };
                            let shared = Arc::clone(&shared);
                            connections.spawn(async move { drop(carry(stream, member, inner, &shared).await) });
                        }
                        Some(_) = connections.join_next() => {}
                    }
                }
            })))
        })
    }
}

/// Passes on one connection until either side ends it.
async fn carry(mut caller: TcpStream, to: usize, inner: u16, shared: &LinkState) -> io::Result<()> {
    caller.set_nodelay(true)?;
    let mut head = Vec::new();
    while head.len() < HEAD_BYTES && head.iter().zip(GREETING).all(|(found, expected)| found == expected) {
        if caller.read_buf(&mut head).await? == 0 {
            return Ok(());
        }
    }
    let sender = head.get(SENDER_AT..HEAD_BYTES).and_then(|id| id.try_into().ok()).map(u64::from_le_bytes);
    let from = sender.and_then(|id| shared.ids.lock().get(&id).copied());
    let mut way =
        Way { cut: shared.cut.subscribe(), ends: [Some(to), from], is_offer: head.get(CLASS_AT) == Some(&OFFER) };
    way.until_open().await;
    let mut member = TcpStream::connect(("127.0.0.1", inner)).await?;
    member.set_nodelay(true)?;
    member.write_all(&head).await?;
    let (mut from_caller, mut to_caller) = caller.split();
    let (mut from_member, mut to_member) = member.split();
    let mut back = way.clone();
    tokio::select! {
        ended = pass(&mut from_caller, &mut to_member, &mut way) => ended,
        ended = pass(&mut from_member, &mut to_caller, &mut back) => ended,
    }
}

/// The way between two members, or to one if the other is not known.
#[derive(Clone)]
struct Way {
    cut: watch::Receiver<Cuts>,
    ends: [Option<usize>; 2],
    is_offer: bool,
}

impl Way {
    async fn until_open(&mut self) {
        let ends @ [to, from] = self.ends;
        let opposite = to.zip(from).filter(|_| self.is_offer);
        let is_open = |cut: &Cuts| {
            !ends.iter().flatten().any(|member| cut.members[*member])
                && from.zip(to).is_none_or(|way| !cut.blocked.contains(&way))
                && opposite.is_none_or(|way| !cut.blocked.contains(&way))
        };
        // An error means that the demo ends.
        let _ = self.cut.wait_for(is_open).await;
    }
}

async fn pass(
    from: &mut (impl AsyncRead + Unpin),
    to: &mut (impl AsyncWrite + Unpin),
    way: &mut Way,
) -> io::Result<()> {
    let mut buffer = vec![0; 64 * 1024];
    loop {
        let length = from.read(&mut buffer).await?;
        way.until_open().await;
        if length == 0 {
            return Ok(());
        }
        to.write_all(&buffer[..length]).await?;
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use tokio::time::timeout;

    use super::*;

    const SHORT: Duration = Duration::from_millis(100);

    /// What a member with this ID sends first.
    fn greeting(id: u64) -> Vec<u8> {
        [GREETING, &[0; 12], &id.to_le_bytes()].concat()
    }

    #[tokio::test]
    async fn a_member_that_is_cut_off_hears_nothing_and_loses_nothing() {
        let inner = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let port = crate::plan::free_port().unwrap();
        let links = Links::new(3);
        links.know(77, 1);
        let _door = links.open(0, port, inner.local_addr().unwrap().port()).await.unwrap();
        let mut caller = TcpStream::connect(("127.0.0.1", port)).await.unwrap();
        caller.write_all(&greeting(77)).await.unwrap();
        let (mut member, _) = inner.accept().await.unwrap();
        let mut heard = vec![0; HEAD_BYTES];
        member.read_exact(&mut heard).await.unwrap();
        assert_eq!(heard, greeting(77));
        for cut in [0, 1] {
            links.cut(cut, true);
            caller.write_all(b"a").await.unwrap();
            member.write_all(b"b").await.unwrap();
            assert!(timeout(SHORT, member.read_u8()).await.is_err(), "member {cut} is cut off");
            assert!(timeout(SHORT, caller.read_u8()).await.is_err(), "member {cut} is cut off");
            links.cut(cut, false);
            assert_eq!((member.read_u8().await.unwrap(), caller.read_u8().await.unwrap()), (b'a', b'b'));
        }
        links.cut(2, true);
        caller.write_all(b"c").await.unwrap();
        assert_eq!(member.read_u8().await.unwrap(), b'c', "another member is cut off");
        drop(member);
        assert_eq!(caller.read(&mut heard).await.unwrap(), 0);
    }
}
