//! Stores join, stop, crash and return.

use std::os::unix::net::UnixDatagram;

use kontiki_shards::{Request, Space, Span, Steer, StoreId};
use rustix::process::Signal;

use super::cluster::{Store, client, status, until_voters};
use crate::support::{PATIENCE, kontiki};

fn three() -> [Store; 3] {
    let first = Store::ready(&[]);
    let [second, third] = [(); 2].map(|()| Store::ready(&[&first.join()]));
    [first, second, third]
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn acknowledged_writes_survive_every_way_to_end_a_store() {
    let mut stores = three();
    let client = client(&stores, None);
    until_voters(&client, &[1, 2, 3]).await;
    let (raw, cluster) = (client.raw(Space::Plain), status(&client).await.cluster);
    for (store, signal) in stores.iter_mut().zip([Signal::TERM, Signal::KILL, Signal::INT]) {
        let ended = store.end(signal);
        assert_eq!(ended.success() && store.log().contains("\"stopped\""), signal != Signal::KILL, "{}", store.log());
        // A read is repeated until it finds the new leader. A write on a broken connection would not be.
        assert_eq!(raw.get(&store.address).await.unwrap(), None);
        raw.put(&store.address, "written without it").await.unwrap();
        // A store with data ignores --join, even if it names only itself.
        store.start(&[&store.join()]);
        store.until_ready();
    }
    let before = client.timestamp().await.unwrap();
    stores.iter_mut().for_each(|store| assert!(!store.end(Signal::KILL).success()));
    stores.iter_mut().for_each(|store| store.start(&[]));
    assert_eq!(raw.scan(Span::default(), 10).await.unwrap().len(), 3);
    assert!(client.timestamp().await.unwrap() > before);
    let after = status(&client).await;
    assert_eq!((after.cluster, after.stores.len()), (cluster, 3));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn a_store_that_has_lost_its_disk_returns_as_a_new_one() {
    let mut stores = three();
    let client = client(&stores, None);
    until_voters(&client, &[1, 2, 3]).await;
    client.raw(Space::Plain).put("key", "value").await.unwrap();
    let join = stores[1].join();
    let lost = &mut stores[0];
    lost.end(Signal::KILL);
    std::fs::remove_dir_all(lost.data_dir().join("log")).unwrap();
    lost.refuses(&[&join], "`log` is missing");
    std::fs::remove_dir_all(lost.data_dir()).unwrap();
    lost.refuses(&[&join], "run `kontiki ranges drain 1` first");
    client.call(Request::Steer(Steer::Drain(StoreId(1)))).await.unwrap();
    lost.start(&[&join]);
    lost.until_ready();
    until_voters(&client, &[2, 3, 4]).await;
    assert_eq!(client.raw(Space::Plain).get("key").await.unwrap().unwrap(), "value");
}

#[test]
fn a_store_waits_for_its_cluster_and_then_tells_systemd() {
    let (mut first, mut second) = (Store::new(), Store::new());
    // The same list can be given to all stores.
    let join = format!("--join={},{}", second.address, first.address);
    second.start(&[&join]);
    second.until_logged("waiting for the cluster");
    assert!(second.end(Signal::TERM).success());

    let path = second.place().join("notify");
    let socket = UnixDatagram::bind(&path).unwrap();
    socket.set_read_timeout(Some(PATIENCE)).unwrap();
    let mut command = kontiki();
    command.env("NOTIFY_SOCKET", &path);
    second.start_as(command, &[&join]);
    second.until_logged("waiting for the cluster");
    first.start(&[]);
    let mut message = [0; 16];
    let length = socket.recv(&mut message).unwrap();
    assert_eq!(&message[..length], b"READY=1");
    assert!(second.log().contains("\"store\":2"), "{}", second.log());
}
