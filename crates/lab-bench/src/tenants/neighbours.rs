//! The latency of a quiet tenant while another one, with the usual limits, does all it can.

use std::time::{Duration, Instant};

use kontiki_api::rpc::compare::{CompareResult, CompareTarget, TargetUnion};
use kontiki_api::rpc::request_op::Request;
use kontiki_api::rpc::{Compare, RangeRequest, RequestOp, TxnRequest};
use kontiki_lab_load::tenants::{Client, Load};
use kontiki_lab_processes::tenants::{channel, origin, populate};
use tonic::Code;
use tonic::transport::Channel;

use super::live::put;
use super::members::Members;
use crate::figures::Report;

const KEYS: usize = 2_000;
/// The tiny keys of the tenant that sends expensive requests.
const TINY_KEYS: usize = 300_000;
/// The default limit for the operations of a transaction.
const OPERATIONS: usize = 128;
const PAUSE: Duration = Duration::from_millis(10);

#[derive(Clone, Copy)]
enum Flood {
    Nothing,
    Writes,
    Lists,
    Watches,
    /// Lists that return one key, but count all tiny keys one by one because they read an old revision.
    Counts,
    /// Writes that first compare all tiny keys 128 times. Every member executes them.
    Comparisons,
}

pub async fn measure(time: Duration, report: &mut Report) -> Result<(), String> {
    let members = Members::start(None).await?;
    let urls = members.urls();
    populate(&urls[0], &["quiet", "noisy", "costly"].map(str::to_owned)).await?;
    let mut quiet = Client::new(channel(&urls[0]), origin("quiet"));
    let mut noisy = Client::new(channel(&urls[0]), origin("noisy"));
    for key in 0..KEYS {
        noisy.put(put(format!("list/{key}"), 1_024)).await.map_err(|status| status.to_string())?;
    }
    let floods = [
        (Flood::Nothing, "alone"),
        (Flood::Writes, "beside a flood of writes"),
        (Flood::Lists, "beside a flood of lists"),
        (Flood::Watches, "beside a flood of watches"),
        (Flood::Nothing, "alone again"),
        (Flood::Counts, "beside repeated counts of 300,000 keys"),
        // This comes last, because the members finish a transaction even if its client has left.
        (Flood::Comparisons, "beside repeated comparisons of 300,000 keys"),
    ];
    for (flood, name) in floods {
        if matches!(flood, Flood::Counts) {
            write_tiny_keys(&channel(&urls[0])).await.map_err(|status| status.to_string())?;
        }
        let (mut load, mut times, began) = (start(flood, &channel(&urls[0])), Vec::new(), Instant::now());
        while began.elapsed() < time {
            tokio::time::sleep(PAUSE).await;
            let sent = Instant::now();
            quiet.put(put("key".to_owned(), 1_024)).await.map_err(|status| status.to_string())?;
            times.push(sent.elapsed());
        }
        load.check()?;
        let name = format!("write of a quiet tenant {name}");
        let slowest = times.iter().max().copied().unwrap_or_default();
        report.add_times(&name, times);
        let name = format!("{name}, slowest");
        report.add(&name, &name, slowest.as_secs_f64() * 1e3, "ms");
    }
    Ok(())
}

fn put_operation(key: String) -> RequestOp {
    RequestOp { request: Some(Request::RequestPut(put(key, 0))) }
}

async fn write_tiny_keys(channel: &Channel) -> Result<(), tonic::Status> {
    let mut client = Client::new(channel.clone(), origin("costly"));
    for first in (0..TINY_KEYS).step_by(OPERATIONS) {
        let keys = first..TINY_KEYS.min(first + OPERATIONS);
        let success = keys.map(|key| put_operation(key.to_string())).collect();
        client.txn(TxnRequest { success, ..TxnRequest::default() }).await?;
    }
    Ok(())
}

async fn count_keys(client: &mut Client) -> Result<(), tonic::Status> {
    let revision = (TINY_KEYS / OPERATIONS) as i64;
    let first = RangeRequest { key: "\0".into(), range_end: "\0".into(), limit: 1, revision, ..Default::default() };
    client.range(first).await
}

async fn compare_keys(client: &mut Client) -> Result<(), tonic::Status> {
    let compare = Compare {
        key: "\0".into(),
        range_end: "\0".into(),
        result: CompareResult::Greater.into(),
        target: CompareTarget::Version.into(),
        target_union: Some(TargetUnion::Version(0)),
    };
    let success = vec![put_operation("compared".to_owned())];
    match client.txn(TxnRequest { compare: vec![compare; OPERATIONS], success, failure: Vec::new() }).await {
        // On a slow machine, the transaction takes longer than the member lets a client wait.
        Err(status) if status.code() == Code::Unavailable => Ok(()),
        result => result.map(drop),
    }
}

fn start(flood: Flood, channel: &Channel) -> Load {
    let mut load = Load::default();
    let origin = origin(if matches!(flood, Flood::Counts | Flood::Comparisons) { "costly" } else { "noisy" });
    let clients = match flood {
        Flood::Nothing => 0,
        Flood::Writes => 256,
        Flood::Lists | Flood::Counts => 32,
        Flood::Comparisons => 4,
        Flood::Watches => {
            (0..50).for_each(|_| load.watch(channel, &origin, "0".to_owned(), 100));
            1
        }
    };
    for number in 0..clients {
        let mut client = Client::new(channel.clone(), origin.clone());
        let all = RangeRequest { key: "list/".into(), range_end: "list0".into(), ..RangeRequest::default() };
        load.tasks.spawn(async move {
            loop {
                match flood {
                    Flood::Lists => client.range(all.clone()).await?,
                    Flood::Counts => count_keys(&mut client).await?,
                    Flood::Comparisons => compare_keys(&mut client).await?,
                    _ => client.put(put(number.to_string(), 1_024)).await?,
                }
            }
        });
    }
    load
}
