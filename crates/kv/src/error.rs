//! Errors: refusals, which are the same on every member, and failures of the disk, which stop a replica.

use std::io;

use kontiki_checksummed_file::{BlockDamage, block_text, damage_in, format_text, is_full};

use crate::table::Table;

/// A refusal. It depends on the state and the request alone, so it is the same on every member. etcd's clients compare
/// the texts, so they must not change.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum OperationError {
    /// A request without a key.
    #[error("etcdserver: key is not provided")]
    EmptyKey,
    /// A put that keeps the value or lease of a key that does not exist; an operation of a transaction without content.
    #[error("etcdserver: key not found")]
    KeyNotFound,
    /// A put that keeps the old value and also has a new one.
    #[error("etcdserver: value is provided")]
    ValueProvided,
    /// A put that keeps the old lease and also has a new one.
    #[error("etcdserver: lease is provided")]
    LeaseProvided,
    /// A transaction with more operations than allowed.
    #[error("etcdserver: too many operations in txn request")]
    TooManyOps,
    /// A transaction that would write a key twice.
    #[error("etcdserver: duplicate key given in txn request")]
    DuplicateKey,
    /// A sort order or target that does not exist.
    #[error("etcdserver: invalid sort option")]
    InvalidSortOption,
    /// The requested revision is below the compacted one.
    #[error("etcdserver: mvcc: required revision has been compacted")]
    Compacted,
    /// The requested revision is above the current one.
    #[error("etcdserver: mvcc: required revision is a future revision")]
    FutureRevision,
    /// A time to live above the maximum.
    #[error("etcdserver: too large lease TTL")]
    LeaseTtlTooLarge,
    /// The NOSPACE alarm is raised.
    #[error("etcdserver: mvcc: database space exceeded")]
    NoSpace,
    /// No lease has this ID.
    #[error("etcdserver: requested lease not found")]
    LeaseNotFound,
    /// A lease with this ID exists already.
    #[error("etcdserver: lease already exists")]
    LeaseExists,
    /// The CORRUPT alarm is raised.
    #[error("etcdserver: corrupt cluster")]
    Corrupt,
    /// A request without a user while authentication is on; a user without a name.
    #[error("etcdserver: user name is empty")]
    UserEmpty,
    /// A role without a name.
    #[error("etcdserver: role name is empty")]
    RoleEmpty,
    /// No such user, or a wrong password.
    #[error("etcdserver: authentication failed, invalid user ID or password")]
    AuthFailed,
    /// A password for a user who has none.
    #[error("auth: authentication failed, password was given for no password user")]
    NoPasswordUser,
    /// A permission without content.
    #[error("etcdserver: permission not given")]
    PermissionNotGiven,
    /// A change that would make permissions meaningless or lock everyone out.
    #[error("etcdserver: invalid auth management")]
    InvalidAuthManagement,
    /// Users or roles have changed since the request was authenticated.
    #[error("etcdserver: revision of auth store is old")]
    AuthOldRevision,
    /// Authentication cannot be switched on without the user root.
    #[error("etcdserver: root user does not exist")]
    RootUserNotExist,
    /// Authentication cannot be switched on while the user root does not have the role root.
    #[error("etcdserver: root user does not have root role")]
    RootRoleNotExist,
    /// A user with this name exists already.
    #[error("etcdserver: user name already exists")]
    UserAlreadyExists,
    /// No user has this name.
    #[error("etcdserver: user name not found")]
    UserNotFound,
    /// A role with this name exists already.
    #[error("etcdserver: role name already exists")]
    RoleAlreadyExists,
    /// No role has this name.
    #[error("etcdserver: role name not found")]
    RoleNotFound,
    /// The user does not have the role that is to be revoked.
    #[error("etcdserver: role is not granted to the user")]
    RoleNotGranted,
    /// The role does not have the permission that is to be revoked.
    #[error("etcdserver: permission is not granted to the role")]
    PermissionNotGranted,
    /// A log-in while authentication is off.
    #[error("etcdserver: authentication is not enabled")]
    AuthNotEnabled,
    /// The user may not do that.
    #[error("etcdserver: permission denied")]
    PermissionDenied,
    /// The token was never issued, or it is no longer valid.
    #[error("etcdserver: invalid auth token")]
    InvalidAuthToken,
    /// The response would be larger than [`ANSWER_BYTES_MAX`](crate::ANSWER_BYTES_MAX). The only error of a command
    /// that was carried out, and only the member that answers the client reports it.
    #[error(
        "etcdserver: the answer is larger than 64 MiB and cannot be returned; any writes in the request were applied"
    )]
    AnswerTooLarge,
    /// The password is so long that bcrypt would ignore its end.
    #[error("bcrypt: password length exceeds 72 bytes")]
    PasswordTooLong,
    /// Another member uses this URL already.
    #[error("etcdserver: Peer URLs already exists")]
    PeerUrlExists,
    /// The cluster has as many learners as are allowed.
    #[error("etcdserver: too many learner members in cluster")]
    TooManyLearners,
    /// A member has this ID, or had it once.
    #[error("etcdserver: member ID already exist")]
    MemberExists,
    /// No member has this ID.
    #[error("etcdserver: member not found")]
    MemberNotFound,
}

/// The state file or a snapshot failed. None of these errors is retried: the replica stops and reports it.
#[derive(Debug, thiserror::Error)]
pub enum KvError {
    /// The state file could not be opened.
    #[error("cannot open the state file: {source}")]
    Open {
        /// The error of redb.
        source: Box<redb::Error>,
    },
    /// Reading or writing the state file failed.
    #[error("{doing} the state file failed: {source}; check the disk, then restart this member")]
    Storage {
        /// What was being done.
        doing: &'static str,
        /// The error of redb.
        source: Box<redb::Error>,
    },
    /// A block of the state file does not have the bytes that were written, or the disk could not read it.
    #[error("{}", block_text(.0))]
    Block(#[from] BlockDamage),
    /// A row is not one that this program writes.
    #[error(
        "the state file is corrupt: table `{}` contains an invalid row ({what}); the state must be rebuilt from \
         another member",
        table.name()
    )]
    #[doc(alias("corrupt", "corruption"))]
    Damaged {
        /// The table.
        table: Table,
        /// What is wrong with it.
        what: &'static str,
    },
    /// A log segment that holds large values of the state is damaged or missing.
    #[error(
        "the state is corrupt: cannot read a large value from log segment {segment} at offset {offset} ({what}); the \
         state must be rebuilt from another member"
    )]
    Segment {
        /// Number of the segment.
        segment: u64,
        /// Where the value begins in it.
        offset: u64,
        /// What is wrong.
        what: &'static str,
    },
    /// The file has another format.
    #[error("{}", format_text(*found, *supported))]
    Format {
        /// The format of the file.
        found: u32,
        /// The format that this program reads.
        supported: u32,
    },
    /// The process ended while it was receiving a snapshot into the file.
    #[error("the state file holds an incomplete snapshot; remove the file, and the snapshot will be sent again")]
    HalfSnapshot,
    /// The state file to be inspected is empty.
    #[error("the state file is empty: no checkpoint has been written to it")]
    Empty,
    /// The file for a received snapshot is not empty.
    #[error("the target file for the incoming snapshot is not empty; use an empty file")]
    NotEmpty,
    /// A piece of a snapshot is damaged or out of order.
    #[error("snapshot chunk {piece} is unusable ({what}); discard the partial snapshot and request it again")]
    Snapshot {
        /// Which piece, counted from zero.
        piece: u64,
        /// What is wrong with it.
        what: &'static str,
    },
    /// An earlier command could not be carried out completely.
    #[error("the state machine stopped after an earlier failure; restart this member")]
    Stopped,
}

/// Why a read or a command failed.
#[derive(Debug, thiserror::Error)]
pub enum Failure {
    /// It was refused.
    #[error(transparent)]
    Operation(#[from] OperationError),
    /// The state file could not be read.
    #[error(transparent)]
    Storage(#[from] KvError),
}

impl KvError {
    /// True if the disk failed to read or write. The file cannot be used any more until it is opened again.
    #[must_use]
    pub fn is_io(&self) -> bool {
        matches!(self, KvError::Storage { .. } | KvError::Block(_)) && !self.is_damage()
    }

    /// True if the state file is damaged: data is lost, even if the disk works. The member then needs another state. A
    /// disk that fails to read is not damage: the member stops, and reads the file again when it is restarted.
    #[must_use]
    #[doc(alias = "is_corruption")]
    pub fn is_damage(&self) -> bool {
        match self {
            KvError::Block(damage) => damage.is_damage(),
            KvError::Damaged { .. } | KvError::Segment { .. } | KvError::HalfSnapshot => true,
            KvError::Open { source } | KvError::Storage { source, .. } => says_damage(source),
            KvError::Format { .. }
            | KvError::Empty
            | KvError::NotEmpty
            | KvError::Snapshot { .. }
            | KvError::Stopped => false,
        }
    }

    /// True if the disk is full.
    #[must_use]
    pub fn is_full(&self) -> bool {
        match self {
            KvError::Open { source } | KvError::Storage { source, .. } => match &**source {
                redb::Error::Io(source) => is_full(source),
                _ => false, // redb's own errors
            },
            KvError::Block(_)
            | KvError::Damaged { .. }
            | KvError::Segment { .. }
            | KvError::Format { .. }
            | KvError::HalfSnapshot
            | KvError::Empty
            | KvError::NotEmpty
            | KvError::Snapshot { .. }
            | KvError::Stopped => false,
        }
    }

    /// An error of the disk, with what was being done.
    pub(crate) fn from_io(doing: &'static str, source: io::Error) -> KvError {
        storage(doing)(redb::Error::Io(source))
    }
}

/// Errors by which redb reports damage: no file that redb itself has written causes them.
fn says_damage(error: &redb::Error) -> bool {
    matches!(
        error,
        redb::Error::Corrupted(_)
            | redb::Error::RepairAborted
            | redb::Error::UpgradeRequired(_)
            | redb::Error::TableTypeMismatch { .. }
            | redb::Error::TableIsMultimap(_)
            | redb::Error::TableIsNotMultimap(_)
            | redb::Error::TypeDefinitionChanged { .. }
            | redb::Error::TableDoesNotExist(_)
    )
}

fn wrap(error: redb::Error, other: impl FnOnce(Box<redb::Error>) -> KvError) -> KvError {
    match &error {
        redb::Error::Io(source) => match damage_in(source) {
            Some(damage) => KvError::Block(damage),
            None => other(Box::new(error)),
        },
        _ => other(Box::new(error)),
    }
}

/// An error of redb, with what was being done.
pub(crate) fn storage<E: Into<redb::Error>>(doing: &'static str) -> impl FnOnce(E) -> KvError {
    move |source| wrap(source.into(), |source| KvError::Storage { doing, source })
}

/// The error of redb when it could not open the file.
pub(crate) fn opening<E: Into<redb::Error>>(source: E) -> KvError {
    wrap(source.into(), |source| KvError::Open { source })
}
