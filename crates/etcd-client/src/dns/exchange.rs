//! Sends one query to one name server (RFC 1035): over UDP, and over TCP if the response does not fit.

use std::io;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};
use std::time::Duration;

use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::{TcpStream, UdpSocket};
use tokio::time::timeout;

use super::message::{Body, Header, Record, question};

/// A query, and the server for it.
pub struct Exchange<'q> {
    /// The name server.
    pub server: SocketAddr,
    /// The full name of the service records, with or without a dot at its end.
    pub name: &'q str,
    /// How long each of the two ways, UDP and TCP, may take.
    pub timeout: Duration,
}

/// The result of a query.
#[derive(Debug)]
pub enum Outcome {
    /// The records, at least one.
    Records(Vec<Record>),
    /// There are none.
    NoRecord,
}

/// What a response means.
enum Verdict {
    Final(Outcome),
    /// Another server may know more. The text completes the sentence "the name server …".
    Useless(String),
    /// It was truncated. TCP has room for all of it.
    Truncated,
    /// It belongs to another query, or is not a response.
    Foreign,
}

impl Exchange<'_> {
    /// Sends the query and waits for the response. An error completes the sentence "the name server …".
    pub async fn run(&self, tcp_only: bool) -> Result<Outcome, String> {
        let id = getrandom::u32()
            .map_err(|error| format!("was not queried: cannot generate a random query ID ({error})"))?
            as u16;
        let question = question(id, self.name);
        let mut verdict = Verdict::Truncated;
        if !tcp_only {
            verdict = self.within(self.over_udp(id, &question)).await?;
        }
        if matches!(verdict, Verdict::Truncated) {
            verdict = self.within(self.over_tcp(id, &question)).await?;
        }
        match verdict {
            Verdict::Final(outcome) => Ok(outcome),
            Verdict::Useless(problem) => Err(problem),
            Verdict::Truncated => Err("sent a truncated response".to_owned()),
            Verdict::Foreign => Err("sent a response that does not match the query".to_owned()),
        }
    }

    async fn within(&self, exchange: impl Future<Output = io::Result<Verdict>>) -> Result<Verdict, String> {
        match timeout(self.timeout, exchange).await {
            Ok(Ok(verdict)) => Ok(verdict),
            Ok(Err(error)) => Err(format!("cannot be reached: {error}")),
            Err(_) => Err(format!("did not respond within {} s", self.timeout.as_secs_f32())),
        }
    }

    async fn over_udp(&self, id: u16, question: &[u8]) -> io::Result<Verdict> {
        let any = match self.server {
            SocketAddr::V4(_) => IpAddr::V4(Ipv4Addr::UNSPECIFIED),
            SocketAddr::V6(_) => IpAddr::V6(Ipv6Addr::UNSPECIFIED),
        };
        let socket = UdpSocket::bind((any, 0)).await?;
        socket.connect(self.server).await?;
        socket.send(question).await?;
        let mut buffer = vec![0; usize::from(u16::MAX)];
        loop {
            let length = socket.recv(&mut buffer).await?;
            match self.judge(id, &buffer[..length]) {
                Verdict::Foreign => {} // late or forged: the right response may still arrive
                verdict => return Ok(verdict),
            }
        }
    }

    async fn over_tcp(&self, id: u16, question: &[u8]) -> io::Result<Verdict> {
        let mut stream = TcpStream::connect(self.server).await?;
        let mut message = (question.len() as u16).to_be_bytes().to_vec();
        message.extend_from_slice(question);
        stream.write_all(&message).await?;
        let mut answer = vec![0; usize::from(stream.read_u16().await?)];
        stream.read_exact(&mut answer).await?;
        Ok(self.judge(id, &answer))
    }

    /// Compares a response with the query, and reads it.
    fn judge(&self, id: u16, message: &[u8]) -> Verdict {
        let header = match Header::read(message) {
            Some(header) if header.is_answer && header.id == id => header,
            _ => return Verdict::Foreign,
        };
        if header.is_truncated {
            return Verdict::Truncated; // it may end in the middle of a record
        }
        let Some(body) = Body::read(message) else {
            return Verdict::Useless(match header.code {
                0 => "sent a malformed response".to_owned(),
                code => failure(code),
            });
        };
        if !body.name.eq_ignore_ascii_case(self.name.trim_end_matches('.')) {
            return Verdict::Foreign;
        }
        match header.code {
            0 if !body.records.is_empty() => Verdict::Final(Outcome::Records(body.records)),
            // A server that is not responsible for the domain and does not ask others knows nothing about the name.
            0 if header.answers == 0 && !header.is_informed => {
                Verdict::Useless("is not authoritative for this domain and does not offer recursion".to_owned())
            }
            0 | NO_SUCH_NAME => Verdict::Final(Outcome::NoRecord),
            code => Verdict::Useless(failure(code)),
        }
    }
}

const NO_SUCH_NAME: u16 = 3;

fn failure(code: u16) -> String {
    match code {
        1 => "rejected the query as malformed (FORMERR)".to_owned(),
        2 => "failed to resolve the name (SERVFAIL)".to_owned(),
        4 => "does not support this type of query (NOTIMP)".to_owned(),
        5 => "refused the query (REFUSED)".to_owned(),
        code => format!("responded with error code {code}"),
    }
}
