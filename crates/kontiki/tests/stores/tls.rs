//! Stores with TLS, and stores whose TLS does not fit that of their cluster.

use kontiki_shards::Space;
use kontiki_tls::{Connector, ConnectorFiles};

use super::cluster::{Store, client, status, until_voters};
use crate::support::openssl_file;

/// The flags that use a certificate which is its own authority: those for clients, and those for peers.
fn certificate(name: &str) -> [Vec<String>; 2] {
    let path = openssl_file(name);
    ["", "peer-"].map(|side| {
        let files = [("cert", "crt"), ("key", "key"), ("trusted-ca", "crt")];
        files.map(|(flag, ending)| format!("--{side}{flag}-file={path}.{ending}")).into()
    })
}

fn words<'w>(lists: &[&'w [String]]) -> Vec<&'w str> {
    lists.iter().flat_map(|list| list.iter().map(String::as_str)).collect()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn only_stores_with_the_right_certificates_join() {
    let [clients, peers] = certificate("member");
    let [other_clients, other_peers] = certificate("stranger");
    let first = Store::ready(&words(&[&clients, &peers]));
    let (mut second, join) = (Store::new(), [first.join()]);
    // These trust the cluster, but the cluster does not trust them.
    let [untrusted_clients, untrusted_peers] =
        [(&other_clients, &clients), (&other_peers, &peers)].map(|(own, trusted)| [&own[..2], &trusted[2..]].concat());
    for (flags, expected) in [
        (words(&[&join]), "the store at that address uses TLS, but this store does not"),
        (words(&[&join, &clients]), "uses TLS for connections from other stores"),
        (words(&[&join, &other_clients, &peers]), "Check --cert-file"),
        (words(&[&join, &untrusted_clients, &peers]), "Check --cert-file"),
        (words(&[&join, &clients, &other_peers]), "Check --peer-cert-file"),
        (words(&[&join, &clients, &untrusted_peers]), "Check --peer-cert-file"),
    ] {
        second.refuses(&flags, expected);
    }
    let plain = Store::ready(&[]);
    second.refuses(&words(&[&[plain.join()], &clients]), "this store uses TLS, but the store at that address does not");
    second.refuses(&words(&[&[plain.join()], &peers]), "this store uses TLS for connections from other stores");

    second.start(&words(&[&join, &clients, &peers]));
    second.until_ready();
    let third = Store::ready(&words(&[&join, &clients, &peers]));
    let [ca_file, cert_file, key_file] =
        ["member.crt", "member.crt", "member.key"].map(|name| Some(openssl_file(name).into()));
    let tls = Connector::for_command_line(ConnectorFiles { ca_file, cert_file, key_file, ..Default::default() });
    let stores = [first, second, third];
    let client = client(&stores, Some(tls.unwrap()));
    until_voters(&client, &[1, 2, 3]).await;
    client.raw(Space::Plain).put("key", "value").await.unwrap();
    let known = status(&client).await.stores;
    assert_eq!(known.len(), 3, "no store that was refused has got an ID");
    assert!(known.iter().all(|store| store.info.client_url.starts_with("https://")));
}

#[test]
fn a_list_of_names_without_the_own_one_gets_a_warning() {
    let [_, peers] = certificate("member");
    Store::ready(&words(&[&peers, &["--peer-cert-allowed-cn=membre".to_owned()]]))
        .until_logged("-allowed-cn does not include");
}

#[test]
fn a_store_that_gets_its_certificates_first_is_told_of_the_way() {
    let first = Store::ready(&[]);
    let mut second = Store::ready(&[&first.join()]);
    second.end(rustix::process::Signal::TERM);
    assert!(!second.log().contains("--allow-plaintext"));
    let [clients, peers] = certificate("member");
    second.start(&words(&[&clients, &peers]));
    second.until_logged("--allow-plaintext");
}
