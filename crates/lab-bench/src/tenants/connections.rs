//! What a connection with one idle watch costs a member.

use std::io;
use std::net::{Ipv4Addr, SocketAddr};
use std::time::Duration;

use futures_util::{StreamExt as _, TryStreamExt as _, stream};
use kontiki_lab_processes::plan::free_port;
use kontiki_lab_processes::raw_client::{OpenCall, RawClient};
use kontiki_lab_processes::tenants::populate;
use kontiki_tls::{Connector, ConnectorFiles};
use tokio::net::{TcpSocket, TcpStream};

use super::members::{Members, names, watch_use};
use crate::figures::Report;

const CONNECTIONS_MAX: usize = 100_000;
/// Few tenants have all connections, so that the figure is that of a connection and not of a tenant.
const PER_TENANT: usize = 1_000;
/// Files that the member and the benchmark need for other things.
const SPARE_FILES: usize = 300;
/// One source address has about 28,000 ephemeral ports.
const PER_ADDRESS: usize = 20_000;
const AT_ONCE: usize = 32;
const SETTLE: Duration = Duration::from_secs(2);
const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(30);

pub async fn measure(report: &mut Report) -> io::Result<()> {
    let files = super::raise_open_files();
    let count = (files - files / 200).saturating_sub(SPARE_FILES).clamp(2, CONNECTIONS_MAX);
    report.add("connections with one watch each", "connections with one watch each, on one member", count as f64, "");
    // The member of this benchmark has made its own certificate, so nothing can verify it.
    let trusting = ConnectorFiles { insecure_skip_verify: true, ..ConnectorFiles::default() };
    let connector = Connector::for_command_line(trusting).map_err(io::Error::other)?;
    for (name, tls) in [("without TLS", None), ("with TLS", Some(&connector))] {
        let name = format!("memory of a connection with one watch, {name}");
        report.add(&name, &name, bytes_of_each(count, tls).await? / 1024.0, "KiB");
    }
    Ok(())
}

/// Each measurement has a new member, because a process reuses the memory that it has freed.
async fn bytes_of_each(count: usize, tls: Option<&Connector>) -> io::Result<f64> {
    let tls_port = free_port().map_err(io::Error::other)?;
    let limit = count + SPARE_FILES / 4;
    let flags = [format!("--max-connections={limit}"), format!("--max-connections-per-address={limit}")];
    let members = Members::single(&flags, tls.map(|_| tls_port)).await.map_err(io::Error::other)?;
    let tenants = names("connected", count.div_ceil(PER_TENANT));
    populate(&members.urls()[0], &tenants).await.map_err(io::Error::other)?;
    let member = if tls.is_some() { SocketAddr::from((Ipv4Addr::LOCALHOST, tls_port)) } else { members.address(0) };
    let open = async |numbers: std::ops::Range<usize>| -> io::Result<Vec<(RawClient, OpenCall)>> {
        let connecting = numbers.map(|number| connect(member, tls, &tenants[number % tenants.len()], number));
        stream::iter(connecting).buffer_unordered(AT_ONCE).try_collect().await
    };
    let resident = async || watch_use(&members.pids(), SETTLE).await.map_err(io::Error::other);

    // The first connection of each tenant keeps that tenant open.
    let _first = open(0..tenants.len()).await?;
    let before = resident().await?.resident_bytes;
    let others = open(tenants.len()..count).await?;
    Ok((resident().await?.resident_bytes - before) / others.len() as f64)
}

async fn connect(
    member: SocketAddr,
    tls: Option<&Connector>,
    tenant: &str,
    number: usize,
) -> io::Result<(RawClient, OpenCall)> {
    let socket = match u8::try_from(number / PER_ADDRESS).map_err(io::Error::other)? {
        0 => TcpStream::connect(member).await?,
        further => {
            let socket = TcpSocket::new_v4()?;
            socket.bind((Ipv4Addr::new(127, 0, 0, 1 + further), 0).into())?;
            socket.connect(member).await?
        }
    };
    socket.set_nodelay(true)?;
    let mut client = match tls {
        None => RawClient::new(socket, tenant, true).await?,
        Some(tls) => {
            let socket = tls.connect("localhost", socket, HANDSHAKE_TIMEOUT).await.map_err(io::Error::other)?;
            RawClient::new(socket, tenant, true).await?
        }
    };
    let watch = client.watch(format!("/registry/resource{number}")).await?;
    Ok((client, watch))
}
