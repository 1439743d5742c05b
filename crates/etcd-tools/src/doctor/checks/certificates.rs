//! Certificates that have expired, or will soon.

use kontiki_tls::Validity;

use super::super::finding::{Finding, Found};
use super::super::look::Seen;
use super::super::look::certificates::{Certificates, Origin};
use super::super::words::{shell_path, span};

/// Seconds before its end from which on a certificate is reported.
const NOTICE: f64 = 30.0 * 86_400.0;

const RENEW: &str = "issue a new certificate, and replace the files of certificate and key. Members use them for new \
                     connections without a restart. If an authority is replaced, restart members of etcd";

/// Checks all certificates that were seen.
pub fn check(seen: &Seen, found: &mut Found) {
    for Certificates { origin, read, is_forbidden } in
        seen.files.iter().chain(seen.cluster.iter().flat_map(|c| &c.presented))
    {
        let (place, show) = match origin {
            Origin::File(flag, path) => (
                format!("in {} (--{flag})", path.display()),
                Some(format!("openssl x509 -noout -subject -issuer -dates -in {}", shell_path(path))),
            ),
            Origin::Port(url) => (format!("at {url}"), None),
        };
        match (read, origin) {
            (Ok(all), _) => {
                let is_bundle =
                    matches!(origin, Origin::File(flag, _) if flag.contains("ca-file") || *flag == "cacert");
                let findings = relevant(all, is_bundle, seen.now).filter_map(|one| judge(one, &place, seen.now));
                found.findings.extend(findings.map(|finding| finding.run(show.clone())));
            }
            (Err(why), Origin::File(..)) if !is_forbidden => found.add(Finding::new(
                "certificate-unreadable",
                format!("the certificate {place} cannot be used: {why}"),
                "correct the path or the file. A member does not start with it",
            )),
            (Err(why), _) => found.gap(format!("the certificate {place}"), why),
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

fn judge(certificate: &Validity, place: &str, now: f64) -> Option<Finding> {
    let (left, early) = (certificate.not_after as f64 - now, certificate.not_before as f64 - now);
    let it = format!("the certificate {} {place}", certificate.name);
    if left < 0.0 {
        Some(Finding::new("certificate-expired", format!("{it} expired {} ago", span(left.round())), RENEW))
    } else if early > 0.0 {
        let advice = "check the clock of this machine, and of the one that has issued it";
        Some(Finding::new("certificate-not-yet-valid", format!("{it} is valid only in {}", span(early.ceil())), advice))
    } else {
        (left < NOTICE).then(|| Finding::new("certificate-expiring", format!("{it} expires in {}", span(left)), RENEW))
    }
}
