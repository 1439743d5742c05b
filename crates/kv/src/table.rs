//! The tables of the state.

use redb::TableDefinition;

/// The tables. Keys and values are described in `docs/internals/formats/state.md`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Table {
    /// The newest version of every key, without its value if that is large.
    Keys,
    /// All versions of all keys, in the order of history.
    Revisions,
    /// Granted leases.
    Leases,
    /// Keys attached to leases.
    LeaseKeys,
    /// Members as clients see them.
    Members,
    /// Raised alarms.
    Alarms,
    /// Where each block of keys begins, and how many keys it has.
    Fences,
    /// The log position and the revision of the checkpoint.
    Meta,
    /// Facts about the whole cluster: its version, a downgrade, and the state of a standby.
    Cluster,
    /// Whether authentication is on, and the auth revision.
    Auth,
    /// Users.
    AuthUsers,
    /// Roles.
    AuthRoles,
    /// Simple tokens, as hashes.
    AuthTokens,
    /// Members that are to be added, and those that were removed.
    Standings,
    /// Large values, stored apart from their versions.
    Values,
    /// Log segments that hold large values.
    Segments,
}

impl Table {
    pub(crate) const ALL: [Table; 16] = [
        Table::Keys,
        Table::Revisions,
        Table::Leases,
        Table::LeaseKeys,
        Table::Members,
        Table::Alarms,
        Table::Fences,
        Table::Meta,
        Table::Cluster,
        Table::Auth,
        Table::AuthUsers,
        Table::AuthRoles,
        Table::AuthTokens,
        Table::Standings,
        Table::Values,
        Table::Segments,
    ];

    /// The table's name in the file.
    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            Table::Keys => "keys",
            Table::Revisions => "revisions",
            Table::Leases => "leases",
            Table::LeaseKeys => "lease_keys",
            Table::Members => "members",
            Table::Alarms => "alarms",
            Table::Cluster => "cluster",
            Table::Fences => "fences",
            Table::Meta => "meta",
            Table::Auth => "auth",
            Table::AuthUsers => "auth_users",
            Table::AuthRoles => "auth_roles",
            Table::AuthTokens => "auth_tokens",
            Table::Standings => "standings",
            Table::Values => "values",
            Table::Segments => "segments",
        }
    }

    pub(crate) fn definition(self) -> TableDefinition<'static, &'static [u8], &'static [u8]> {
        TableDefinition::new(self.name())
    }
}
