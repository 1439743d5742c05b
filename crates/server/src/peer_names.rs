//! Keeps the certificates of tenants from the peer port, which would give them the data of the whole cluster.

use std::collections::BTreeSet;
use std::sync::{Arc, OnceLock, Weak};

use kontiki_store::tenants::{Bound, Host};

use crate::tenant_names::in_certificate;

/// Checks the common names of the certificates on the peer port.
///
/// A member needs its peers to read the tenant directory, so a starting member knows no bindings. Strict identity mode
/// closes that gap by requiring a separate CA or a list of names for the peer port.
#[doc(hidden)]
#[derive(Debug, Default)]
pub struct PeerNames {
    /// The names that are known to belong to members. Binding one by mistake must not partition the cluster.
    members: BTreeSet<String>,
    /// Weak, because the store owns the peer port.
    host: OnceLock<Weak<Host>>,
}

impl PeerNames {
    /// `members` are the common names that are known to belong to members.
    #[must_use]
    pub fn new(members: BTreeSet<String>) -> PeerNames {
        PeerNames { members, host: OnceLock::new() }
    }

    pub(crate) fn follow(&self, host: &Arc<Host>) {
        self.host.get_or_init(|| Arc::downgrade(host));
    }

    /// Why a certificate with this common name is rejected, if it is.
    #[must_use]
    pub fn objection(&self, name: &str) -> Option<String> {
        if in_certificate(name).is_some() {
            return Some(format!("the certificate {name:?} belongs to a tenant, and is not accepted on the peer port"));
        }
        let host = self.host.get()?.upgrade()?;
        (!self.members.contains(name) && host.bound(name) != Bound::Never).then(|| {
            format!(
                "the common name {name:?} is or was bound to a tenant, and is not accepted on the peer port; if it \
                 belongs to a member, list the members' names in --peer-cert-allowed-cn"
            )
        })
    }
}
