//! Problems with a data directory that do not prevent its use.

use std::fmt;
use std::path::PathBuf;

use super::Found;

/// A setting of a directory or its files that is allowed, but may not be intended.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Concern {
    /// The kind of problem.
    pub matter: Matter,
    /// The first directory or file that has it.
    pub path: PathBuf,
    /// The mode of that directory or file.
    pub mode: u32,
    /// How many more files and directories below it have the same problem.
    pub more: usize,
}

/// Kinds of problems.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Matter {
    /// A group can write.
    GroupWrites {
        /// The group.
        group: u32,
    },
    /// Everybody could write. This permission has been removed.
    WasWritable,
    /// It is a directory that all users share, such as `/tmp`.
    SharedByAll,
    /// Everybody can write, and this process could not change that.
    StaysWritable,
    /// Everybody can read, and this process could not change that.
    StaysReadable,
    /// Another user owns it.
    Owner {
        /// The owner.
        owner: u32,
        /// The user of this process.
        own: u32,
    },
}

impl fmt::Display for Concern {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Concern { matter, path, mode, more } = self;
        let path = path.display();
        let what = match more {
            0 => path.to_string(),
            more => format!("{path} and {more} more of the paths under it"),
        };
        match matter {
            Matter::GroupWrites { group } => write!(
                f,
                "group {group} can write to {what} (mode {mode:04o}), which is normal for Kubernetes volumes with \
                 fsGroup: every user in the group can modify this node's data. If that is not intended, remove the \
                 permission: chmod -R g-w {path}"
            ),
            Matter::WasWritable => write!(
                f,
                "all users on this machine had write access to {what} (mode {mode:04o}); this process has removed \
                 that access. If you do not trust every local user, verify that the data has not been modified"
            ),
            Matter::SharedByAll => write!(
                f,
                "{path} is shared by all users of this machine (mode {mode:04o}): use a dedicated directory, so that \
                 other users cannot replace this node's data"
            ),
            Matter::StaysWritable => write!(
                f,
                "any user who can reach {what} has write access (mode {mode:04o}), and this process could not change \
                 the mode: restrict access to this file system, or ask the owner to remove the permission: chmod o-w \
                 {path}"
            ),
            Matter::StaysReadable => write!(
                f,
                "other users can read {what} (mode {mode:04o}), and this process could not change the mode: restrict \
                 access to this file system"
            ),
            Matter::Owner { owner, own } => write!(
                f,
                "user {owner} owns {what} and can modify this node's data, but this process runs as user {own}. To \
                 prevent that, change the owner: chown -R {own} {path}"
            ),
        }
    }
}

/// Collects problems. All that are below a directory with the same problem are reported together.
#[derive(Debug, Default)]
pub(super) struct Concerns(Vec<Concern>);

impl Concerns {
    pub(super) fn add(&mut self, found: &Found, matter: Matter) {
        let Found { path, mode, .. } = found;
        match self.0.iter_mut().find(|known| known.matter == matter && path.starts_with(&known.path)) {
            Some(known) => known.more += 1,
            None => self.0.push(Concern { matter, path: path.clone(), mode: *mode, more: 0 }),
        }
    }

    pub(super) fn done(self) -> Vec<Concern> {
        self.0
    }
}
