//! `kontiki top`: the clients and key prefixes that load the cluster most.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::process::ExitCode;
use std::time::Duration;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use clap::{Args, ValueEnum};
use futures_util::future::join_all;
use kontiki_api::rpc::MemberListRequest;
use kontiki_cli::doctor::words::{counted, printable};
use kontiki_cli::output::print_text;
use kontiki_cli::output::table::Table;
use kontiki_cli::{Failure, units};
use kontiki_etcd_client::http::Request;
use kontiki_etcd_client::settings::Settings;
use kontiki_etcd_client::{Context, Format};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use crate::runtime::runtime;

/// The command line of `kontiki top`.
#[derive(Args, Debug)]
#[command(mut_arg("tenant", |flag| flag.hide(true)))]
pub struct TopArgs {
    /// How long to count requests, from 1s to 1m
    #[arg(long, default_value = "2s", value_name = "TIME", value_parser = seconds)]
    duration: u64,
    /// What to rank by
    #[arg(long, default_value = "requests")]
    by: Order,
    /// Number of segments in a key prefix. A segment ends with / or :
    #[arg(long, default_value_t = 2, value_name = "N", value_parser = clap::value_parser!(u8).range(1..=16))]
    depth: u8,
    /// Number of rows in each table
    #[arg(long, default_value_t = 10, value_name = "N", value_parser = clap::value_parser!(u8).range(1..=100))]
    limit: u8,
    #[command(flatten)]
    settings: Settings,
}

#[derive(Clone, Copy, Debug, ValueEnum)]
enum Order {
    /// The number of requests
    Requests,
    /// The size of requests and responses
    Bytes,
}

fn seconds(text: &str) -> Result<u64, String> {
    let duration = units::time::<1000>(text)?;
    if duration > Duration::from_secs(60) {
        return Err("must be at most 1m".to_owned());
    }
    Ok(duration.as_secs())
}

/// What one member has counted.
#[derive(Deserialize)]
struct Sample {
    seconds: f64,
    /// The tenants are keyspaces then.
    #[serde(default)]
    sharded: bool,
    total: Count,
    clients: Vec<Counted<Client>>,
    prefixes: Vec<Counted<Prefix>>,
}

#[derive(Deserialize)]
struct Count {
    requests: u64,
    bytes: u64,
}

#[derive(Deserialize)]
struct Counted<K> {
    #[serde(flatten)]
    key: K,
    #[serde(flatten)]
    count: Count,
}

#[derive(PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
struct Client {
    tenant: Option<String>,
    user: Option<String>,
    certificate: Option<String>,
    address: Option<String>,
}

#[derive(PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
struct Prefix {
    tenant: Option<String>,
    /// In Base64.
    prefix: String,
}

#[derive(Clone, Copy, Default, Serialize)]
struct Rate {
    requests_per_second: f64,
    bytes_per_second: f64,
}

#[derive(Serialize)]
struct Row<'a, K> {
    #[serde(flatten)]
    key: &'a K,
    #[serde(flatten)]
    rate: Rate,
}

impl Rate {
    fn add(&mut self, count: &Count, seconds: f64) {
        self.requests_per_second += count.requests as f64 / seconds;
        self.bytes_per_second += count.bytes as f64 / seconds;
    }

    fn cells(self) -> [String; 2] {
        [format!("{:.1}", self.requests_per_second), kontiki_health::size(self.bytes_per_second as u64)]
    }
}

/// The sum over the members.
#[derive(Default)]
struct Load {
    members: usize,
    is_sharded: bool,
    total: Rate,
    clients: BTreeMap<Client, Rate>,
    prefixes: BTreeMap<Prefix, Rate>,
    /// Why a member is missing from the sum.
    problems: Vec<String>,
}

impl Load {
    fn add(&mut self, sample: Sample) {
        self.members += 1;
        self.is_sharded = sample.sharded;
        self.total.add(&sample.total, sample.seconds);
        for Counted { key, count } in sample.clients {
            self.clients.entry(key).or_default().add(&count, sample.seconds);
        }
        for Counted { key, count } in sample.prefixes {
            self.prefixes.entry(key).or_default().add(&count, sample.seconds);
        }
    }
}

pub fn run(args: TopArgs) -> ExitCode {
    carry_out(args).map_or_else(|failure| failure.report(), |()| ExitCode::SUCCESS)
}

fn carry_out(TopArgs { duration, by, depth, limit, mut settings }: TopArgs) -> Result<(), Failure> {
    let format = settings.format()?;
    if matches!(format, Format::Fields | Format::Protobuf) {
        return Err(Failure::feature("this command supports only the simple, json and table output formats"));
    }
    settings.refuse_tenant()?;
    let runtime = runtime()?;
    runtime.block_on(settings.discover())?;
    let load = runtime.block_on(measure(&Context::new(settings)?.for_either_store(), duration, depth))?;
    if load.members == 0 {
        return Err(Failure::error(format!("no member has reported its load: {}", load.problems.join("; "))));
    }
    let clients = ranked(&load.clients, by, limit);
    let prefixes = ranked(&load.prefixes, by, limit);
    if format == Format::Json {
        let report = json!({ "members": load.members, "total": load.total, "clients": clients, "prefixes": prefixes });
        print_text(&format!("{report}\n"))?;
    } else {
        print_text(&describe(&load, &clients, &prefixes))?;
    }
    if load.problems.is_empty() {
        return Ok(());
    }
    Err(Failure::error(format!("some members are missing from the results: {}", load.problems.join("; "))))
}

/// Each member knows only its own clients, so all are asked at once.
async fn measure(context: &Context, seconds: u64, depth: u8) -> Result<Load, Failure> {
    let list = async |member: &kontiki_etcd_client::Connection| {
        let listed = member.cluster().member_list(MemberListRequest::default()).await?;
        Ok((listed.into_inner().members, member.token()))
    };
    let (members, token) = context.read(list).await?;
    let urls: BTreeSet<&String> = members.iter().filter_map(|member| member.client_urls.first()).collect();
    let path = format!("/debug/top?seconds={seconds}&depth={depth}");
    let timeout = context.settings.command_timeout.saturating_add(Duration::from_secs(seconds));
    let ask = async |url: &String| {
        let response = context.http(url, Request { token: token.as_deref(), ..Request::get(&path, timeout) }).await?;
        match response.status {
            200 => serde_json::from_str(&response.body)
                .ok()
                .filter(|sample: &Sample| sample.seconds > 0.0)
                .ok_or_else(|| "cannot parse the response".to_owned()),
            404 => Err(
                "this command requires an administrator's certificate and a member that runs Kontiki 0.1.4 or later"
                    .to_owned(),
            ),
            _ => {
                let refusal: Value = serde_json::from_str(&response.body).unwrap_or_default();
                Err(printable(
                    refusal["message"].as_str().or(refusal["error"].as_str()).unwrap_or(response.body.trim()),
                ))
            }
        }
    };
    let mut load = Load::default();
    for (url, sample) in urls.iter().zip(join_all(urls.iter().map(|url| ask(url))).await) {
        match sample {
            Ok(sample) => load.add(sample),
            Err(problem) => load.problems.push(format!("{url}: {problem}")),
        }
    }
    Ok(load)
}

fn ranked<K>(rates: &BTreeMap<K, Rate>, by: Order, limit: u8) -> Vec<Row<'_, K>> {
    let mut rows: Vec<Row<'_, K>> = rates.iter().map(|(key, rate)| Row { key, rate: *rate }).collect();
    // The bits of numbers that are not negative have the same order as the numbers.
    rows.sort_by_key(|row| match by {
        Order::Requests => Reverse(row.rate.requests_per_second.to_bits()),
        Order::Bytes => Reverse(row.rate.bytes_per_second.to_bits()),
    });
    rows.truncate(limit.into());
    rows
}

fn describe(load: &Load, clients: &[Row<'_, Client>], prefixes: &[Row<'_, Prefix>]) -> String {
    let cell = |text: &Option<String>| text.as_deref().map_or_else(|| "-".to_owned(), printable);
    let client_rows = clients.iter().map(|Row { key, rate }| {
        [&key.tenant, &key.user, &key.certificate, &key.address].map(cell).into_iter().chain(rate.cells()).collect()
    });
    let prefix_rows = prefixes.iter().map(|Row { key, rate }| {
        let prefix = printable(&String::from_utf8_lossy(&STANDARD.decode(&key.prefix).unwrap_or_default()));
        let prefix = if prefix.is_empty() { "(all keys)".to_owned() } else { prefix };
        [cell(&key.tenant), prefix].into_iter().chain(rate.cells()).collect()
    });
    let [requests, bytes] = load.total.cells();
    let (member, tenant) = if load.is_sharded { ("store", "keyspace") } else { ("member", "tenant") };
    let summary = format!("{requests} requests and {bytes} per second, on {}.\n", counted(load.members, member));
    if clients.is_empty() {
        return summary;
    }
    let titles = [tenant, "user", "certificate", "address", "requests/s", "bytes/s"];
    let clients = Table::new(&titles, client_rows.collect()).draw();
    let prefixes = Table::new(&[tenant, "prefix", "requests/s", "bytes/s"], prefix_rows.collect()).draw();
    format!("{summary}\nClients:\n{clients}\nKey prefixes:\n{prefixes}")
}
