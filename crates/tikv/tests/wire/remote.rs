//! Our own call between processes.

use std::sync::Arc;

use bytes::Bytes;
use h2::server::{Connection, SendResponse};
use kontiki_shards::{Client, Error, Placement, Request, Response, Service, Space, StoreId};
use kontiki_tikv::Remote;
use kontiki_world::RealClock;
use tokio::net::{TcpListener, TcpStream};

use crate::served::{FIRST, Served, port};

fn remote(endpoints: &[&str]) -> Remote {
    Remote::new(&[endpoints.join(",")], None).unwrap()
}

async fn who(remote: &Remote, store: Option<StoreId>) -> Result<StoreId, Error> {
    let response = remote.call(store, Request::Placement(Placement::Cluster)).await?;
    let Response::Cluster(cluster) = response else { panic!("{response:?} is not the cluster") };
    Ok(cluster.store)
}

/// A server that takes one request and does something wrong with it. It then serves the connection on, or drops it.
fn broken(act: fn(&mut Connection<TcpStream, Bytes>, SendResponse<Bytes>) -> bool) -> String {
    let (listener, address) = port();
    listener.set_nonblocking(true).unwrap();
    tokio::spawn(async move {
        let (stream, _) = TcpListener::from_std(listener).unwrap().accept().await.unwrap();
        let mut connection = h2::server::handshake(stream).await.unwrap();
        let (_request, respond) = connection.accept().await.unwrap().unwrap();
        if act(&mut connection, respond) {
            while connection.accept().await.is_some() {}
        }
    });
    address
}

fn answer(mut respond: SendResponse<Bytes>, code: &str) -> bool {
    respond.send_response(http::Response::builder().header("grpc-status", code).body(()).unwrap(), true).is_ok()
}

#[tokio::test]
async fn one_endpoint_leads_to_all_stores_and_is_not_needed_afterwards() {
    let mut served = Served::start(3).await;
    let (listener, endpoint) = port();
    let server = served.serve(FIRST, listener, None);
    let remote = Arc::new(remote(&[&endpoint]));
    for store in served.cluster.ids() {
        assert_eq!(who(&remote, Some(store)).await, Ok(store));
    }
    assert_eq!(who(&remote, Some(StoreId(9))).await, Err(Error::Unavailable("store 9 is not in the cluster".into())));
    let value = Bytes::from(vec![7; 5 << 20]);
    Client::new(remote.clone(), Arc::new(RealClock::default())).raw(Space::Plain).put("key", &value).await.unwrap();
    for store in served.cluster.ids() {
        let inside = kontiki_tikv::client(served.cluster.store(store), None);
        assert!(inside.raw(Space::Plain).get("key").await.unwrap() == Some(value.clone()));
    }
    server.stop().await;
    served.cluster.stop(FIRST).await;
    assert!(matches!(remote.call(Some(FIRST), Request::Placement(Placement::NewId)).await, Err(Error::Unavailable(_))));
    crate::served::until(async || remote.call(None, Request::Placement(Placement::NewId)).await.ok()).await;
}

#[tokio::test]
async fn a_request_goes_elsewhere_only_if_it_has_certainly_not_arrived() {
    let served = Served::start(1).await;
    let refusing = broken(|_, mut respond| {
        respond.send_reset(h2::Reason::REFUSED_STREAM);
        true
    });
    let (listener, closing) = port();
    std::thread::spawn(move || drop(listener.accept()));
    assert_eq!(who(&remote(&[&refusing, &closing, served.address()]), None).await, Ok(FIRST));

    let dying = broken(|_, _| false);
    let leaving = broken(|connection, _respond| {
        connection.abrupt_shutdown(h2::Reason::NO_ERROR);
        true
    });
    for endpoint in [dying, leaving, broken(|_, respond| answer(respond, "14"))] {
        let remote = remote(&[&endpoint, served.address()]);
        assert!(matches!(who(&remote, None).await, Err(Error::Unknown(text)) if text.contains(&endpoint)));
        assert_eq!(who(&remote, None).await, Ok(FIRST));
    }
    // A lookup that gets lost is not the request itself.
    assert!(matches!(who(&remote(&[&broken(|_, _| false)]), Some(FIRST)).await, Err(Error::Unavailable(_))));
    let foreign = who(&remote(&[&broken(|_, respond| answer(respond, "12"))]), None).await;
    assert!(matches!(foreign, Err(Error::Invalid(text)) if text.contains("not a Kontiki sharded store")));
}

#[tokio::test]
async fn more_calls_than_a_connection_has_streams_wait_their_turn() {
    let served = Served::start(1).await;
    let remote = remote(&[served.address()]);
    let results = futures_util::future::join_all((0..1500).map(|_| remote.call(None, Request::Waits))).await;
    assert_eq!(results.into_iter().find_map(Result::err), None);
}

#[tokio::test]
async fn a_store_that_hangs_gets_no_request() {
    let served = Served::start(1).await;
    let (_listener, hanging) = port();
    assert_eq!(who(&remote(&[&hanging, served.address()]), None).await, Ok(FIRST));
}

#[tokio::test]
async fn another_store_at_a_known_address_gets_no_request() {
    let (mut served, other) = (Served::start(2).await, Served::start(1).await);
    let (remote, second) = (remote(&[served.address()]), StoreId(2));
    assert_eq!(who(&remote, Some(second)).await, Ok(second));
    served.servers.remove(&second).unwrap().stop().await;
    let server = served.serve(FIRST, served.cluster.listener(second).unwrap(), None);
    assert_eq!(who(&remote, Some(second)).await, Err(Error::StoreNotMatch { asked: second, actual: FIRST }));
    server.stop().await;
    let _server = other.serve(FIRST, served.cluster.listener(second).unwrap(), None);
    assert!(matches!(who(&remote, Some(second)).await, Err(Error::Unavailable(text)) if text.contains("cluster")));
}
