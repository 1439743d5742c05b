//! Turns facts into findings. Everything here is a pure function.

mod backups;
mod case;

mod identity;
mod load;
mod machine;
mod members;
mod membership;
mod space;
mod tenant_margins;
mod tenants;

pub use case::Audience;

use self::case::Case;
use super::args::Options;
use super::look::Seen;
use kontiki_cli::doctor::certificates;
use kontiki_cli::doctor::finding::{Finding, Found};
use kontiki_etcd_client::settings::Settings;
use kontiki_health::Product;

/// Runs all checks.
pub fn all(seen: &Seen, settings: &Settings, options: &Options, audience: Audience) -> Found {
    let mut found = Found::default();
    machine::check(seen, options, audience, &mut found);
    let presented = seen.cluster.iter().flat_map(|cluster| &cluster.presented);
    certificates::check(seen.files.iter().chain(presented), seen.now, machine::MEMBER, &mut found);
    match &seen.cluster {
        Some(cluster) => {
            let case = Case::new(cluster, seen.now, settings, options, audience);
            membership::check(&case, &mut found);
            if cluster.visits.is_empty() {
                found.gap("all other cluster checks", "no member could be queried");
            } else {
                members::check(&case, &mut found);
                space::check(&case, &mut found);
                load::check(&case, &mut found);
                identity::check(&case, &mut found);
                match settings.tenant {
                    // A tenant's own metrics say nothing about its backups.
                    Some(_) => found.gap("backups", "run `kontiki doctor` without --tenant"),
                    None => backups::check(&case, &mut found),
                }
                tenants::check(&case, &mut found);
                tenant_margins::check(&case, &mut found);
            }
        }
        None => found.gap("the cluster", "--machine-only is set"),
    }
    found.conclude(Product::Etcd, &options.ignore);
    found
}

/// Records a check that could have found a critical problem, but got no answer. Unlike a gap, it fails the command.
fn unanswered(found: &mut Found, check: &str, why: &str) {
    found.gap(check, why);
    found.add(Finding::new(
        "cannot-check",
        format!("cannot check {check}: {why}"),
        "pass client URLs that serve /metrics for all members in --endpoints. To accept incomplete results, add \
         --ignore cannot-check",
    ));
}
