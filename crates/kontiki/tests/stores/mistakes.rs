//! Every wrong configuration ends a store with a message that says what to change.

use std::net::TcpListener;

use rustix::process::Signal;

use super::cluster::Store;
use crate::support::{Cluster, run};

#[test]
fn wrong_flags_are_refused_before_anything_is_written() {
    let (store, held) = (Store::new(), TcpListener::bind("127.0.0.1:0").unwrap());
    let (taken, own) = (held.local_addr().unwrap(), &store.address);
    for (flags, words) in [
        ("--listen=0.0.0.0:2379", "add --advertise HOST:2379"),
        ("--peer-listen=[::]:2380", "add --peer-advertise HOST:2380"),
        ("--advertise=0.0.0.0:2379", "specify a real host"),
        ("--listen=localhost", "the port is missing"),
        (&format!("--listen={taken}"), "in use by another process"),
        (&format!("--peer-listen={taken}"), "--peer-listen"),
        (&format!("--peer-listen={own}"), "choose different ports"),
        (&store.join(), "lists only this store"),
        (&store.join().replace("127.0.0.1", "localhost"), "lists only this store"),
        (&format!("--join=https://{taken}"), "requires --cert-file"),
        ("--cert-file=a", "--cert-file needs --key-file"),
        ("--trusted-ca-file=a", "needs --cert-file"),
        ("--peer-key-file=a", "needs --peer-cert-file"),
        ("--peer-cert-file=a --peer-key-file=b", "needs --peer-trusted-ca-file"),
        ("--cert-file=a --key-file=b --client-cert-auth", "requires --trusted-ca-file"),
        ("--cert-file=a --key-file=b", "a: cannot be read"),
        ("--range-bytes=64", "between 1KiB and 16GiB"),
        ("--quota-bytes=lots", "for example 512KiB"),
        ("--dead-after=5", "with a unit"),
        ("--dead-after=1ms", "between 2s and"),
        ("--log-level=loud", "must be debug, info, warn or error"),
    ] {
        store.refuses(&flags.split(' ').collect::<Vec<_>>(), words);
        assert!(!store.data_dir().exists(), "{flags}");
    }
    if kontiki_world::platform::current().is_linux() {
        store.refuses(&["--cache-bytes=1TiB", "--memory-bytes=1TiB"], "add up to 2TiB, but");
    }
}

#[tokio::test]
async fn stores_and_members_do_not_take_each_other_for_their_own_kind() {
    let mut members = Cluster::prepare(1, &[]);
    members.spawn(0);
    let (mut store, other) = (Store::ready(&[]), Store::new());
    members.wait_ready(0).await;
    other.refuses(&[&format!("--data-dir={}", members.data_dir(0).display())], "use it with `kontiki server`");
    other.refuses(&[&format!("--join={}", members.client_url(0))], "cannot join the cluster");
    other.refuses(&[&format!("--join={}", store.peer_address)], "that is a peer port");
    let data_dir = format!("--data-dir={}", store.data_dir().display());
    other.refuses(&[&data_dir], "is in use by process");

    store.end(Signal::KILL);
    let clients = format!("--listen-client-urls=http://{}", store.address);
    let advertised = format!("--advertise-client-urls=http://{}", store.address);
    let peers = format!("--listen-peer-urls=http://{}", store.peer_address);
    let (status, _, error) = run(other.place(), &["server", &data_dir, &clients, &advertised, &peers]);
    assert!(!status.success() && error.contains("run it with `kontiki store`"), "{error}");
    std::fs::remove_file(store.data_dir().join("store-identity")).unwrap();
    store.refuses(&[], "store-identity, which identifies the store, is missing");
}
