//! The load of an idle Kubernetes cluster, on many tenants and on clusters of etcd.

use std::path::Path;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use kontiki_api::rpc::PutRequest;
use kontiki_lab_load::tenants::{Client, Load};
use kontiki_lab_processes::tenants::{channel, origin, populate};
use tonic::transport::Uri;

use super::members::{Members, names, watch_use};
use crate::figures::Report;

const WATCHES: usize = 60;
const WRITE_EVERY: Duration = Duration::from_millis(500);
const ETCD_CLUSTERS: usize = 10;

pub fn put(key: String, bytes: usize) -> PutRequest {
    PutRequest { key: key.into(), value: vec![b'v'; bytes].into(), ..PutRequest::default() }
}

pub async fn of_tenants(count: usize, time: Duration, report: &mut Report) -> Result<(), String> {
    let (members, names) = (Members::start(None).await?, names("live", count));
    let urls = members.urls();
    populate(&urls[0], &names).await?;
    let stores = names.iter().zip(urls.iter().cycle()).map(|(name, url)| (url.clone(), origin(name)));
    measure(&format!("{count} live tenants"), stores.collect(), &members.pids(), time, report).await
}

pub async fn of_etcd(program: &Path, time: Duration, report: &mut Report) -> Result<(), String> {
    let mut clusters = Vec::new();
    for _ in 0..ETCD_CLUSTERS {
        clusters.push(Members::start(Some(program)).await?);
    }
    let stores = clusters.iter().enumerate().map(|(at, cluster)| (cluster.urls().swap_remove(at % 3), Uri::default()));
    let pids: Vec<u32> = clusters.iter().flat_map(Members::pids).collect();
    measure(&format!("{ETCD_CLUSTERS} clusters of etcd"), stores.collect(), &pids, time, report).await
}

async fn measure(
    what: &str,
    stores: Vec<(String, Uri)>,
    pids: &[u32],
    time: Duration,
    report: &mut Report,
) -> Result<(), String> {
    let (mut load, count) = (Load::default(), stores.len() as f64);
    for (number, (url, origin)) in stores.into_iter().enumerate() {
        let channel = channel(&url);
        (0..WATCHES).for_each(|key| load.watch(&channel, &origin, key.to_string(), 1));
        let mut client = Client::new(channel, origin);
        // Real clients do not write at the same moment, which would let them share a sync.
        let first = tokio::time::Instant::now() + WRITE_EVERY.mul_f64(number as f64 / count);
        load.tasks.spawn(async move {
            let mut ticks = tokio::time::interval_at(first, WRITE_EVERY);
            for key in (0..WATCHES).cycle() {
                ticks.tick().await;
                client.put(put(key.to_string(), 1_024)).await?;
            }
            Ok(())
        });
    }
    tokio::time::sleep(time).await;
    load.events.store(0, Relaxed);
    let used = watch_use(pids, time).await?;
    load.check()?;
    let events = load.events.load(Relaxed) as f64 / time.as_secs_f64();
    report.add(
        &format!("{what}: memory of each, in all three members"),
        &format!("{what}: memory each, summed over three members"),
        used.resident_bytes / count / 1024.0,
        "KiB",
    );
    report.add(
        &format!("{what}: processor time of each"),
        &format!("{what}: CPU time each"),
        used.cores / count * 1e3,
        "ms/s",
    );
    report.add(
        &format!("{what}: writes that each has made and seen"),
        &format!("{what}: watch events received by each"),
        events / count,
        "/s",
    );
    Ok(())
}
