//! Tenants that all read and write as fast as they can.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::time::Duration;

use kontiki_api::rpc::RangeRequest;
use kontiki_lab_load::tenants::{Client, Load};
use kontiki_lab_processes::tenants::{channel, origin, populate};

use super::live::put;
use super::members::{Members, names, watch_use};
use crate::figures::Report;

const CLIENTS_PER_TENANT: usize = 4;
const KEYS_PER_CLIENT: usize = 100;
const VALUE_BYTES: usize = 1_024;
const WARMUP: Duration = Duration::from_secs(2);

pub async fn measure(count: usize, time: Duration, report: &mut Report) -> Result<(), String> {
    let members = Members::start(None).await?;
    let names = names("busy", count);
    let urls = members.urls();
    populate(&urls[0], &names).await?;

    let mut load = Load::default();
    let operations = Arc::new(AtomicU64::new(0));
    for (name, url) in names.iter().zip(urls.iter().cycle()) {
        let connection = Client::new(channel(url), origin(name));
        for number in 0..CLIENTS_PER_TENANT {
            let mut client = connection.clone();
            let operations = Arc::clone(&operations);
            load.tasks.spawn(async move {
                for key in (0..KEYS_PER_CLIENT).cycle() {
                    let key = format!("{number}/{key}");
                    client.put(put(key.clone(), VALUE_BYTES)).await?;
                    client.range(RangeRequest { key: key.into(), ..RangeRequest::default() }).await?;
                    operations.fetch_add(2, Relaxed);
                }
                Ok(())
            });
        }
    }
    tokio::time::sleep(WARMUP).await;
    let mut add = |figure: &str, value: f64, unit: &'static str| {
        let name = format!("{count} busy tenants: {figure}");
        report.add(&name, &name, value, unit);
    };
    // This line also tells a profiler that the measurement begins.
    add("load", load.tasks.len() as f64, "clients");
    operations.store(0, Relaxed);
    let used = watch_use(&members.pids(), time).await?;
    load.check()?;
    let rate = operations.load(Relaxed).max(1) as f64 / time.as_secs_f64();
    add("puts and gets", rate, "/s");
    add("CPU time per operation", used.cores / rate * 1e6, "us");
    Ok(())
}
