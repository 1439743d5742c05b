//! Turns facts into findings. Everything here is a pure function.

mod backups;
mod case;
mod certificates;
mod load;
mod machine;
mod members;
mod membership;
mod space;

pub use case::Audience;

use self::case::Case;
use super::args::Options;
use super::finding::{Found, rank};
use super::look::Seen;
use kontiki_etcd_client::settings::Settings;

/// Runs all checks.
pub fn all(seen: &Seen, settings: &Settings, options: &Options, audience: Audience) -> Found {
    let mut found = Found::default();
    machine::check(seen, options, audience, &mut found);
    certificates::check(seen, &mut found);
    match &seen.cluster {
        Some(cluster) => {
            let case = Case::new(cluster, seen.now, settings, options, audience);
            membership::check(&case, &mut found);
            if cluster.visits.is_empty() {
                found.gap("everything else in the cluster", "no member could be asked");
            } else {
                members::check(&case, &mut found);
                space::check(&case, &mut found);
                load::check(&case, &mut found);
                backups::check(&case, &mut found);
            }
        }
        None => found.gap("the cluster", "--machine-only is set"),
    }
    let all = found.findings.len();
    found.findings.retain(|finding| !options.ignore.iter().any(|id| id == finding.id));
    found.ignored = all - found.findings.len();
    found.findings.sort_by_key(|finding| rank(finding.id));
    found
}
