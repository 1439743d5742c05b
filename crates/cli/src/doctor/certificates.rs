//! Reads certificates, and finds those that have expired, or will soon.

use std::io::ErrorKind;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use kontiki_tls::{Connector, ConnectorFiles, Validity};
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::time::timeout;

use super::Process;
use super::finding::{Finding, Found};
use super::words::{shell_path, span};

/// Seconds before its end from which on a certificate is reported.
const NOTICE: f64 = 30.0 * 86_400.0;

/// The flags of a member or a store that name certificates.
const FLAGS: [&str; 6] = [
    "cert-file",
    "client-cert-file",
    "trusted-ca-file",
    "peer-cert-file",
    "peer-client-cert-file",
    "peer-trusted-ca-file",
];

/// The certificates at one place.
#[derive(Debug)]
pub struct Certificates {
    pub origin: Origin,
    pub read: Result<Vec<Validity>, String>,
    /// This user may not open the file, although the server may.
    pub is_forbidden: bool,
}

/// Where certificates are.
#[derive(Debug)]
pub enum Origin {
    /// A file, and the flag that names it.
    File(&'static str, PathBuf),
    /// The address of a server that this machine may be unable to reach, such as a peer port.
    Port(String),
    /// The address of a server that has answered this command.
    Endpoint(String),
}

/// Reads the files that a command uses, and those that a `setting` of a server names, each once.
pub fn in_files(own: &ConnectorFiles, setting: impl Fn(&str) -> String) -> Vec<Certificates> {
    let own = [("cert", &own.cert_file), ("cacert", &own.ca_file)]
        .map(|(flag, path)| (flag, path.clone().unwrap_or_default()));
    let mut files: Vec<(&'static str, PathBuf)> = Vec::new();
    for (flag, path) in FLAGS.map(|flag| (flag, PathBuf::from(setting(flag)))).into_iter().chain(own) {
        if path != Path::new("") && files.iter().all(|(_, known)| *known != path) {
            files.push((flag, path));
        }
    }
    let read = |(flag, path): (&'static str, PathBuf)| Certificates {
        read: Validity::in_file(flag, &path).map_err(|error| error.problem),
        is_forbidden: std::fs::File::open(&path).is_err_and(|error| error.kind() == ErrorKind::PermissionDenied),
        origin: Origin::File(flag, path),
    };
    files.into_iter().map(read).collect()
}

/// The certificate of a server. It is not verified, because an expired one must be seen, too. Nothing is sent after the handshake.
pub async fn presented<W: AsyncRead + AsyncWrite + Unpin>(
    own: &ConnectorFiles,
    host: &str,
    wire: impl Future<Output = Result<W, String>>,
    limit: Duration,
) -> Result<Vec<Validity>, String> {
    let anonymous = ConnectorFiles { insecure_skip_verify: true, ..ConnectorFiles::default() };
    // With TLS 1.2, a server that requires a certificate ends the handshake without one.
    let own = ConnectorFiles { insecure_skip_verify: true, ..own.clone() };
    let connector = Connector::for_http1(own).or_else(|_| Connector::for_http1(anonymous));
    let connector = connector.map_err(|error| error.to_string())?;
    let handshake = async { connector.connect(host, wire.await?, limit).await.map_err(|error| error.to_string()) };
    let stream = timeout(limit, handshake).await.map_err(|_| format!("timed out connecting after {limit:?}"))??;
    Ok(Validity::presented(&stream))
}

/// The same for a peer port. If it gets a client's certificate, its log advises to trust the clients' CA, which would open the
/// port to all of them. So the certificate is sent only if the handshake fails quickly without it.
pub async fn presented_to_peers<W: AsyncRead + AsyncWrite + Unpin, F: Future<Output = Result<W, String>>>(
    own: &ConnectorFiles,
    host: &str,
    wire: impl Fn() -> F,
    limit: Duration,
) -> Result<Vec<Validity>, String> {
    let began = Instant::now();
    match presented(&ConnectorFiles::default(), host, wire(), limit).await {
        Err(_) if began.elapsed() < limit => presented(own, host, wire(), limit).await,
        result => result,
    }
}

/// Checks certificates at a time in seconds since 1970.
pub fn check<'c>(all: impl Iterator<Item = &'c Certificates>, now: f64, process: Process, found: &mut Found) {
    for Certificates { origin, read, is_forbidden } in all {
        let (place, show) = match origin {
            Origin::File(flag, path) => (
                format!("in {} (--{flag})", path.display()),
                Some(format!("openssl x509 -noout -subject -issuer -dates -in {}", shell_path(path))),
            ),
            Origin::Port(url) | Origin::Endpoint(url) => (format!("at {url}"), None),
        };
        match (read, origin) {
            (Ok(all), _) => {
                let is_bundle =
                    matches!(origin, Origin::File(flag, _) if flag.contains("ca-file") || *flag == "cacert");
                let findings = relevant(all, is_bundle, now).filter_map(|one| judge(one, &place, now, process.renew));
                found.findings.extend(findings.map(|finding| finding.run(show.clone())));
            }
            (Err(why), Origin::File(..)) if !is_forbidden => found.add(Finding::new(
                "certificate-unreadable",
                format!("the certificate {place} cannot be used: {why}"),
                format!("fix the path or the file. A {} cannot start with this certificate", process.noun),
            )),
            // Failing here would fail every run from outside the cluster's network.
            (Err(why), Origin::Port(_)) => found.gap(format!("the certificate {place}"), why),
            (Err(why), Origin::File(..) | Origin::Endpoint(_)) => {
                found.gap(format!("the certificate {place}"), why);
                found.add(Finding::new(
                    "cannot-check",
                    format!("cannot check the certificate {place}: {why}"),
                    "run `kontiki doctor` again as a user who can read the certificate. To accept incomplete results, \
                     add --ignore cannot-check",
                ));
            }
        }
    }
}

/// A certificate does not matter if its successor is beside it. Nor do old authorities in a file that has a good one:
/// such files often keep them, and one that is still in use shows in the certificates that it has issued.
fn relevant(all: &[Validity], is_bundle: bool, now: f64) -> impl Iterator<Item = &Validity> {
    let is_valid = move |one: &Validity| (one.not_before as f64..=one.not_after as f64).contains(&now);
    all.iter().filter(move |one| {
        let replaces = |other: &Validity| other.name == one.name && other.not_after > one.not_after;
        !is_bundle || !all.iter().any(|other| is_valid(other) && (replaces(other) || !is_valid(one)))
    })
}

fn judge(certificate: &Validity, place: &str, now: f64, renew: &str) -> Option<Finding> {
    let (left, early) = (certificate.not_after as f64 - now, certificate.not_before as f64 - now);
    let subject = format!("the certificate {} {place}", certificate.name);
    if left < 0.0 {
        Some(Finding::new("certificate-expired", format!("{subject} expired {} ago", span(left.round())), renew))
    } else if early > 0.0 {
        let advice = "check the clocks on this machine and on the machine that issued the certificate";
        Some(Finding::new(
            "certificate-not-yet-valid",
            format!("{subject} is not yet valid: its validity period begins in {}", span(early.ceil())),
            advice,
        ))
    } else {
        (left < NOTICE)
            .then(|| Finding::new("certificate-expiring", format!("{subject} expires in {}", span(left)), renew))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_unread_certificate_is_a_finding_unless_its_port_may_be_unreachable() {
        let process = Process { noun: "member", faster_disk: "", more_room: "", renew: "" };
        let cases = [
            (Origin::File("cert-file", "member.crt".into()), vec!["cannot-check"]),
            (Origin::Endpoint("https://m0:2379".to_owned()), vec!["cannot-check"]),
            (Origin::Port("https://m0:2380".to_owned()), vec![]),
        ];
        for (origin, expected) in cases {
            let is_forbidden = matches!(origin, Origin::File(..));
            let unread = Certificates { origin, read: Err("denied".to_owned()), is_forbidden };
            let mut found = Found::default();
            check([&unread].into_iter(), 0.0, process, &mut found);
            let ids: Vec<&str> = found.findings.iter().map(|finding| finding.id).collect();
            assert_eq!(ids, expected, "{unread:?}");
            assert_eq!(found.not_checked.len(), 1);
        }
    }
}
