//! Many tenants that nobody uses: their cost, a restart, and the loss of a member.

use std::time::{Duration, Instant};

use futures_util::{StreamExt as _, TryStreamExt as _, stream};
use kontiki_etcd_client::http::Method;
use kontiki_lab_processes::tenants::{ask, channel, create, populate, write};
use serde_json::Value;

use super::members::{Members, names, until, watch_use};
use super::report::Report;

/// Calls whose times are measured.
const SAMPLES: usize = 200;
const PATIENCE: Duration = Duration::from_secs(120);

pub async fn measure(count: usize, time: Duration, report: &mut Report) -> Result<(), String> {
    let (mut members, names) = (Members::start(None).await?, names("t", count));
    let (url, (first, last)) = (members.urls().swap_remove(0), names.split_at(count - SAMPLES.min(count / 2)));
    let empty = watch_use(&members.pids(), Duration::from_millis(100)).await?;
    populate(&url, first).await?;
    members.until_sum("kontiki_tenants_open", 0).await?;
    report.add_times("creating a tenant", times(last, async |name| create(&url, name).await).await?);
    let (connection, sample) = (channel(&url), &first[..last.len()]);
    report.add_times(
        "first write to a dormant tenant",
        times(sample, async |name| write(&connection, name).await).await?,
    );
    members.until_sum("kontiki_tenants_open", 0).await?;
    tokio::time::sleep(time).await;

    let used = watch_use(&members.pids(), time).await?;
    let each = (used.resident_bytes - empty.resident_bytes) / 3.0 / count as f64;
    report.add(format!("{count} dormant tenants: memory of each in a member"), each / 1024.0, "KiB");
    report.add(format!("{count} dormant tenants: processor time of a member"), used.cores / 3.0 * 100.0, "% of a core");

    while let Some(process) = members.processes.pop() {
        process.kill().await;
    }
    let began = Instant::now();
    members.spawn()?;
    until(PATIENCE, async || write(&connection, &names[0]).await).await?;
    report.add("all members are killed and started: a tenant takes a write after", began.elapsed().as_secs_f64(), "s");
    members.until_sum("kontiki_tenants_led", count).await?;
    report.add("  all have a leader after", began.elapsed().as_secs_f64(), "s");
    tokio::time::sleep(time).await;

    let list: Value =
        serde_json::from_str(&ask(&url, Method::GET, "/tenants").await?).map_err(|error| error.to_string())?;
    let led = list["tenants"].as_array().into_iter().flatten().filter(|tenant| tenant["leader"] == "m3");
    let (led, began): (Vec<&str>, _) = (led.filter_map(|tenant| tenant["name"].as_str()).collect(), Instant::now());
    members.processes.pop().expect("there are three").kill().await;
    members.until_sum("kontiki_tenants_led", count).await?;
    let what = format!("the leader of {} tenants is killed", led.len());
    report.add(format!("{what}: all have a leader after"), began.elapsed().as_secs_f64(), "s");
    let connection = &connection;
    let writes = stream::iter(led).map(|name| until(PATIENCE, async move || write(connection, name).await));
    writes.buffer_unordered(256).try_collect::<()>().await?;
    report.add("  all have woken and taken a write after", began.elapsed().as_secs_f64(), "s");
    Ok(())
}

/// Makes a call for one tenant after the other.
async fn times(names: &[String], call: impl AsyncFn(&str) -> Result<(), String>) -> Result<Vec<Duration>, String> {
    let mut times = Vec::new();
    for name in names {
        let began = Instant::now();
        call(name).await?;
        times.push(began.elapsed());
    }
    Ok(times)
}
