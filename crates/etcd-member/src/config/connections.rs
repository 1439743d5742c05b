//! The flags that limit client connections.

use kontiki_server::ConnectionLimits;

use crate::flags::Settings;

/// The limits that the operator has set.
#[derive(Clone, Copy, Debug)]
pub struct ConnectionSettings {
    total: Option<usize>,
    per_address: Option<usize>,
    per_tenant: Option<usize>,
}

impl ConnectionSettings {
    pub fn settle(settings: &Settings) -> ConnectionSettings {
        let limit =
            |flag: &str| Some(usize::try_from(settings.unsigned(flag)).unwrap_or(usize::MAX)).filter(|it| *it > 0);
        ConnectionSettings {
            total: limit("max-connections"),
            per_address: limit("max-connections-per-address"),
            per_tenant: limit("tenant-max-connections"),
        }
    }

    /// Adds the defaults. They depend on the open file limit, so call this after that limit has been raised.
    pub fn limits(self) -> ConnectionLimits {
        ConnectionLimits::new(self.total, self.per_address, self.per_tenant)
    }
}
