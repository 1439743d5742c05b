//! Many tenants that nobody uses: their cost, a restart, and the loss of a member.

use std::time::{Duration, Instant};

use futures_util::{StreamExt as _, TryStreamExt as _, stream};
use kontiki_etcd_client::http::Method;
use kontiki_lab_processes::tenants::{ask, channel, create, populate, write};
use serde_json::Value;
use tonic::transport::Channel;

use super::members::{Members, names, until, watch_use};
use crate::figures::Report;

/// Calls whose times are measured.
const SAMPLES: usize = 200;
const PATIENCE: Duration = Duration::from_secs(120);

pub async fn measure(count: usize, time: Duration, report: &mut Report) -> Result<(), String> {
    let (mut members, names) = (Members::start(None).await?, names("t", count));
    let (url, (first, last)) = (members.urls().swap_remove(0), names.split_at(count - SAMPLES.min(count / 2)));
    let empty = watch_use(&members.pids(), time).await?;
    report.add(
        "no tenants: processor time of a member",
        "no tenants: CPU usage per member",
        empty.cores / 3.0 * 100.0,
        "% of a core",
    );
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
    report.add(
        &format!("{count} dormant tenants: memory of each in a member"),
        &format!("{count} dormant tenants: memory per tenant and member"),
        each / 1024.0,
        "KiB",
    );
    report.add(
        &format!("{count} dormant tenants: processor time of a member"),
        &format!("{count} dormant tenants: CPU usage per member"),
        used.cores / 3.0 * 100.0,
        "% of a core",
    );

    while let Some(process) = members.processes.pop() {
        process.kill().await;
    }
    let began = Instant::now();
    members.spawn()?;
    until(PATIENCE, async || write(&connection, &names[0]).await).await?;
    report.add(
        "all members are killed and started: a tenant takes a write after",
        "full cluster restart: time until the first write succeeds",
        began.elapsed().as_secs_f64(),
        "s",
    );
    members.until_sum("kontiki_tenants_led", count).await?;
    report.add(
        "  all have a leader after",
        "  time until every tenant has a leader",
        began.elapsed().as_secs_f64(),
        "s",
    );
    tokio::time::sleep(time).await;

    let (led, began) = (led_by_last(&url).await?, Instant::now());
    members.processes.pop().expect("there are three").kill().await;
    members.until_sum("kontiki_tenants_led", count).await?;
    let what = format!("the leader of {} dormant tenants is killed", led.len());
    report.add(
        &format!("{what}: all have a leader after"),
        &format!("{what}: time until all have a leader"),
        began.elapsed().as_secs_f64(),
        "s",
    );
    write_to_all(&connection, &led).await?;
    report.add(
        "  all have woken and taken a write after",
        "  time until all have woken and accepted a write",
        began.elapsed().as_secs_f64(),
        "s",
    );

    let began = Instant::now();
    members.spawn()?;
    let has_its_share = async || match led_by_last(&url).await?.len() {
        led if 10 * (led + 3) >= 3 * count => Ok(()),
        led => Err(format!("the restarted member has not regained its share of leaders (tenants led: {led})")),
    };
    until(PATIENCE, has_its_share).await?;
    report.add(
        "  it returns, and leads three tenths of all after",
        "  after its restart: time until that member leads 30% of all tenants",
        began.elapsed().as_secs_f64(),
        "s",
    );
    members.until_sum("kontiki_tenants_open", 0).await?;

    let led = led_by_last(&url).await?;
    write_to_all(&connection, &led).await?;
    let began = Instant::now();
    write_to_all(&connection, &led).await?;
    let name = format!("a write to each of {} open tenants", led.len());
    report.add(&name, &name, began.elapsed().as_secs_f64(), "s");
    let began = Instant::now();
    members.processes.pop().expect("there are three").kill().await;
    write_to_all(&connection, &led).await?;
    report.add(
        "  their leader is killed: all have taken a write after",
        "  after their leader is killed: time until all have accepted a write",
        began.elapsed().as_secs_f64(),
        "s",
    );
    Ok(())
}

/// The tenants that the third member leads.
async fn led_by_last(url: &str) -> Result<Vec<String>, String> {
    let list: Value =
        serde_json::from_str(&ask(url, Method::GET, "/tenants").await?).map_err(|error| error.to_string())?;
    let led = list["tenants"].as_array().into_iter().flatten().filter(|tenant| tenant["leader"] == "m3");
    let led: Vec<String> = led.filter_map(|tenant| tenant["name"].as_str().map(str::to_owned)).collect();
    if led.is_empty() { Err("member m3 is not the leader of any tenant".to_owned()) } else { Ok(led) }
}

async fn write_to_all(connection: &Channel, names: &[String]) -> Result<(), String> {
    let writes = stream::iter(names).map(|name| until(PATIENCE, async move || write(connection, name).await));
    writes.buffer_unordered(256).try_collect().await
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
