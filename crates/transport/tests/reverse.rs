//! Member 2 can connect to member 1, but does not listen at the address that member 1 has for it.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use kontiki_raft::NodeId;
use kontiki_tls::TlsFiles;
use kontiki_transport::Options;
use tokio::time::{sleep, timeout};

use crate::authority::Authority;
use crate::common::{LIMIT, Member, call, chunk, identity, listener};
use crate::secure;

/// Checks that both classes of frames and status requests reach the hidden member, and that its exit is noticed.
async fn everything_arrives(one: &mut Member, mut hidden: Member) {
    one.connected(2).await;
    one.send(2, vec![call(1, 1 << 20)]);
    assert_eq!(hidden.frame().await, (NodeId(1), call(1, 1 << 20)));
    one.snapshots_arrive(2).await;
    assert_eq!(hidden.frame().await.1, chunk(u64::MAX, 0));

    hidden.transport.answer_with(Arc::new(Bytes::new));
    hidden.transport.offer_status(Some(Arc::new(|| "well".into())));
    let ask = async || one.transport.ask_status(NodeId(2), LIMIT).await.unwrap().unwrap();
    assert_eq!(tokio::join!(ask(), ask()), (Bytes::from("well"), Bytes::from("well")));

    drop(hidden);
    one.suspects(2).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_member_is_reached_although_its_address_rejects_connections() {
    let (port, address) = listener();
    let all = [(1, address), (2, listener().1)];
    let mut one = Member::start(identity(1, 1), port, &all, Options::default());
    for boot in [2, 3] {
        everything_arrives(&mut one, Member::start(identity(2, boot), listener().0, &all, Options::default())).await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_member_is_reached_before_the_dial_to_its_silent_address_times_out() {
    let (port, address) = listener();
    let (_never_accepts, silent) = listener();
    let all = [(1, address), (2, silent)];
    let options = Options { handshake_timeout: 10 * LIMIT, ..Options::default() };
    let mut one = Member::start(identity(1, 1), port, &all, options);
    everything_arrives(&mut one, Member::start(identity(2, 2), listener().0, &all, options)).await;
}

/// Member 2 has a valid client certificate, and a server certificate for this host.
fn pair_with_tls(authority: &Authority, server_host: &str) -> (Member, Member) {
    authority.issue("m1", 1, &["127.0.0.1"]);
    authority.issue("client", 2, &["127.0.0.1"]);
    authority.issue("server", 3, &[server_host]);
    let files = TlsFiles {
        client_cert_file: Some(authority.path("client.pem")),
        client_key_file: Some(authority.path("client.key")),
        ..authority.files("server")
    };
    let (port, address) = listener();
    let all = [(1, address), (2, listener().1)];
    (secure::start(1, port, authority.files("m1"), &all), secure::start(2, listener().0, files, &all))
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn reverse_connections_work_with_mutual_tls() {
    let authority = Authority::new();
    let (mut one, hidden) = pair_with_tls(&authority, "127.0.0.1");
    everything_arrives(&mut one, hidden).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_reverse_connection_needs_a_server_certificate_for_the_members_address() {
    let authority = Authority::new();
    let (one, _hidden) = pair_with_tls(&authority, "other.example");
    let rejected = async {
        while !one.transport.ask_status(NodeId(2), LIMIT).await.unwrap_err().is_about_tls() {
            sleep(Duration::from_millis(20)).await;
        }
    };
    timeout(LIMIT, rejected).await.expect("the certificate is rejected");
    assert!(one.statistics(2).accepted);
    assert!(!one.statistics(2).connected);
}
