//! Members that let in more clients than they should.

use kontiki_cli::doctor::exposure;
use kontiki_cli::doctor::finding::{Finding, Found};

use super::case::Case;

pub fn check(case: &Case<'_>, found: &mut Found) {
    let members = || case.cluster.facts.members.iter().flatten();
    exposure::check(members().flat_map(|member| member.client_urls.iter().chain(&member.peer_urls)), found);
    // A member may keep a port without credentials for its own machine, so only the doctor's own way in counts.
    let is_remote = case.cluster.visits.iter().all(|visit| exposure::is_remote(&case.url_of(visit)));
    if is_remote && !case.has_credentials() && case.cluster.scan.is_ok() {
        found.add(Finding::new(
            "open-access",
            "`kontiki doctor` was able to read all keys over the network without a certificate or a password",
            "enable authentication, or require client certificates",
        ));
    }
    check_tenants(case, found);
}

/// Each member decides by its own flags, so one member is enough to expose all tenants.
fn check_tenants(case: &Case<'_>, found: &mut Found) {
    let mut lenient = Vec::new();
    for visit in &case.cluster.visits {
        let Ok(observed) = &visit.metrics else { continue };
        let is_positive = |metric: &str| observed.after.samples(metric).any(|(_, value)| value > 0.0);
        if is_positive("kontiki_tenants") && !is_positive("kontiki_tenants_strict_identity") {
            lenient.push(case.name(visit));
        }
    }
    if !lenient.is_empty() {
        let what = format!(
            "strict identity mode is off on {}, so any client without a tenant's certificate can read and administer \
             every tenant that has no users",
            lenient.join(", ")
        );
        let advice = "restart each member with --client-cert-auth, and with the common names of the administrators' \
                      certificates in --admin-cert-cn";
        found.add(Finding::new("tenants-not-isolated", what, advice));
    }
}
