//! The latency of a quiet tenant while another one, with the usual limits, does all it can.

use std::time::{Duration, Instant};

use kontiki_api::rpc::RangeRequest;
use kontiki_api::rpc::kv_client::KvClient;
use kontiki_lab_processes::tenants::{channel, origin, populate};
use tonic::transport::Channel;

use super::live::{Load, put};
use super::members::Members;
use super::report::Report;

const KEYS: usize = 2_000;
const PAUSE: Duration = Duration::from_millis(10);

#[derive(Clone, Copy)]
enum Flood {
    Nothing,
    Writes,
    Lists,
    Watches,
}

pub async fn measure(time: Duration, report: &mut Report) -> Result<(), String> {
    let members = Members::start(None).await?;
    let urls = members.urls();
    populate(&urls[0], &["quiet", "noisy"].map(str::to_owned)).await?;
    let mut quiet = KvClient::with_origin(channel(&urls[0]), origin("quiet"));
    let mut noisy = KvClient::with_origin(channel(&urls[0]), origin("noisy"));
    for key in 0..KEYS {
        noisy.put(put(format!("list/{key}"), 1_024)).await.map_err(|status| status.to_string())?;
    }
    let floods = [
        (Flood::Nothing, "alone"),
        (Flood::Writes, "beside a flood of writes"),
        (Flood::Lists, "beside a flood of lists"),
        (Flood::Watches, "beside a flood of watches"),
        (Flood::Nothing, "alone again"),
    ];
    for (flood, name) in floods {
        let (mut load, mut times, began) = (start(flood, &channel(&urls[0])), Vec::new(), Instant::now());
        while began.elapsed() < time {
            tokio::time::sleep(PAUSE).await;
            let sent = Instant::now();
            quiet.put(put("key".to_owned(), 1_024)).await.map_err(|status| status.to_string())?;
            times.push(sent.elapsed());
        }
        load.check()?;
        report.add_times(&format!("write of a quiet tenant {name}"), times);
    }
    Ok(())
}

fn start(flood: Flood, channel: &Channel) -> Load {
    let (mut load, origin) = (Load::default(), origin("noisy"));
    let clients = match flood {
        Flood::Nothing => 0,
        Flood::Writes => 256,
        Flood::Lists => 32,
        Flood::Watches => {
            (0..50).for_each(|_| load.watch(channel, &origin, "0".to_owned(), 100));
            1
        }
    };
    for number in 0..clients {
        let mut client = KvClient::with_origin(channel.clone(), origin.clone());
        let all = RangeRequest { key: "list/".into(), range_end: "list0".into(), ..RangeRequest::default() };
        load.tasks.spawn(async move {
            loop {
                match flood {
                    Flood::Lists => drop(client.range(all.clone()).await?),
                    _ => drop(client.put(put(number.to_string(), 1_024)).await?),
                }
            }
        });
    }
    load
}
