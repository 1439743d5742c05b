//! How a client names its tenant: in its certificate, in a host name, or in a path.
//!
//! These forms are fixed, and need no setting. So every member knows without asking anybody that such a client is not one of the
//! default tenant, even if it does not know the tenant.

/// Begins the common name of a tenant's certificate: `kontiki-tenant:NAME`, or `kontiki-tenant:NAME:USER`.
pub(crate) const CERTIFICATE_PREFIX: &str = "kontiki-tenant:";
/// Follows the name of a tenant in a host name: `NAME.kontiki-tenant.example.org`.
pub(crate) const HOST_LABEL: &str = "kontiki-tenant";

/// How the letters of a misspelled prefix begin.
const MISSPELLED: &str = "kontikiten";

/// The tenant and the user in a common name.
pub(crate) fn in_certificate(common_name: &str) -> Option<(&str, Option<&str>)> {
    let (prefix, rest) = common_name.split_once(':')?;
    if prefix.eq_ignore_ascii_case(HOST_LABEL) {
        return Some(rest.split_once(':').map_or((rest, None), |(tenant, user)| (tenant, Some(user))));
    }
    // A slip of the pen must not make an administrator. No tenant has such a name.
    let letters = prefix.bytes().filter(u8::is_ascii_alphabetic).map(|letter| letter.to_ascii_lowercase());
    letters.take(MISSPELLED.len()).eq(MISSPELLED.bytes()).then_some((common_name, None))
}

/// Whether a common name has the form that is reserved for tenants.
#[doc(hidden)]
#[must_use]
pub fn is_tenant_certificate(common_name: &str) -> bool {
    in_certificate(common_name).is_some()
}

/// The tenant in a host name, which may have a port. Everything before the label counts, so that a wrong name is refused.
pub(crate) fn in_host(host: &str) -> Option<&str> {
    let is_label = |at: &usize| {
        let Some((label, after)) = host.as_bytes()[at + 1..].split_at_checked(HOST_LABEL.len()) else { return false };
        label.eq_ignore_ascii_case(HOST_LABEL.as_bytes()) && matches!(after.first(), None | Some(b'.' | b':'))
    };
    let mut dots = host.bytes().enumerate().filter(|(_, byte)| *byte == b'.').map(|(at, _)| at);
    (host.len() > HOST_LABEL.len()).then(|| dots.find(is_label))?.map(|at| &host[..at])
}

/// The tenant in `/tenants/NAME/etcd/…`, and the rest of the path.
pub(crate) fn in_path(path: &str) -> Option<(&str, &str)> {
    let (name, rest) = path.strip_prefix("/tenants/")?.split_once('/')?;
    Some((name, rest.strip_prefix("etcd").filter(|rest| rest.starts_with('/'))?))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ordinary_names_are_no_tenants() {
        for host in [
            "localhost:2379",
            "10.0.0.1",
            "kontiki-tenant.svc",
            "kontiki-tenants-0.kontiki-tenants.svc",
            "",
            "é.é.ééééééééé",
        ] {
            assert_eq!(in_host(host), None, "{host}");
        }
        for name in ["root", "tenant:shop", "kontiki-tenant", "éééééééé"] {
            assert_eq!(in_certificate(name), None, "{name}");
        }
        for path in ["/tenants", "/tenants/shop", "/tenants/shop/undelete", "/tenants/shop/etcdx/", "/v3/kv/put"] {
            assert_eq!(in_path(path), None, "{path}");
        }
    }

    #[test]
    fn wrong_names_are_still_names() {
        assert_eq!(in_host("shop.Kontiki-Tenant.example.org:2379"), Some("shop"));
        assert_eq!(in_host("shop.kontiki-tenant:2379"), Some("shop"));
        assert_eq!(in_host("a.shop.kontiki-tenant"), Some("a.shop"));
        assert_eq!(in_host(".kontiki-tenant.x"), Some(""));
        for slip in ["kontiki-tenants:shop", "kontiki_tenant:shop", " kontiki-tenant:shop", "kontiki-tennant:shop"] {
            assert_eq!(in_certificate(slip), Some((slip, None)));
        }
        assert_eq!(in_certificate("kontiki-tenant:"), Some(("", None)));
        assert_eq!(in_certificate("Kontiki-Tenant:shop:a:b"), Some(("shop", Some("a:b"))));
        assert_eq!(in_path("/tenants/shop/etcd/metrics?x"), Some(("shop", "/metrics?x")));
    }
}
