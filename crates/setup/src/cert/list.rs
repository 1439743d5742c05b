//! `cert list`: shows when each certificate expires, in the cluster directory and on the running members.

use std::path::PathBuf;
use std::time::Duration;

use clap::Args;
use futures_util::future::join_all;
use kontiki_cli::Failure;
use kontiki_cli::doctor::certificates::presented;
use kontiki_cli::doctor::words::printable;
use kontiki_cli::output::table::Table;
use kontiki_cli::output::{Form, print_text};
use kontiki_tls::ConnectorFiles;
use serde_json::{Value, json};
use time::OffsetDateTime;
use tokio::net::TcpStream;

use crate::authority::{DAY, period_in};
use crate::directory::{Directory, SECRETS};
use crate::member::Member;

/// The doctor warns equally early.
const NOTICE: Duration = Duration::from_secs(30 * DAY.as_secs());
const CONNECT_TIMEOUT: Duration = Duration::from_secs(5);

#[derive(Args, Debug)]
pub struct ListArgs {
    /// Also connect to the members, and show the certificates that they present
    #[arg(long)]
    running: bool,
    /// Output format: simple or json
    #[arg(short, long, default_value = "simple", value_name = "FORMAT", hide_possible_values = true)]
    write_out: Form,
}

/// A certificate in a file or at a port.
struct Row {
    /// The member, client or CA.
    name: String,
    location: String,
    expiry: Result<OffsetDateTime, String>,
    /// The cluster directory has a later certificate for this port.
    is_outdated: bool,
}

impl Row {
    fn status(&self) -> &'static str {
        let now = OffsetDateTime::now_utc();
        match self.expiry {
            Err(_) => "unknown",
            Ok(expiry) if expiry <= now => "expired",
            Ok(expiry) if expiry <= now + NOTICE => "expiring",
            Ok(_) if self.is_outdated => "outdated",
            Ok(_) => "ok",
        }
    }

    fn cells(&self) -> Vec<String> {
        let date = self.expiry.as_ref().map(|expiry| expiry.date().to_string()).unwrap_or_default();
        vec![printable(&self.name), printable(&self.location), date, self.status().to_owned()]
    }

    fn json(&self) -> Value {
        json!({
            "name": self.name,
            "location": self.location,
            "expires": self.expiry.as_ref().ok().map(|expiry| expiry.unix_timestamp()),
            "status": self.status(),
            "error": self.expiry.as_ref().err(),
        })
    }
}

pub fn run(directory: &Directory, args: &ListArgs) -> Result<(), Failure> {
    let mut rows = in_files(directory)?;
    if args.running {
        rows.extend(at_ports(directory)?);
    }
    print_text(&match args.write_out {
        Form::Json => format!("{}\n", Value::from_iter(rows.iter().map(Row::json))),
        Form::Simple => {
            Table::new(&["name", "certificate", "expires", "status"], rows.iter().map(Row::cells).collect()).draw()
        }
    })?;
    for problem in rows.iter().filter_map(|row| row.expiry.as_ref().err()) {
        eprintln!("Error: {}", printable(problem));
    }
    if rows.iter().any(|row| row.is_outdated) {
        eprintln!("Some members are still using an old certificate. Copy the renewed *.crt files to their machines.");
    } else if rows.iter().any(|row| row.expiry.is_ok() && row.status() != "ok") {
        eprintln!(
            "Run `kontiki cert renew` (with --ca if a CA is affected), and copy the new certificates to the machines \
             that use them."
        );
    }
    if rows.iter().all(|row| row.status() == "ok") { Ok(()) } else { Err(Failure::silent()) }
}

fn in_files(directory: &Directory) -> Result<Vec<Row>, Failure> {
    let mut files: Vec<(String, PathBuf)> = Vec::new();
    for (name, file) in [("client CA", "client-ca.crt"), ("peer CA", "peer-ca.crt")] {
        files.push((name.to_owned(), directory.path.join(SECRETS).join(file)));
    }
    for member in &directory.cluster.members {
        for file in ["server.crt", "peer.crt"] {
            files.push((member.name.clone(), directory.member_path(member).join(file)));
        }
    }
    for client in directory.clients().map_err(Failure::caused_by)? {
        let path = directory.client_path(&client).join("client.crt");
        files.push((client, path));
    }
    let row = |(name, path): (String, PathBuf)| Row {
        name,
        location: path.strip_prefix(&directory.path).unwrap_or(&path).display().to_string(),
        expiry: period_in(&path).map(|period| period.end).map_err(|error| error.to_string()),
        is_outdated: false,
    };
    Ok(files.into_iter().map(row).collect())
}

fn at_ports(directory: &Directory) -> Result<Vec<Row>, Failure> {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
    let runtime = runtime.map_err(|error| Failure::io(format!("cannot start the async runtime: {error}")))?;
    let members = directory.cluster.members.iter();
    let asking = members.flat_map(|member| {
        let ports = [(member.port, "server.crt"), (member.peer_port(), "peer.crt")];
        ports.map(|(port, file)| at_port(member, port, directory.member_path(member).join(file)))
    });
    let rows = runtime.block_on(join_all(asking));
    runtime.shutdown_background(); // the lookup of a name may still be running
    Ok(rows)
}

async fn at_port(member: &Member, port: u16, file: PathBuf) -> Row {
    let address = member.advertised(port);
    let connection = async { TcpStream::connect(&address).await.map_err(|error| error.to_string()) };
    let chain = presented(&ConnectorFiles::default(), &member.host, connection, CONNECT_TIMEOUT).await;
    let expiry = chain.and_then(|chain| {
        let seconds = chain.first().ok_or("the port presents no certificate")?.not_after;
        OffsetDateTime::from_unix_timestamp(seconds).map_err(|error| error.to_string())
    });
    let location = format!("https://{address}");
    let expiry = expiry.map_err(|problem| format!("cannot check the certificate at {location}: {problem}"));
    let is_outdated = matches!((&expiry, period_in(&file)), (Ok(presented), Ok(issued)) if *presented < issued.end);
    Row { name: member.name.clone(), location, expiry, is_outdated }
}
