//! Six stores in three zones.

use std::collections::BTreeSet;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering::Relaxed};
use std::time::{Duration, Instant};

use futures_util::future::join_all;
use kontiki_shards::Space;
use serde_json::{Value, json};

use super::Operated;
use crate::effort;
use crate::support::{http_get, wait_for};

/// One key in each range.
const KEYS: [&str; 8] = ["a1", "b1", "c1", "d1", "e1", "f1", "g1", "h1"];

fn zone(store: &Value) -> u64 {
    (store.as_u64().unwrap() - 1) / 2
}

fn is_spread(status: &Value) -> bool {
    let ranges = status["ranges"].as_array().unwrap();
    let zones = |range: &Value| range["voters"].as_array().unwrap().iter().map(zone).collect::<BTreeSet<_>>().len();
    ranges.len() == KEYS.len()
        && status["moving"] == 0
        && ranges.iter().chain([&status["placement"]]).all(|range| zones(range) == 3)
}

#[tokio::test(flavor = "multi_thread")]
async fn the_loss_of_the_zone_with_all_leaders_loses_no_write_and_stops_no_range_for_long() {
    // The first three stores, which get the first replicas, are in only two zones.
    let flags = (0..6).map(|store| vec![format!("--zone=z{}", store / 2), format!("--host=h{store}")]);
    let mut cluster = Operated::start_each(flags.collect()).await;
    let (terminal, raw) = (&cluster.terminal, cluster.client.raw(Space::Plain));
    terminal.text("split b c d e f g h").await;
    terminal.refuses("zones --prefer z7", "The zones are z0, z1, z2").await;
    terminal.text("zones --prefer z0").await;
    let leads = |status: &Value| {
        status["ranges"].as_array().unwrap().iter().all(|it| it["leader"].is_u64() && zone(&it["leader"]) == 0)
    };
    let status = terminal.until("", |it| it["healthy"] == true && is_spread(it) && leads(it)).await;
    let (range, voters) = (&status["ranges"][0]["id"], status["ranges"][0]["voters"].as_array().unwrap());
    terminal.refuses(&format!("lead {range} {}", voters[2]), "the preferred zone for leaders is z0").await;
    assert_eq!(status["survival"]["vital"], json!({ "zone": [], "host": [] }));
    let stores = http_get(cluster.stores[5].address[10..].parse().unwrap(), "/pd/api/v1/stores").await.unwrap();
    assert!(stores.contains(r#"{"key":"zone","value":"z2"}"#), "{stores}");

    let (stop, done) = (AtomicBool::new(false), AtomicUsize::new(0));
    let write = async |key: &str| {
        let (mut count, mut longest) = (0, Duration::ZERO);
        while !stop.load(Relaxed) {
            let began = Instant::now();
            // A write whose response was lost is repeated.
            while raw.put(format!("{key}/{count:06}"), "v").await.is_err() {}
            (count, longest) = (count + 1, longest.max(began.elapsed()));
            done.fetch_add(1, Relaxed);
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
        (count, longest)
    };
    let more_writes = async || {
        let wanted = done.load(Relaxed) + 20 * KEYS.len();
        wait_for(async || (done.load(Relaxed) >= wanted).then_some(()).ok_or("the writes stand still".to_owned()))
            .await;
    };
    let fault = async {
        more_writes().await;
        [1, 2].into_iter().for_each(|store| cluster.kill(store));
        more_writes().await;
        stop.store(true, Relaxed);
    };
    let (written, ()) = tokio::join!(join_all(KEYS.map(write)), fault);
    for (key, (count, longest)) in KEYS.iter().zip(written) {
        println!("{key}: {count} writes, the longest in {longest:?}");
        let found = raw.scan(kontiki_shards::Span::with_prefix(key.as_bytes()), 100_000).await.unwrap();
        assert!(
            found.len() == count && longest < effort::time_limit(Duration::from_secs(5)),
            "{key}: {} of {count}, {longest:?}",
            found.len()
        );
    }
    let status = cluster.terminal.until("", |status| status["survival"]["vital"]["zone"] == json!(["z1", "z2"])).await;
    assert!(status["survival"]["text"].as_str().unwrap().contains("does not survive the loss of zone z1 or z2"));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_command_does_not_wait_for_a_store_that_has_died() {
    let mut cluster = Operated::start(3, &[]).await;
    cluster.terminal.text("balance off").await;
    let range = super::range_of(&cluster.terminal, "a").await;
    cluster.terminal.text(&format!("lead {range} 1")).await;
    cluster.kill(3);
    cluster.terminal.refuses(&format!("lead {range} 3"), "store 3 is down").await;
}
