//! A lock service with expiring leases and fencing tokens (docs/library/lock-service.md).
//!
//! ```text
//! cargo run -p kontiki-embed --example lock_service -- --id 1 --dir locks1 \
//!     --listen 127.0.0.1:7001 --clients 127.0.0.1:8001 \
//!     --peer 2=127.0.0.1:7002 --peer 3=127.0.0.1:7003       # and the same for 2 and 3
//! ```
//!
//! Start reading at [`locks`], the state machine. [`clients`] has the protocol, which you can try with
//! `nc 127.0.0.1 8001`. That port has no authentication. This file starts and stops the node.

mod clients;
mod locks;

use std::process::ExitCode;

use kontiki_embed::typed::{Builder, Failure, GroupId, Node, NodeId};
use serde_json::json;
use tokio::net::TcpListener;
use tokio::signal::unix::{SignalKind, signal};

use crate::locks::Locks;

const GROUP: GroupId = GroupId(1);
const USAGE: &str = "usage: lock_service --id ID --dir DIRECTORY --listen HOST:PORT --clients HOST:PORT \
    [--peer ID=HOST:PORT]... [--advertise HOST:PORT] [--join] [--import FILE]";

#[tokio::main]
async fn main() -> ExitCode {
    tracing_subscriber::fmt().with_writer(std::io::stderr).init();
    if let Err(error) = run().await {
        eprintln!("{error}");
        return ExitCode::FAILURE;
    }
    ExitCode::SUCCESS
}

async fn run() -> Result<(), Failure> {
    let (builder, address) = parse_flags().map_err(|error| format!("{error}\n{USAGE}"))?;
    let listener = TcpListener::bind(&address).await.map_err(|error| format!("cannot listen on {address}: {error}"))?;
    let node = builder.start(|_group| Locks::default()).await?;
    let mut terminate = signal(SignalKind::terminate())?;
    let mut interrupt = signal(SignalKind::interrupt())?;
    println!("{}", json!({ "listen": node.address(), "clients": listener.local_addr()? }));
    loop {
        tokio::select! {
            accepted = listener.accept() => match accepted {
                Ok((socket, _)) => drop(tokio::spawn(clients::serve(node.group(GROUP), socket))),
                Err(error) => {
                    // The process is probably out of file descriptors, so retrying at once would spin.
                    tracing::warn!(%error, "cannot accept a client connection");
                    tokio::time::sleep(std::time::Duration::from_secs(1)).await;
                }
            },
            stopped = node.stopped() => return Ok(stopped?),
            _ = interrupt.recv() => break,
            _ = terminate.recv() => break,
        }
    }
    Ok(node.shutdown().await?)
}

/// Returns the node's configuration, and the address for clients.
fn parse_flags() -> Result<(Builder<Locks>, String), Failure> {
    let mut words: Vec<String> = std::env::args().skip(1).collect();
    let mut required = |flag| take(&mut words, flag).ok_or(format!("{flag} is missing"));
    let id = member(&required("--id")?)?;
    let mut builder = Node::builder(id).data_dir(required("--dir")?).listen(required("--listen")?);
    let clients = required("--clients")?;
    while let Some(peer) = take(&mut words, "--peer") {
        let (id, address) = peer.split_once('=').ok_or(format!("--peer must be ID=HOST:PORT, not {peer:?}"))?;
        builder = builder.peer(member(id)?, address);
    }
    if let Some(address) = take(&mut words, "--advertise") {
        builder = builder.advertise(address);
    }
    if let Some(export) = take(&mut words, "--import") {
        builder = builder.import(GROUP, export);
    }
    for word in words {
        match word.as_str() {
            "--join" => builder = builder.join(),
            _ => return Err(format!("{word} is unknown, is repeated or lacks a value").into()),
        }
    }
    Ok((builder, clients))
}

/// Removes a flag and its value from `words`, and returns the value.
fn take(words: &mut Vec<String>, flag: &str) -> Option<String> {
    let position = words.windows(2).position(|pair| pair[0] == flag && !pair[1].starts_with("--"))?;
    words.remove(position);
    Some(words.remove(position))
}

fn member(word: &str) -> Result<NodeId, Failure> {
    word.parse().map_err(|_| format!("a member ID must be a number, not {word:?}").into())
}
