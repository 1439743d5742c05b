//! Members that serve tenants without strict identity mode.

use kontiki_cli::doctor::finding::{Finding, Found};

use super::case::Case;

/// Each member decides by its own flags, so one member is enough to expose all tenants.
pub fn check(case: &Case<'_>, found: &mut Found) {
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
